package rondo

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"os"
	"strconv"
	"sync/atomic"
	"time"
)

// fenceKey is the counter from which all locks of a keyspace draw their fencing numbers.
const fenceKey = "rondo:fence"

// lease takes, renews and releases the key of a lock ("Locks" in docs/spec/wire.md).
type lease struct {
	keyspace *Keyspace
	name     string
	holder   []byte
	duration time.Duration
	// mayHold is true if the key may have this holder's name.
	mayHold bool
	// isWriting is true if the latest request is a write.
	isWriting atomic.Bool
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
func (l *lease) attempt(ctx context.Context) (*Lock, *Error) {
	taken := l.put(ctx, fresh, l.name, l.holder, IfAbsent(), l.duration)
	if taken.err != nil {
		l.mayHold = l.mayHold || taken.err.outcomeUnknown
		return nil, taken.err
	}
	if l.mayHold = taken.status == statusChanged || string(taken.Value()) == string(l.holder); !l.mayHold {
		return nil, l.errHeld()
	}
	fence, err := l.drawFence(ctx)
	if err != nil {
		return nil, err
	}
	at := l.keyspace.client.topology.Load().stay
	until, err := l.renew(ctx, 0)
	if err != nil {
		return nil, err
	}
	lock := &Lock{lease: l, fence: fence, validUntil: until, renewedAt: at}
	lock.ctx, lock.end = context.WithCancelCause(context.Background())
	if !l.keyspace.client.spawn(lock.keep) {
		return nil, errClosed()
	}
	return lock, nil
}

// drawFence raises the counter to at least the cluster's time in microseconds, so that the numbers also rise across a
// restore.
func (l *lease) drawFence(ctx context.Context) (uint64, *Error) {
	key := l.get(ctx, resumed, l.name)
	if key.err != nil {
		return 0, key.err
	}
	if string(key.Value()) != string(l.holder) {
		return 0, l.errHeld()
	}
	floor := key.ExpiresAt.Add(-l.duration).UnixMicro()
	counter := l.get(ctx, resumed, fenceKey)
	for counter.err == nil {
		count, err := strconv.ParseInt(string(counter.Value()), 10, 64)
		switch {
		case counter.Found() && err != nil:
		case counter.status == statusChanged && count >= floor:
			return uint64(count), nil
		case count < floor:
			raised := strconv.AppendInt(nil, floor, 10)
			counter = l.put(ctx, resumed, fenceKey, raised, ifStill(counter.Value()), Forever)
			if counter.status == statusChanged {
				return uint64(floor), nil
			}
			continue
		default:
			increment := operation{op: opChange, key: fenceKey, action: actionAdd, amount: 1}
			counter = l.perform(ctx, resumed, increment, Forever)
			if counter.status != statusConflict {
				continue
			}
		}
		return 0, failure(ErrRejected, "cannot take the lock: the key %s is not a counter", fenceKey)
	}
	return 0, counter.err
}

// renew returns until when the lock is certainly held.
func (l *lease) renew(ctx context.Context, skipped int) (time.Time, *Error) {
	until := time.Now().Add(l.duration - leaseMargin)
	renewal := IfValue(l.holder).change(l.name, actionPut, l.holder)
	renewal.skipped = skipped
	renewed := l.perform(ctx, exempt, renewal, l.duration)
	if renewed.status == statusConflict {
		return until, l.errHeld()
	}
	return until, renewed.err
}

func (l *lease) release(ctx context.Context) answer { return l.delete(ctx, l.name, IfValue(l.holder)) }

func (l *lease) errHeld() *Error {
	return failure(ErrLockHeld, "another client holds the lock %q", l.name)
}

func (l *lease) get(ctx context.Context, rank priority, key string) answer {
	return l.perform(ctx, rank, operation{op: opGet, key: key}, 0)
}

func (l *lease) put(
	ctx context.Context, rank priority, key string, value []byte, condition Condition, ttl time.Duration,
) answer {
	return l.perform(ctx, rank, condition.change(key, actionPut, value), ttl)
}

func (l *lease) delete(ctx context.Context, key string, condition Condition) answer {
	return l.perform(ctx, exempt, condition.change(key, actionDelete, nil), 0)
}

// perform awaits a request that it has begun, also after ctx has ended (see acquisition).
func (l *lease) perform(ctx context.Context, rank priority, o operation, ttl time.Duration) answer {
	c := l.keyspace.begin(ctx, nil)
	c.ttl, c.hasTTL, c.rank, c.isAwaited = ttl, ttl != 0, rank, true
	l.isWriting.Store(o.op.isWrite())
	return c.perform(ctx, o)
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
