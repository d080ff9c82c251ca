package rondo

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"os"
	"strconv"
	"sync"
	"time"
)

// fenceKey is the counter from which all locks of a keyspace draw their fencing numbers.
const fenceKey = "rondo:fence"

// Lock is a held lock. A goroutine renews its lease until it is released or lost.
//
// A process can be paused for longer than any lease. So pass [Lock.Fence] to the protected resource, which should
// reject a number below the highest that it has seen.
type Lock struct {
	lease *lease
	fence uint64
	ctx   context.Context
	end   context.CancelCauseFunc

	mu         sync.Mutex
	validUntil time.Time
}

// lease takes, renews and releases the key of a lock ("Locks" in docs/spec/wire.md). Its writes ignore the caller's
// context, because an abandoned write could take effect after the clean-up.
type lease struct {
	keyspace *Keyspace
	name     string
	holder   []byte
	duration time.Duration
	// mayHold is true if the key may have this holder's name.
	mayHold bool
}

// Lock acquires a lock in a keyspace of registers. It waits for its turn until ctx ends, also through failures of
// nodes. If the process dies, the lock expires after its lease, which has 2 s to one day.
//
// The context does not limit how long the lock is held.
func (k *Keyspace) Lock(ctx context.Context, name string, lease time.Duration) (*Lock, error) {
	l, err := k.newLease(ctx, name, lease)
	if err != nil {
		return nil, err
	}
	w := newLockWaiter(l)
	lock, err := w.wait(ctx)
	w.leave()
	return l.conclude(lock, err)
}

// TryLock is like [Keyspace.Lock], but fails with [ErrLockHeld] instead of waiting. It takes a free lock out of turn.
func (k *Keyspace) TryLock(ctx context.Context, name string, lease time.Duration) (*Lock, error) {
	l, err := k.newLease(ctx, name, lease)
	if err != nil {
		return nil, err
	}
	return l.conclude(l.attempt())
}

// Fence returns a number that is greater than that of every earlier holder.
func (l *Lock) Fence() uint64 { return l.fence }

// Context ends when the lock is released or lost; after a loss its cause is [ErrLockLost]. Unless another client
// deletes the lock's key, that is a second before another client can acquire it.
func (l *Lock) Context() context.Context { return l.ctx }

// Held reports whether the lease is certainly still valid.
func (l *Lock) Held() bool { return l.ctx.Err() == nil && l.timeLeft() > 0 }

// Release releases the lock. It fails with [ErrLockLost] if the lock was lost or released before. After any other
// error the lock expires with its lease.
func (l *Lock) Release(ctx context.Context) error {
	wasHeld := l.Held()
	l.end(nil)
	change, err := l.lease.keyspace.DeleteIf(ctx, l.lease.name, IfValue(l.lease.holder))
	if !wasHeld || err == nil && !change.Applied {
		return l.errLost()
	}
	return err
}

func (l *Lock) errLost() *Error { return failure(ErrLockLost, "the lock %q was lost", l.lease.name) }

func (l *Lock) timeLeft() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return time.Until(l.validUntil)
}

// keep renews the lease after a third of its usable time. After each further sixth without a success, it sends
// another renewal to the next node.
func (l *Lock) keep() {
	defer l.end(l.errLost())
	client, usable := l.lease.keyspace.client, l.lease.duration-leaseMargin
	for skipped := 0; ; {
		left, pause := l.timeLeft(), usable/6
		switch {
		case left <= 0:
			return
		case left > usable*2/3:
			pause, skipped = left-usable*2/3, 0
		default:
			next := skipped
			client.spawn(func() { l.renew(next) })
			skipped++
		}
		if !client.sleep(l.ctx, min(pause, left)) {
			return
		}
	}
}

func (l *Lock) renew(skipped int) {
	until, err := l.lease.renew(skipped)
	l.mu.Lock()
	defer l.mu.Unlock()
	if err != nil && err.Kind == ErrLockHeld {
		l.end(l.errLost())
	} else if err == nil && time.Now().Before(l.validUntil) && until.After(l.validUntil) {
		l.validUntil = until
	}
}

func (k *Keyspace) newLease(ctx context.Context, name string, duration time.Duration) (*lease, *Error) {
	plain := &Keyspace{k.client, k.name, options{timeout: k.options.timeout}}
	c := plain.begin(ctx, nil)
	if err := c.check(k.name); err != nil {
		return nil, err
	}
	if ctx.Err() != nil {
		return nil, notSent(ctx)
	}
	if duration < leaseMin || duration > leaseMax || name == fenceKey {
		return nil, failure(ErrRejected, "a lock needs a lease of 2 s to one day, and a name other than %s", fenceKey)
	}
	info, err := k.client.keyspaceInfo(ctx, k.name, c.deadline)
	if err != nil {
		return nil, err
	}
	if info.policy != registers || info.ttlMax != 0 {
		return nil, failure(ErrRejected, "locks need a keyspace of registers without ttl-max: create one with "+
			"`rondo keyspace create NAME --policy register`")
	}
	holder := fmt.Appendf(nil, "pid %d %s", os.Getpid(), randomID())
	return &lease{keyspace: plain, name: name, holder: holder, duration: duration}, nil
}

