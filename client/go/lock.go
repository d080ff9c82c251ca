package rondo

import (
	"context"
	"errors"
	"sync"
	"time"
)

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
	// renewedAt is the stay in which the latest successful renewal began.
	renewedAt *stay
}

// Lock acquires a lock in a keyspace of registers. It waits for its turn until ctx ends, also through failures of
// nodes. If the process dies, the lock expires after its lease, which has 2 s to one day.
//
// It returns at most 250 ms after ctx has ended, also if nodes hang. The clean-up then continues in the background for
// up to 10 s after the last request. The context does not limit how long the lock is held.
func (k *Keyspace) Lock(ctx context.Context, name string, lease time.Duration) (*Lock, error) {
	return serveCall(ctx, k.client, k.info("lock", name), func(ctx context.Context) (*Lock, error) {
		l, refused := k.newLease(ctx, name, lease)
		if refused != nil {
			return nil, refused
		}
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(k.client.accepting, cancel)()
		w := newLockWaiter(l)
		lock, err := w.run(ctx, w.wait, w.leave)
		if err != nil && k.client.accepting.Err() != nil {
			return nil, errClosed().withOutcomeUnknown(errors.Is(err, ErrOutcomeUnknown))
		}
		return lock, err
	})
}

// TryLock is like [Keyspace.Lock], but fails with [ErrLockHeld] instead of waiting. It takes a free lock out of turn.
func (k *Keyspace) TryLock(ctx context.Context, name string, lease time.Duration) (*Lock, error) {
	return serveCall(ctx, k.client, k.info("try_lock", name), func(ctx context.Context) (*Lock, error) {
		l, err := k.newLease(ctx, name, lease)
		if err != nil {
			return nil, err
		}
		return (&acquisition{lease: l}).run(ctx, l.attempt, nil)
	})
}

// Fence returns a number that is greater than that of every earlier holder.
func (l *Lock) Fence() uint64 { return l.fence }

// Context ends when the lock is released or lost; after a loss its cause is [ErrLockLost]. Unless another client
// deletes the lock's key, that is a second before another client can acquire it. The exception is the promotion of a
// standby that lacks the lock's latest writes: the holder learns of that when its client has moved there.
func (l *Lock) Context() context.Context { return l.ctx }

// Held reports whether the lease is certainly still valid.
func (l *Lock) Held() bool { return l.ctx.Err() == nil && l.timeLeft() > 0 }

// Release releases the lock. It fails with [ErrLockLost] if the lock was lost or released before. After any other
// error the lock expires with its lease, at the latest.
//
// The context does not prevent the release, so a deferred call may use one that has ended. The call then waits for the
// outcome, up to the keyspace's [Timeout]. If ctx ends during the call, the release continues in the background.
func (l *Lock) Release(ctx context.Context) error {
	k := l.lease.keyspace
	_, err := observe(ctx, k.client, k.info("release", l.lease.name), func(ctx context.Context) (any, error) {
		return nil, l.release(ctx).orNil()
	})
	return err
}

func (l *Lock) release(ctx context.Context) *Error {
	wasHeld, lasting := l.Held(), context.WithoutCancel(ctx)
	if l.end(nil); hasEnded(ctx) {
		ctx = lasting
	}
	answers := make(chan answer, 1)
	done := l.lease.keyspace.client.calls.detach(func() { answers <- l.lease.release(lasting) })
	select {
	case <-done:
	case <-ctx.Done():
	}
	a := answer{err: &Error{Kind: ErrNoAnswer, message: "no reply", outcomeUnknown: true, cause: ctx.Err()}}
	if len(answers) > 0 {
		a = <-answers
	}
	if !wasHeld || a.status == statusConflict {
		return l.errLost()
	}
	return a.err
}

func (l *Lock) errLost() *Error { return failure(ErrLockLost, "the lock %q was lost", l.lease.name) }

func (l *Lock) timeLeft() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return time.Until(l.validUntil)
}

// keep renews the lease after a third of its usable time. After each further sixth without a success, it sends
// another renewal to the next node. It runs no request or hook itself, so nothing delays the signal of a loss.
//
// A move to another site makes a renewal due, because a promoted site may lack the lock.
func (l *Lock) keep() {
	defer l.end(l.errLost())
	client, usable := l.lease.keyspace.client, l.lease.duration-leaseMargin
	for skipped := 0; ; {
		left, pause, at := l.timeLeft(), usable/6, client.topology.Load().stay
		switch {
		case left <= 0:
			return
		case left > usable*2/3 && l.isRenewedAt(at):
			pause, skipped = left-usable*2/3, 0
		default:
			next := skipped
			client.spawn(func() { l.renew(at, next) })
			skipped++
		}
		if !client.sleepUntilMove(l.ctx, at, min(pause, left)) {
			return
		}
	}
}

func (l *Lock) isRenewedAt(s *stay) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.renewedAt == s
}

func (l *Lock) renew(at *stay, skipped int) {
	until, err := l.lease.renew(l.ctx, skipped)
	l.mu.Lock()
	defer l.mu.Unlock()
	if err != nil && err.Kind == ErrLockHeld {
		l.end(l.errLost())
	} else if err == nil && time.Now().Before(l.validUntil) && until.After(l.validUntil) {
		l.validUntil, l.renewedAt = until, at
	}
}
