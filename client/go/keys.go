package rondo

import (
	"context"
	"iter"
)

// Keys yields the keys that begin with prefix, in no particular order. A key that exists throughout the listing is
// yielded exactly once. The nodes read all keys of the keyspace. The [Timeout] applies to each page, and an error ends
// the sequence.
func (k *Keyspace) Keys(ctx context.Context, prefix string, options ...Option) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		for cursor := uint64(0); ; {
			keys, err := serveCall(ctx, k.client, k.info("keys", prefix), func(ctx context.Context) ([]string, error) {
				c := k.begin(ctx, options)
				keys, next, err := c.page(ctx, prefix, cursor)
				cursor = next
				return keys, err.orNil()
			})
			if err != nil {
				yield("", err)
				return
			}
			for _, key := range keys {
				if !yield(key, nil) {
					return
				}
			}
			if cursor == 0 {
				return
			}
		}
	}
}

func (c *call) page(ctx context.Context, prefix string, cursor uint64) (keys []string, next uint64, err *Error) {
	if err := c.checkPrefix(prefix); err != nil {
		return nil, 0, err
	}
	body := append(append(c.appendTo(nil, opKeys, false), byte(len(c.keyspace))), c.keyspace...)
	body = appendSized(le.AppendUint16(le.AppendUint64(body, cursor), pageKeys), prefix)
	request := request{op: opKeys, body: body, deadline: c.deadline, reads: pageKeys}
	var r reply
	for t := (turn{1, fresh}); ; t = t.after(err) {
		failedAt, at := r.peer(), c.client.topology.Load().stay
		r, err = c.client.askPaced(ctx, t.rank, c.began, request, func() aim {
			// A cursor is the top 63 bits of a token.
			return c.client.aimAt(c.client.topology.Load(), cursor<<1, preference{failedAt: failedAt})
		})
		if err != nil {
			terms := retryTerms{deadline: c.deadline, attempt: t.attempt, isRepeatable: true}
			delay, again := c.client.retryAfter(ctx, err, &terms)
			if again && c.client.sleepUntilMove(ctx, at, delay) {
				continue
			}
			return nil, 0, err
		}
		d := decoder{rest: r.body}
		c.client.noticeEpoch(d.receipt().Epoch, r.conn.peer)
		next = d.u64()
		for range d.count(4) {
			keys = append(keys, string(d.sized()))
		}
		if !d.complete() {
			return nil, 0, r.invalid()
		}
		c.client.budget.earn(t.attempt)
		return keys, next, nil
	}
}

func (c *call) checkPrefix(prefix string) *Error {
	if limit := c.client.limits.Load().keyBytes; len(prefix) > limit {
		return failure(ErrBadInput, "a prefix must have at most %d bytes, this one has %d", limit, len(prefix))
	}
	return c.check(c.keyspace)
}
