package rondo

import (
	"context"
	"sync"
	"time"
)

// acquisition runs the attempts for a lock on a goroutine of its own, so that the caller can leave while nodes hang.
//
// Cancelling a write instead would be wrong: it could take effect after the clean-up, and block the lock for a whole
// lease. Invariants:
//
//  1. A request that was begun is awaited. The end of the caller's context only prevents further ones.
//  2. The clean-up follows the last request, and has its own time limit.
//  3. A lock that is acquired after the caller has left is released.
type acquisition struct {
	*lease

	mu            sync.Mutex
	hasCallerLeft bool
	lock          *Lock
	// verdict is the error to report if the wait ends now, or nil if no attempt has ended yet.
	verdict *Error
}

// run returns after the clean-up, or lockGrace after the end of ctx. The function leave, which may be nil, is a part of
// the clean-up.
func (a *acquisition) run(
	ctx context.Context, acquire func(context.Context) (*Lock, *Error), leave func(context.Context),
) (*Lock, error) {
	done := a.keyspace.client.calls.detach(func() {
		isKept := a.publish(acquire(ctx))
		ctx, cancel := context.WithTimeout(context.Background(), lockCleanupTime)
		defer cancel()
		if !isKept && a.mayHold {
			// If this fails too, the key expires.
			a.release(ctx)
		}
		if leave != nil {
			leave(ctx)
		}
	})
	select {
	case <-done:
	case <-ctx.Done():
		grace := time.NewTimer(lockGrace)
		defer grace.Stop()
		select {
		case <-done:
		case <-grace.C:
		}
	}
	return a.result(ctx)
}

// publish records the result so far. It returns true if the caller gets a lock.
func (a *acquisition) publish(lock *Lock, err *Error) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if lock != nil && a.hasCallerLeft {
		lock.end(nil)
		return false
	}
	a.lock, a.verdict = lock, err
	return lock != nil
}

func (a *acquisition) result(ctx context.Context) (*Lock, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.hasCallerLeft = true; a.lock != nil {
		return a.lock, nil
	}
	err := Error{Kind: ErrNoAnswer, message: "no reply", outcomeUnknown: a.isWriting.Load()}
	if a.verdict != nil {
		err = *a.verdict
	}
	if hasEnded(ctx) {
		err.cause = timeoutCause(ctx)
	}
	return nil, &err
}

// hasEnded also sees a deadline whose timer has not fired yet.
func hasEnded(ctx context.Context) bool {
	deadline, ok := ctx.Deadline()
	return ctx.Err() != nil || ok && !time.Now().Before(deadline)
}
