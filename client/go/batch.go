package rondo

import (
	"context"
	"sync"
	"time"
)

// Op is an operation of a batch; see [GetOp], [PutOp] and [DeleteOp].
type Op struct {
	op      opcode
	key     string
	value   []byte
	version Version
}

// GetOp reads a key.
func GetOp(key string) Op { return Op{op: opGet, key: key} }

// PutOp stores a value in place of those that version covers. The version may be nil.
func PutOp(key string, value []byte, version Version) Op { return Op{opPut, key, value, version} }

// DeleteOp deletes the values that version covers, or the key if version is nil.
func DeleteOp(key string, version Version) Op { return Op{opDelete, key, nil, version} }

// Result is the outcome of one [Op].
type Result struct {
	Entry   Entry   // of a get
	Written Written // of a put or delete
	Err     error
}

// frame is a group of operations of one kind for one shard.
type frame struct {
	to         aim
	operations []*operation
	body       []byte
}

// Batch runs operations concurrently, and returns their results in the same order. Each succeeds or fails by itself,
// and they take effect in any order. The error is the first one among the results.
func (k *Keyspace) Batch(ctx context.Context, ops []Op, options ...Option) ([]Result, error) {
	c := k.begin(ctx, options)
	c.client.budget.calls.Add(1)
	all := make([]operation, len(ops))
	var prepared []*operation
	var keyspaceErr *Error
	for i, op := range ops {
		o := &all[i]
		*o = operation{op: op.op, key: op.key, value: op.value, version: op.version}
		if op.op == 0 {
			return nil, failure(ErrBadInput, "operation %d is empty: use GetOp, PutOp or DeleteOp", i)
		}
		// The look-up of an unknown keyspace is a request, so it is not repeated for each operation.
		if o.result.err = keyspaceErr; keyspaceErr != nil {
			continue
		}
		if o.result.err = c.prepare(ctx, o); o.result.err == nil && !o.skip() {
			prepared = append(prepared, o)
		} else if o.result.err != nil && o.result.err.Kind != ErrBadInput {
			keyspaceErr = o.result.err
		}
	}
	for attempt, open := 1, prepared; len(open) > 0; attempt++ {
		var delay time.Duration
		if open, delay, attempt = c.attemptAll(ctx, open, attempt); len(open) > 0 && !c.client.sleep(ctx, delay) {
			break
		}
	}
	for _, o := range prepared {
		c.release(ctx, o)
	}
	results := make([]Result, len(ops))
	var first error
	for i := range all {
		o, r := &all[i], &results[i]
		c.report((&operation{op: ops[i].op}).name(), o)
		if o.op == opGet {
			r.Entry, r.Err = o.result.Entry, o.result.err.orNil()
		} else {
			r.Written, r.Err = o.result.written()
		}
		if first == nil {
			first = r.Err
		}
	}
	return results, first
}

// attemptAll sends each operation once. It returns those to repeat, the longest delay that one of them needs, and the
// number of their latest attempt.
func (c *call) attemptAll(
	ctx context.Context, open []*operation, attempt int,
) (again []*operation, delay time.Duration, latest int) {
	var mu sync.Mutex
	var wg sync.WaitGroup
	inFlight := make(chan struct{}, batchFramesMax)
	for _, f := range c.split(open) {
		inFlight <- struct{}{}
		wg.Add(1)
		go func() {
			defer wg.Done()
			first, count := f.operations[0], len(f.operations)
			op, reads, changes := first.op, first.reads()*count, first.changes()*count
			r := c.client.exchange(ctx, request{op + opBatch, f.body, c.deadline, reads, changes, attempt}, f.to)
			for i, a := range r.answers(op, count) {
				f.operations[i].failedAt = r.peer()
				if after, ok := c.settle(ctx, f.operations[i], r.doubted(a), attempt+r.repeats); ok {
					mu.Lock()
					again, delay = append(again, f.operations[i]), max(delay, after)
					latest = max(latest, attempt+r.repeats)
					mu.Unlock()
				}
			}
			<-inFlight
		}()
	}
	wg.Wait()
	return again, delay, latest
}

// split groups operations by shard and kind into frames of bounded size.
func (c *call) split(open []*operation) (frames []*frame) {
	type group struct {
		peer   *peer
		shard  uint16
		op     opcode
		action byte
	}
	last, limits := map[group]*frame{}, c.client.limits.Load()
	for _, o := range open {
		to := c.client.aimAt(o.token, o.preference)
		g := group{to.route[0], to.route[0].shardOf(to.vnode), o.op, o.action}
		f := last[g]
		// A quarter of the limit leaves space for the largest item.
		if f == nil || len(f.operations) == limits.batchItems || len(f.body) >= limits.frameBodyBytes/4 {
			f = &frame{to: to, body: le.AppendUint32(c.appendTo(nil, o.op, c.needsTTL(o)), 0)}
			last[g], frames = f, append(frames, f)
		}
		f.operations, f.body = append(f.operations, o), o.appendItem(f.body, c.keyspace)
		countAt := 8
		if c.needsTTL(o) {
			countAt = 16
		}
		le.PutUint32(f.body[countAt:], uint32(len(f.operations)))
	}
	return frames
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
