package rondo

import (
	"context"
	"time"
)

// frame is a group of operations of one kind for one shard. It is encoded only while it is in flight.
type frame struct {
	operations []*operation
	// bytes estimates the memory that the frame needs in flight.
	bytes int
	round

	// isOutdated means that the frame was not sent, because its stay has ended.
	isOutdated bool
	// unsent has the operations that the gate has cut off.
	unsent  []*operation
	reply   reply
	answers []answer
}

// round is what the frames of one attempt have in common.
type round struct {
	turn
	// stay is that for whose shards the operations are grouped.
	stay    *stay
	startAt time.Time
	// itemsMax is 0 unless a reply was too small for the operations.
	itemsMax int
}

// runFrames runs prepared operations to their end. Each frame is retried by itself, so that a slow node delays only its
// own keys. The goroutine of a frame only sends it; all decisions are made here.
func (c *call) runFrames(ctx context.Context, prepared []*operation) {
	waiting, ended := c.split(prepared, round{turn: turn{1, c.rank}}), make(chan *frame)
	for inFlight, bytes := 0, 0; inFlight > 0 || len(waiting) > 0; {
		if len(waiting) == 0 || inFlight == batchFramesMax || bytes >= batchBytesMax {
			f := <-ended
			inFlight, bytes = inFlight-1, bytes-f.bytes
			waiting = append(waiting, c.settleFrame(ctx, f)...)
			continue
		}
		f := waiting[0]
		waiting[0], waiting, inFlight, bytes = nil, waiting[1:], inFlight+1, bytes+f.bytes
		go func() {
			defer func() { ended <- f }()
			c.sendFrame(ctx, f)
		}()
	}
}

// split groups operations by shard and kind into frames of bounded size. It leaves out those that must not move to
// the current site.
func (c *call) split(operations []*operation, r round) (frames []*frame) {
	type group struct {
		peer   *peer
		shard  uint16
		op     opcode
		action byte
	}
	last, limits := map[group]*frame{}, c.client.limits.Load()
	itemsMax := limits.batchItems
	if r.itemsMax > 0 {
		itemsMax = min(itemsMax, r.itemsMax)
	}
	t := c.client.topology.Load()
	if r.stay != t.stay {
		r.stay, r.startAt = t.stay, time.Time{}
	}
	for _, o := range operations {
		o.moveTo(t, c.keyspace)
		to := c.client.aimAt(t, o.token, o.preference)
		g := group{to.route[0], to.route[0].shardOf(to.vnode), o.op, o.action}
		f := last[g]
		// A quarter of the limit leaves space for the largest item.
		if f == nil || len(f.operations) == itemsMax || f.bytes >= limits.frameBodyBytes/4 {
			f = &frame{round: r}
			last[g], frames = f, append(frames, f)
		}
		f.operations = append(f.operations, o)
		f.bytes += itemOverheadBytes + len(c.keyspace) + len(o.key) + len(o.version) + len(o.value)
	}
	if r.itemsMax > 0 {
		for _, f := range frames {
			f.bytes = limits.frameBodyBytes // of the reply
		}
	}
	return frames
}

func (c *call) sendFrame(ctx context.Context, f *frame) {
	if delay := time.Until(f.startAt); delay > 0 {
		// If the sleep is cut short, the attempt fails for the same reason.
		c.client.sleepUntilMove(ctx, f.stay, delay)
	}
	first, count := f.operations[0], len(f.operations)
	pass, err := c.client.passGate(ctx, count, f.rank, c.began, c.deadline)
	t := c.client.topology.Load()
	if f.isOutdated = t.stay != f.stay; f.isOutdated {
		c.client.gate.leave(pass, gateOutcome{})
		return
	}
	if 0 < pass.counted && pass.counted < count {
		f.operations, f.unsent, count = f.operations[:pass.counted], f.operations[pass.counted:], pass.counted
	}
	if f.reply.err = err; err == nil {
		body := le.AppendUint32(c.appendTo(nil, first.op, c.needsTTL(first)), uint32(count))
		for _, o := range f.operations {
			body = o.appendItem(body, c.keyspace)
		}
		r := request{first.op + opBatch, body, c.deadline, first.reads() * count, first.changes() * count, f.attempt}
		f.reply = c.client.exchange(ctx, r, c.client.aimAt(t, first.token, first.preference))
	}
	f.answers = f.reply.answers(first.op, count)
	var outcome gateOutcome
	for _, a := range f.answers {
		outcome = outcome.with(f.reply, a.err)
	}
	c.client.gate.leave(pass, outcome)
}

// settleFrame records the answers to a frame, and returns the frames that must follow.
func (c *call) settleFrame(ctx context.Context, f *frame) []*frame {
	if f.isOutdated {
		return c.split(f.operations, f.round)
	}
	if f.answers == nil {
		// A hook has ended the goroutine with runtime.Goexit.
		f.reply.err = failure(ErrNoAnswer, "no reply").withOutcomeUnknown(f.operations[0].op.isWrite())
		f.answers = f.reply.answers(f.operations[0].op, len(f.operations))
	}
	fitting := 0
	for _, a := range f.answers {
		if a.err == nil {
			fitting++
		}
	}
	var frames []*frame
	if len(f.unsent) > 0 {
		rest := round{turn: turn{f.attempt, resumed}, stay: f.stay, itemsMax: f.itemsMax}
		frames = append(frames, &frame{operations: f.unsent, bytes: f.bytes, round: rest})
	}
	f.attempt += f.reply.repeats
	if fitting > 0 {
		c.client.budget.earn(f.attempt)
	}
	var unfit, again []*operation
	next, terms := f.round, c.retryTerms(f.operations[0], f.attempt)
	var delay time.Duration
	for i, o := range f.operations {
		a := f.reply.doubted(f.answers[i])
		// Without any progress, asking again is a retry like any other.
		if a.err != nil && a.err.Kind == ErrReplyFull && fitting > 0 {
			unfit = append(unfit, o)
			continue
		}
		o.failedAt = f.reply.peer()
		if after, isRetried := c.settle(ctx, o, a, &terms); isRetried {
			t := f.after(a.err)
			again, delay = append(again, o), max(delay, after)
			next.turn = turn{max(next.attempt, t.attempt), min(next.rank, t.rank)}
		}
	}
	next.startAt = time.Now().Add(delay)
	frames = append(frames, c.split(unfit, round{turn: f.turn, itemsMax: max(fitting, unfitItemsMin)})...)
	return append(frames, c.split(again, next)...)
}

// answers decodes the reply to a batch. If the whole frame has failed, each operation gets that error.
func (r reply) answers(op opcode, count int) []answer {
	answers, err := make([]answer, count), r.refusal()
	if err == nil {
		d := decoder{rest: r.body}
		d.require(d.count(32) == count)
		for i := range answers {
			answers[i] = d.answer(op, r.conn.peer.address)
			r.conn.peer.client.noticeEpoch(answers[i].Receipt.Epoch, r.conn.peer)
		}
		if d.complete() {
			return answers
		}
		err = r.invalid()
	}
	if err.Kind == ErrProtocol {
		err = err.withOutcomeUnknown(op.isWrite())
	}
	for i := range answers {
		answers[i] = answer{err: err}
	}
	return answers
}
