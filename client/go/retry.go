package rondo

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"
)

// retryTerms describes a failed attempt. All items of a frame share one.
type retryTerms struct {
	deadline time.Time
	// attempt counts from 1.
	attempt      int
	isRepeatable bool
	// isPaid means that the retry needs nothing more from the budget.
	isPaid bool
}

// retryAfter returns the delay before the next attempt, or false if there must be none.
func (c *Client) retryAfter(ctx context.Context, err *Error, terms *retryTerms) (time.Duration, bool) {
	if err.isRateRefusal() {
		if c.attempts == 1 || err.RetryAfter >= time.Until(terms.deadline) || ctx.Err() != nil {
			return 0, false
		}
		c.reportRetry(ctx, err)
		return err.RetryAfter, true
	}
	if err.awaitsPrimary {
		return c.retryAtPrimary(ctx, err, terms.deadline)
	}
	class, attempt := err.retry(), terms.attempt
	if class == never || err.outcomeUnknown && !terms.isRepeatable || attempt >= c.attempts || ctx.Err() != nil {
		return 0, false
	}
	var delay time.Duration
	if class == later || attempt > 1 {
		delay = max(rand.N(doubled(backoffFirst, attempt-1, backoffMax)), err.RetryAfter)
	}
	// A stopping node refuses all its requests at once, which may be more than the budget holds. Load causes no such
	// refusal.
	now, isFree := time.Now(), err.Kind == ErrStopping
	delay, fits := fitDelay(delay, err.RetryAfter, terms.deadline.Sub(now))
	if !fits {
		return 0, false
	}
	if !isFree && !terms.isPaid {
		if terms.isPaid = c.budget.withdraw(now); !terms.isPaid {
			return 0, false
		}
	}
	c.reportRetry(ctx, err)
	return delay, true
}

// retryAtPrimary returns the longest wait for a move to another site.
func (c *Client) retryAtPrimary(ctx context.Context, err *Error, deadline time.Time) (time.Duration, bool) {
	if !err.isStandby {
		// The client has moved already, and nothing was sent.
		return 0, ctx.Err() == nil
	}
	if c.attempts == 1 || time.Until(deadline) < primaryWait+lastRetryTimeMin || ctx.Err() != nil {
		return 0, false
	}
	c.reportRetry(ctx, err)
	return primaryWait, true
}

// fitDelay fits a delay into the time that is left, or returns false if no retry fits. It never shrinks below asked.
func fitDelay(delay, asked, left time.Duration) (time.Duration, bool) {
	if reserve := min(max(delay-asked, 0), lastRetryTimeMin); delay < left-reserve {
		return delay, true
	}
	delay = max(left/2, asked)
	return delay, left-delay >= lastRetryTimeMin
}

// reserveOf returns the last part of a time that is kept for the answer to a request that has to wait in the client.
func reserveOf(whole time.Duration) time.Duration { return min(gateReserveMax, whole/2) }

// turn is the position of a request among its attempts, and at the gate.
type turn struct {
	// attempt counts from 1.
	attempt int
	rank    priority
}

// after returns the turn of the retry that follows a failure. A rate refusal is not an attempt, and neither is a
// wait for the primary.
func (t turn) after(err *Error) turn {
	switch {
	case err.awaitsPrimary:
	case !err.isRateRefusal():
		t.attempt++
	case t.rank == fresh:
		t.rank = resumed
	}
	return t
}

func doubled(first time.Duration, times int, limit time.Duration) time.Duration {
	return min(first<<min(times, 20), limit)
}

// retryBudget is a token bucket for the retries of all calls, because retry storms prolong an overload.
//
// A retry that succeeds returns its token. So one node that fails all its requests does not empty the bucket, although
// it gets more than a tenth of them.
type retryBudget struct {
	// successes counts the frames that have succeeded since the last withdrawal.
	successes atomic.Int64

	mu       sync.Mutex
	retries  float64
	filledAt time.Time
}

// earn credits the success of the attempt of this number.
func (b *retryBudget) earn(attempt int) {
	if attempt == 1 {
		b.successes.Add(1)
	} else {
		b.successes.Add(successesPerRetry)
	}
}

func (b *retryBudget) withdraw(now time.Time) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	earned := float64(b.successes.Swap(0))/successesPerRetry + now.Sub(b.filledAt).Seconds()*retriesPerSecond
	b.retries, b.filledAt = min(b.retries+earned, retriesSavedMax), now
	if b.retries < 1 {
		return false
	}
	b.retries--
	return true
}

// changer identifies one change of a register, so that the register applies it once however often it is sent.
type changer struct{ client, number uint64 }

// changerPool reuses client ids, because a register remembers only 64. Each id has one change in flight.
type changerPool struct {
	mu   sync.Mutex
	idle []changer
}

func (p *changerPool) take() changer {
	p.mu.Lock()
	defer p.mu.Unlock()
	last := len(p.idle) - 1
	if last < 0 {
		return changer{client: rand.Uint64()}
	}
	taken := p.idle[last]
	p.idle = p.idle[:last]
	return taken
}

func (p *changerPool) putBack(used changer) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.idle = append(p.idle, changer{used.client, used.number + 1})
}
