package rondo

import (
	"context"
	"sync"
	"time"

	"rondo.example/rondo.git/client/go/internal/xxh3"
)

// Conditions and actions of a CHANGE.
const (
	always byte = iota
	ifAbsent
	ifUnchanged
	ifValue
)

const (
	actionPut byte = iota + 1
	actionDelete
	actionAdd
)

// operation is a get, put, delete or change on its way through its attempts, alone or in a batch.
type operation struct {
	op                opcode
	key               string
	value, expected   []byte
	version           Version
	condition, action byte
	amount            int64

	token   uint64
	changer changer
	// stay is that for which the next three fields are set.
	stay *stay
	preference
	since uint64
	// hasOneReplica means that no other node can make a change without the first.
	hasOneReplica bool
	// result is that of the most informative attempt so far.
	result answer
}

// call is what the operations of one call share.
type call struct {
	client   *Client
	keyspace string
	options
	began, deadline time.Time
	// reserve is the last part of the time in which a write that has changed nothing is not retried.
	reserve time.Duration
	// isAwaited keeps the end of the context from abandoning an attempt. It only prevents further ones.
	isAwaited bool
	rank      priority
}

var scratch = sync.Pool{New: func() any { return new([]byte) }}

func putScratch(buffer *[]byte) {
	if cap(*buffer) <= bufferBytes {
		scratch.Put(buffer)
	}
}

func (k *Keyspace) begin(ctx context.Context, more []Option) call {
	o, now := k.options.with(more), time.Now()
	return call{client: k.client, keyspace: k.name, options: o, began: now, deadline: o.deadline(ctx, now), rank: fresh}
}

// perform runs one operation until it has succeeded, has failed for good, or has timed out.
func (c *call) perform(ctx context.Context, o operation) answer {
	name := o.name()
	if c.rank == fresh {
		if !c.client.backlog.admit(c.began) {
			o.result.err = errBacklog()
			c.report(name, &o)
			return o.result
		}
		defer c.client.backlog.leave()
	}
	if o.result.err = c.prepare(ctx, &o); o.result.err == nil && !o.skip() {
		buffer := scratch.Get().(*[]byte)
		*buffer = c.repeat(ctx, &o, *buffer)
		putScratch(buffer)
		c.release(ctx, &o)
		if o.result.err == nil {
			c.onSuccess()
		}
	}
	c.report(name, &o)
	return o.result
}

// onSuccess informs the backlog, unless calls wait for their quota. Those fail only for lack of time.
func (c *call) onSuccess() {
	if !c.client.gate.isActive.Load() {
		latency := time.Since(c.began)
		c.client.backlog.onSuccess(latency, c.deadline.Sub(c.began), c.began.Add(latency))
	}
}

// repeat makes the attempts of an operation. It returns the buffer, which may have grown.
func (c *call) repeat(ctx context.Context, o *operation, buffer []byte) []byte {
	for t := (turn{1, c.rank}); ; {
		pass, err := c.client.passGate(ctx, 1, t.rank, c.began, c.deadline)
		r, known := reply{err: err}, c.client.topology.Load()
		var first *peer
		began := time.Now()
		o.moveTo(known, c.keyspace)
		if err == nil {
			buffer = o.appendItem(c.appendTo(buffer[:0], o.op, c.needsTTL(o)), c.keyspace)
			to, ctx := c.client.aimAt(known, o.token, o.preference), ctx
			if to.isForLease = c.rank == exempt; c.isAwaited && ctx.Err() == nil {
				ctx = context.WithoutCancel(ctx)
			}
			first = to.route[0]
			r = c.client.exchange(ctx, request{o.op, buffer, c.deadline, o.reads(), o.changes(), t.attempt}, to)
		}
		a := r.answer(o.op)
		if r.conn != nil {
			c.client.recordLatency(first, o.token, began, a.err)
		}
		c.client.gate.leave(pass, gateOutcome{}.with(r, a.err))
		a, o.failedAt, t.attempt = r.doubted(a), r.peer(), t.attempt+r.repeats
		if a.err == nil && c.rank != exempt {
			c.client.budget.earn(t.attempt)
		}
		terms := c.retryTerms(o, t.attempt)
		if delay, again := c.settle(ctx, o, a, &terms); !again || !c.client.sleepUntilMove(ctx, o.stay, delay) {
			return buffer
		}
		t = t.after(a.err)
	}
}

