package rondo

import (
	"cmp"
	"context"
	"math/rand/v2"
	"time"
)

const (
	tailPrefix   = "rondo:queue:"
	waiterPrefix = "rondo:waiter:"
)

// lockWaiter waits in the queue of a lock, a linked list in registers. Each waiter watches the key of the one ahead, so
// a release wakes only the first. The queue only orders the attempts: exclusion does not depend on it.
type lockWaiter struct {
	*acquisition
	id string
	// tail is the key of the queue, or empty if the lock's name is too long to have one.
	tail string
	// ahead is the id of the predecessor. Until the waiter has joined, it is the last seen value of the tail.
	ahead []byte
	// aheadOfAhead is the last seen value of the predecessor's key.
	aheadOfAhead          []byte
	hasArrived, hasJoined bool
	// renewAt is when the waiter's own key must be written again.
	renewAt time.Time
	pauses  int
}

func newLockWaiter(l *lease) *lockWaiter {
	w := &lockWaiter{acquisition: &acquisition{lease: l}, id: randomID(), tail: tailPrefix + l.name}
	if len(w.tail) > l.keyspace.client.limits.Load().keyBytes {
		w.tail = ""
	}
	return w
}

func (w *lockWaiter) wait(ctx context.Context) (*Lock, *Error) {
	var verdict *Error
	for began := time.Now(); verdict == nil || !hasEnded(ctx); {
		lock, err := w.step(ctx)
		switch {
		case lock != nil:
			return lock, nil
		case err == nil || err.Kind == ErrLockHeld:
			verdict = failure(ErrLockHeld, "the wait for the lock has ended")
			w.publish(nil, verdict)
		case err.retry() == never && err.Kind != ErrNotRemembered && !err.outcomeUnknown || err.Kind == ErrClosed:
			return nil, err
		case hasEnded(ctx):
			// The request had too little time, so an earlier result says more.
			return nil, cmp.Or(verdict, err)
		case !w.hasArrived && time.Since(began) >= w.duration:
			// A call that has never had an answer gives up when a holder would.
			return nil, err
		default:
			// Without an answer, the waiter does not know that another client holds the lock.
			verdict = err
			w.publish(nil, verdict)
			w.pause(ctx)
		}
	}
	return nil, verdict
}

func (w *lockWaiter) step(ctx context.Context) (*Lock, *Error) {
	switch {
	case !w.hasArrived:
		if w.tail != "" {
			tail := w.get(ctx, fresh, w.tail)
			if w.ahead, w.hasArrived = tail.Value(), tail.Found(); tail.err != nil || tail.Found() {
				return nil, tail.err
			}
		}
		lock, err := w.attempt(ctx)
		w.hasArrived = err == nil || err.Kind == ErrLockHeld
		return lock, err
	case !w.hasJoined && w.tail != "":
		return nil, w.join(ctx)
	}
	// A waiter whose key expires only lets its successor move up.
	_ = w.keepAlive(ctx)
	if !w.hasPredecessor() {
		if !w.mayHold {
			if isFree, err := w.awaitAbsent(ctx, w.name, new([]byte)); !isFree {
				return nil, err
			}
		}
		return w.attempt(ctx)
	}
	isGone, err := w.awaitAbsent(ctx, waiterPrefix+string(w.ahead), &w.aheadOfAhead)
	if isGone {
		if w.ahead, w.aheadOfAhead = w.aheadOfAhead, nil; w.hasPredecessor() {
			w.renewAt = time.Now()
		}
	}
	return nil, err
}

func (w *lockWaiter) join(ctx context.Context) *Error {
	// The key must exist before a successor can learn the id.
	if err := w.keepAlive(ctx); err != nil {
		w.renewAt = time.Now()
		return err
	}
	for range 2 {
		joined := w.put(ctx, fresh, w.tail, []byte(w.id), ifStill(w.ahead), lockQueueTTL)
		if joined.err != nil && !joined.err.outcomeUnknown {
			return joined.err
		}
		// An unknown outcome counts as success, because joining twice could close a cycle.
		if w.hasJoined = joined.status != statusConflict; w.hasJoined {
			return nil
		}
		w.ahead, w.renewAt = joined.Value(), time.Now()
	}
	w.pause(ctx)
	return nil
}

func (w *lockWaiter) keepAlive(ctx context.Context) *Error {
	if time.Now().Before(w.renewAt) {
		return nil
	}
	w.renewAt = time.Now().Add(lockWaiterRenewal)
	if w.tail == "" {
		return nil
	}
	return w.put(ctx, resumed, waiterPrefix+w.id, w.ahead, Condition{}, lockWaiterTTL).err
}

// awaitAbsent returns true when a key is absent, and false when the waiter's own key is due. It keeps the key's last
// value in last.
func (w *lockWaiter) awaitAbsent(ctx context.Context, key string, last *[]byte) (bool, *Error) {
	read := w.get(ctx, fresh, key)
	if !read.Found() {
		return read.err == nil, read.err
	}
	*last = read.Value()
	ctx, cancel := context.WithDeadline(ctx, w.renewAt)
	defer cancel()
	for state, err := range w.keyspace.watch(ctx, []string{key}, lockWaiterRenewal, nil) {
		if err != nil {
			// While the watch fails, the waiter polls.
			w.pause(ctx)
			break
		}
		if !state.Found() {
			return true, nil
		}
		*last = state.Value()
	}
	return false, nil
}

// leave wakes the successor. Errors are harmless: the key expires, and a tail without a key is skipped.
func (w *lockWaiter) leave(ctx context.Context) {
	if w.tail == "" || w.renewAt.IsZero() {
		return
	}
	w.delete(ctx, waiterPrefix+w.id, Condition{})
	if w.hasPredecessor() {
		w.put(ctx, exempt, w.tail, w.ahead, IfValue([]byte(w.id)), lockQueueTTL)
	} else {
		w.delete(ctx, w.tail, IfValue([]byte(w.id)))
	}
}

func (w *lockWaiter) hasPredecessor() bool {
	return len(w.ahead) == len(w.id) && string(w.ahead) != w.id
}

func (w *lockWaiter) pause(ctx context.Context) {
	w.keyspace.client.sleep(ctx, rand.N(doubled(backoffFirst, w.pauses, lockPauseMax)))
	w.pauses++
}
