package rondo

import (
	"bytes"
	"context"
	"math/rand/v2"
	"slices"
	"time"
)

// Update replaces the values of a key with the result of merge, and loses no concurrent write. It returns that result.
//
// The function gets no value if the key is absent, and several if it has siblings. A nil result deletes the key, and
// an error ends the update without a write. For a register, merge runs again if another client was faster; in
// the last second of the timeout the update then fails with [ErrBusy]. In a last-write-wins keyspace it fails with
// [ErrRejected].
func (k *Keyspace) Update(
	ctx context.Context, key string, merge func(values [][]byte) ([]byte, error), options ...Option,
) ([]byte, error) {
	return serveCall(ctx, k.client, k.info("update", key), func(ctx context.Context) ([]byte, error) {
		c := k.begin(ctx, options)
		return c.update(ctx, key, merge)
	})
}

func (c *call) update(ctx context.Context, key string, merge func([][]byte) ([]byte, error)) ([]byte, error) {
	if err := c.check(c.keyspace); err != nil {
		return nil, err
	}
	info, err := c.client.keyspaceInfo(ctx, c.keyspace, c.deadline)
	if err != nil {
		return nil, err
	}
	if info.policy == lastWriteWins {
		return nil, failure(ErrRejected, "an update could lose a concurrent write in keyspace %s, where the last "+
			"write wins; use a keyspace of siblings or of registers", c.keyspace)
	}
	// A repetition has the same version, so at worst it stores the value twice, as two siblings.
	c.repeatable = true
	conflicts := c.noConflicts()
	for {
		c.began = time.Now()
		read := c.perform(ctx, operation{op: opGet, key: key})
		if read.err != nil {
			return nil, read.err
		}
		value, err := merge(distinct(read.Values))
		if err != nil || value == nil && !read.Found() {
			return nil, err
		}
		write := operation{op: opPut, key: key, value: value, version: read.Version}
		if value == nil {
			write.op = opDelete
		} else if info.policy == registers && !read.Found() {
			write.op, write.action, write.condition = opChange, actionPut, ifAbsent
		}
		if written := c.replace(ctx, read.Entry, write, conflicts); written.err != nil {
			return nil, written.err
		} else if written.status != statusConflict {
			return value, nil
		}
		if err := c.pauseAfterConflict(ctx, &conflicts); err != nil {
			return nil, err
		}
	}
}

// putKeepingExpiry reads the expiry time of a register, and writes with it if the version is unchanged.
func (c *call) putKeepingExpiry(ctx context.Context, key string, value []byte, condition Condition) answer {
	conflicts := c.noConflicts()
	for {
		c.began = time.Now()
		read := c.perform(ctx, operation{op: opGet, key: key})
		unchanged := IfVersion(read.Version)
		switch {
		case read.err != nil:
			return read
		case len(read.Values) > 1:
			return answer{err: failure(ErrOtherPolicy, "conditions need a keyspace of registers, but the key has siblings")}
		case condition.kind == ifUnchanged:
			// If the caller's version is still current, it is the one that was read.
			return c.replace(ctx, read.Entry, condition.change(key, actionPut, value), conflicts)
		case condition.kind == ifValue && (!read.Found() || !bytes.Equal(read.Value(), condition.expected)):
			return answer{Entry: read.Entry, status: statusConflict}
		case !read.Found():
			unchanged = IfAbsent()
		}
		written := c.replace(ctx, read.Entry, unchanged.change(key, actionPut, value), conflicts)
		if written.status != statusConflict {
			return written
		}
		if err := c.pauseAfterConflict(ctx, &conflicts); err != nil {
			return answer{err: err}
		}
	}
}

// conflictState keeps an update from sending a change in the reserve of its timeout after a conflict. It then ends as
// refused, and not with a last change whose answer comes too late.
type conflictState struct {
	count   int
	reserve time.Duration
}

func (c *call) noConflicts() conflictState {
	return conflictState{reserve: reserveOf(c.deadline.Sub(c.began))}
}

// replace takes a copy of the call, because the expiry of one read must not apply to the next.
func (c call) replace(ctx context.Context, read Entry, write operation, conflicts conflictState) answer {
	c.options, c.began, c.reserve = c.replacing(read), time.Now(), conflicts.reserve
	if conflicts.count > 0 && c.deadline.Sub(c.began) < c.reserve {
		return answer{err: errContended(ctx)}
	}
	return c.perform(ctx, write)
}

func (c *call) pauseAfterConflict(ctx context.Context, conflicts *conflictState) *Error {
	delay := rand.N(doubled(conflictBackoffFirst, conflicts.count, conflictBackoffMax))
	if conflicts.count++; time.Until(c.deadline) <= delay+conflicts.reserve || !c.client.sleep(ctx, delay) {
		return errContended(ctx)
	}
	return nil
}

func errContended(ctx context.Context) *Error {
	return &Error{Kind: ErrBusy, message: "other clients keep changing the key", cause: timeoutCause(ctx)}
}

func distinct(values [][]byte) (result [][]byte) {
	for _, value := range values {
		if !slices.ContainsFunc(result, func(seen []byte) bool { return bytes.Equal(seen, value) }) {
			result = append(result, value)
		}
	}
	return result
}