// recordLatency reports an attempt that was sent, and began at the node first.
func (c *Client) recordLatency(first *peer, token uint64, began time.Time, err *Error) {
	latency := time.Since(began)
	now := began.Add(latency)
	if err != nil && err.Kind == ErrBusy && err.RetryAfter < quotaDelayMin {
		latency = slowBusyLatency
	}
	c.slowNodes.record(first, token, latency, now)
}

// prepare validates an operation. In a keyspace of registers, it turns a put or delete into a change.
func (c *call) prepare(ctx context.Context, o *operation) *Error {
	if err := c.check(c.keyspace); err != nil {
		return err
	}
	if err := c.client.limits.Load().check(o); err != nil {
		return err
	}
	if o.op == opPut || o.op == opDelete {
		info, err := c.client.keyspaceInfo(ctx, c.keyspace, c.deadline)
		if err != nil {
			return err
		}
		if o.op == opPut {
			o.action = actionPut
		} else {
			o.action = actionDelete
		}
		if len(o.version) > 0 {
			o.condition = ifUnchanged
		}
		if info.policy == registers {
			o.op = opChange
		}
	}
	if o.op == opChange {
		o.changer = c.client.changers.take()
	}
	o.token = tokenOf(c.keyspace, o.key)
	return nil
}

// moveTo prepares an operation for the site of a topology, unless its previous attempt went there too.
//
// A register that does not remember a change takes since as the proof that the change is new. So a change that may have
// taken effect keeps its since, which is valid at all sites.
func (o *operation) moveTo(t *topology, keyspace string) {
	if o.stay == t.stay {
		return
	}
	if isDoubtful := o.result.err != nil && o.result.err.outcomeUnknown; !isDoubtful {
		o.since = t.stay.sinceOffset.Load() + t.epoch
	}
	// Two coordinators would compete for a register, so its replicas keep their order.
	info, _ := t.keyspace(keyspace)
	if info.policy != registers {
		o.equals, o.prefersRack = info.replicas, o.op == opGet
	}
	o.stay, o.hasOneReplica = t.stay, info.replicas == 1 || len(t.members) == 1
}

// skip completes a prepared delete that covers no value, and returns whether it has. A node would take its empty
// context for "no version", and delete the key.
func (o *operation) skip() bool {
	if o.op != opDelete || !o.version.coversNothing() {
		return false
	}
	o.result = answer{Entry: Entry{Version: Version{0}}, status: statusStored}
	return true
}

// settle records the answer to an attempt, and returns whether to make another one, and after which delay.
func (c *call) settle(ctx context.Context, o *operation, a answer, terms *retryTerms) (time.Duration, bool) {
	before := o.result.err
	if a.err == nil {
		if a.status == statusChanged && o.action == actionPut {
			a.siblings = 1
		}
		o.result = a
		return 0, false
	}
	// A later refusal must not hide that an earlier attempt may have written.
	isDoubtful := before != nil && before.outcomeUnknown
	isOver := a.err.Kind == ErrNotSent || a.err.Kind == ErrDeadlinePassed
	if before == nil || !isOver && (a.err.outcomeUnknown || !isDoubtful) {
		o.result = answer{err: a.err}
	}
	if a.err.Kind == ErrNotRemembered && o.op == opChange && !isDoubtful {
		return 0, terms.attempt < c.client.attempts && c.readVersion(ctx, o)
	}
	if c.reserve > 0 && !isDoubtful && !a.err.outcomeUnknown {
		terms.deadline = c.deadline.Add(-c.reserve)
	}
	return c.client.retryAfter(ctx, a.err, terms)
}