// attempt takes the key, draws the fencing number, and renews the lease. The renewal proves that the key was held
// while the number was drawn.
func (l *lease) attempt() (*Lock, *Error) {
	taken := l.put(l.name, l.holder, IfAbsent(), l.duration)
	if taken.err != nil {
		l.mayHold = l.mayHold || taken.err.outcomeUnknown
		return nil, taken.err
	}
	if l.mayHold = taken.status == statusChanged || string(taken.Value()) == string(l.holder); !l.mayHold {
		return nil, l.errHeld()
	}
	fence, err := l.drawFence()
	if err != nil {
		return nil, err
	}
	until, err := l.renew(0)
	if err != nil {
		return nil, err
	}
	lock := &Lock{lease: l, fence: fence, validUntil: until}
	lock.ctx, lock.end = context.WithCancelCause(context.Background())
	if !l.keyspace.client.spawn(lock.keep) {
		return nil, errClosed()
	}
	return lock, nil
}

// drawFence raises the counter to at least the cluster's time in microseconds, so that the numbers also rise across a
// restore.
func (l *lease) drawFence() (uint64, *Error) {
	key := l.perform(operation{op: opGet, key: l.name}, 0, 0)
	if key.err != nil {
		return 0, key.err
	}
	if string(key.Value()) != string(l.holder) {
		return 0, l.errHeld()
	}
	floor := key.ExpiresAt.Add(-l.duration).UnixMicro()
	counter := l.perform(operation{op: opGet, key: fenceKey}, 0, 0)
	for counter.err == nil {
		count, err := strconv.ParseInt(string(counter.Value()), 10, 64)
		switch {
		case counter.Found() && err != nil:
		case counter.status == statusChanged && count >= floor:
			return uint64(count), nil
		case count < floor:
			counter = l.put(fenceKey, strconv.AppendInt(nil, floor, 10), ifStill(counter.Value()), Forever)
			if counter.status == statusChanged {
				return uint64(floor), nil
			}
			continue
		default:
			counter = l.perform(operation{op: opChange, key: fenceKey, action: actionAdd, amount: 1}, Forever, 0)
			if counter.status != statusConflict {
				continue
			}
		}
		return 0, failure(ErrRejected, "cannot take the lock: the key %s is not a counter", fenceKey)
	}
	return 0, counter.err
}

// renew returns until when the lock is certainly held.
func (l *lease) renew(skipped int) (time.Time, *Error) {
	until := time.Now().Add(l.duration - leaseMargin)
	renewed := l.perform(IfValue(l.holder).change(l.name, actionPut, l.holder), l.duration, skipped)
	if renewed.status == statusConflict {
		return until, l.errHeld()
	}
	return until, renewed.err
}

// conclude frees the key after a failure. If that fails too, the key expires.
func (l *lease) conclude(lock *Lock, err *Error) (*Lock, error) {
	if err != nil && l.mayHold {
		l.delete(l.name, IfValue(l.holder))
	}
	return lock, err.orNil()
}

func (l *lease) errHeld() *Error {
	return failure(ErrLockHeld, "another client holds the lock %q", l.name)
}

func (l *lease) put(key string, value []byte, condition Condition, ttl time.Duration) answer {
	return l.perform(condition.change(key, actionPut, value), ttl, 0)
}

func (l *lease) delete(key string, condition Condition) {
	l.perform(condition.change(key, actionDelete, nil), 0, 0)
}

func (l *lease) perform(o operation, ttl time.Duration, skipped int) answer {
	c := l.keyspace.begin(context.Background(), nil)
	c.ttl, c.hasTTL, o.skipped = ttl, ttl != 0, skipped
	return c.perform(context.Background(), o)
}

// ifStill holds if the key is as it was seen; nil stands for absent.
func ifStill(seen []byte) Condition {
	if seen == nil {
		return IfAbsent()
	}
	return IfValue(seen)
}

func randomID() string {
	var id [16]byte
	if _, err := rand.Read(id[:]); err != nil {
		panic("rondo: the system has no source of randomness: " + err.Error())
	}
	return hex.EncodeToString(id[:])
}
