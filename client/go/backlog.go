package rondo

import (
	"sync"
	"sync/atomic"
	"time"
)

// backlog limits the calls in progress while the program starts them faster than they succeed. The zero value is ready.
//
// A long queue alone is no overload. A burst, or a fixed number of callers, has one too, and all its calls succeed. So
// the sign is growth. A limit hides that sign, and therefore ends by itself. Invariants:
//
//  1. Without a backlog, a call costs a few atomic operations, and no lock.
//  2. Only successes are evidence. During an outage, calls wait for their whole timeouts.
type backlog struct {
	calls atomic.Int64
	// limit is 0 if there is none. It and isWatching change only under mu.
	limit      atomic.Int64
	isWatching atomic.Bool

	mu           sync.Mutex
	growth       growth
	limitedUntil time.Time
}

// growth is a period in which all successes were slow.
type growth struct {
	beganAt, steppedAt             time.Time
	firstLatency, fastestSinceStep time.Duration
	successes                      int
	// peak is the most calls in progress.
	peak, peakAtStep int64
}

func errBacklog() *Error {
	return &Error{Kind: ErrBusy, message: "not sent: calls start faster than they succeed; try later"}
}

// admit returns false if a new call must be refused. Otherwise the call is in progress until leave.
func (b *backlog) admit(now time.Time) bool {
	if limit := b.limit.Load(); limit != 0 && limit <= b.calls.Load() {
		b.mu.Lock()
		defer b.mu.Unlock()
		if now.Before(b.limitedUntil) {
			return false
		}
		b.limit.Store(0)
	}
	b.calls.Add(1)
	return true
}

func (b *backlog) leave() { b.calls.Add(-1) }

// onSuccess records the success of a call that still counts as in progress.
func (b *backlog) onSuccess(latency, timeout time.Duration, now time.Time) {
	calls := b.calls.Load()
	isSlow := latency >= backlogLatencyMin && calls >= backlogCallsMin
	if !isSlow && !b.isWatching.Load() {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.isWatching.Store(isSlow)
	isRecent, g := now.Before(b.limitedUntil.Add(backlogMemory)), &b.growth
	switch {
	case !isSlow:
		*g = growth{}
	case now.Before(b.limitedUntil):
		if calls > 2*b.limit.Load() {
			b.limitedUntil = now.Add(backlogMemory)
		}
	case !now.Before(g.steppedAt.Add(max(backlogMemory, latency))):
		*g = growth{beganAt: now, steppedAt: now, firstLatency: latency, fastestSinceStep: timeoutMax, peakAtStep: calls}
	case g.showsOverload(calls, latency, timeout, isRecent, now):
		share := min(backlogTime, timeout/4).Seconds() / now.Sub(g.beganAt).Seconds()
		b.limit.Store(max(backlogCallsMin, int64(float64(g.successes)*share)))
		*g, b.limitedUntil = growth{}, now.Add(backlogMemory)
	}
}

// showsOverload records a success. isRecent means that a limit has just ended. Otherwise the latency must have grown
// too, because a rising rate at a distant cluster also makes steps.
func (g *growth) showsOverload(calls int64, latency, timeout time.Duration, isRecent bool, now time.Time) bool {
	step := min(backlogStep, timeout/16)
	if isRecent {
		step = min(backlogStepAgain, step)
	}
	g.successes++
	g.peak = max(g.peak, calls)
	fastest := min(g.fastestSinceStep, latency)
	if now.Sub(g.steppedAt) <= step || g.peak < g.peakAtStep+g.peakAtStep/8 {
		g.fastestSinceStep = fastest
		return false
	}
	// The first step may be a burst, or the end of an outage.
	isFurther := g.steppedAt.After(g.beganAt)
	g.steppedAt, g.peakAtStep, g.fastestSinceStep = now, g.peak, timeoutMax
	return isFurther && now.Sub(g.beganAt) >= 4*step && (isRecent || fastest >= 2*g.firstLatency)
}