func (c *call) retryTerms(o *operation, attempt int) retryTerms {
	isRepeatable := c.repeatable || o.op == opChange
	return retryTerms{deadline: c.deadline, attempt: attempt, isRepeatable: isRepeatable, isPaid: c.rank == exempt}
}

// readVersion gives a change that no attempt has applied the key's current version, which proves to the register that
// the change is new. It returns whether to send the change again.
func (c *call) readVersion(ctx context.Context, o *operation) bool {
	current := c.perform(ctx, operation{op: opGet, key: o.key})
	if current.err != nil {
		return false
	}
	if o.condition == ifUnchanged {
		// With the current version the condition would always hold.
		o.result = answer{Entry: current.Entry, status: statusConflict}
		return false
	}
	o.version = current.Version
	return true
}

// release ends an operation that was prepared.
func (c *call) release(ctx context.Context, o *operation) {
	if o.op == opChange {
		c.client.changers.putBack(o.changer)
	}
	if o.result.err != nil && ctx.Err() != nil {
		cancelled := *o.result.err
		cancelled.cause = ctx.Err()
		o.result.err = &cancelled
	}
}

func (c *call) report(name string, o *operation) {
	if hook := c.client.hooks.Call; hook != nil {
		c.client.shield(func() { hook(name, time.Since(c.began), o.result.err.orNil()) })
	}
}

func (c *call) needsTTL(o *operation) bool {
	return c.hasTTL && (o.action == actionPut || o.action == actionAdd)
}

func (o *operation) reads() int {
	if o.op == opGet {
		return 1
	}
	return 0
}

func (o *operation) changes() int {
	if o.op == opChange && !o.hasOneReplica {
		return 1
	}
	return 0
}

func (o *operation) name() string {
	return [...]string{"get", "put", "delete", "change"}[o.op-opGet]
}

func (o *operation) appendItem(out []byte, keyspace string) []byte {
	version := o.version.context()
	out = le.AppendUint32(out, uint32(2+len(keyspace)+len(o.key)))
	if o.op == opPut || o.op == opDelete {
		out = le.AppendUint32(out, uint32(len(version)))
	}
	if o.op == opPut {
		out = le.AppendUint32(out, uint32(len(o.value)))
	}
	out = appendRoutedKey(out, keyspace, o.key)
	if o.op != opChange {
		return append(append(out, version...), o.value...)
	}
	out = le.AppendUint64(le.AppendUint64(le.AppendUint64(out, o.changer.client), o.changer.number), o.since)
	out = append(appendSized(out, version), o.condition)
	if o.condition == ifValue {
		out = appendSized(out, o.expected)
	}
	switch out = append(out, o.action); o.action {
	case actionPut:
		out = appendSized(out, o.value)
	case actionAdd:
		out = le.AppendUint64(out, uint64(o.amount))
	}
	return out
}

// answer decodes the reply to a single operation.
func (r reply) answer(op opcode) answer {
	if r.err != nil {
		return answer{err: r.err}
	}
	d := decoder{rest: r.body}
	a := d.answer(op, r.conn.peer.address)
	if !d.complete() {
		return answer{err: r.invalid().withOutcomeUnknown(op.isWrite())}
	}
	r.conn.peer.client.noticeEpoch(a.Receipt.Epoch, r.conn.peer)
	return a
}

func appendRoutedKey(out []byte, keyspace, key string) []byte {
	return append(append(le.AppendUint16(out, uint16(len(keyspace))), keyspace...), key...)
}

// tokenOf returns the upper half of a key's token, which is all that routing uses.
func tokenOf(keyspace, key string) uint64 {
	var onStack [128]byte
	return xxh3.High128(appendRoutedKey(onStack[:0], keyspace, key))
}
