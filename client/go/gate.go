package rondo

import (
	"container/list"
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// gate paces the data requests of a client whose user is at its quota ("A rate refusal" in docs/spec/wire.md).
//
//	open ──rate refusal──► paused ──the pause ends──► limited by the window ──1.5 s without a refusal──► open
//	                          ▲                                │
//	                          ╰────refusal in this generation──╯
//
// Waiting for the node's delay is not enough: a thousand callers would all send again after it, and most would be
// refused. The window lets few requests probe the quota, and grows while they are admitted. Invariants:
//
//  1. Only a refusal of the current generation starts a pause. So a burst of refusals shrinks the window once.
//  2. unanswered counts the items of the counted passes of the current generation.
//  3. No caller waits while the gate is open, or while it could send.
//
// The queues need no limit, because each element is a blocked goroutine with a deadline. The zero value is open, and an
// open gate takes no lock.
type gate struct {
	isActive   atomic.Bool
	generation atomic.Uint64

	mu                   sync.Mutex
	pausedUntil, opensAt time.Time
	// halfWindow is the window in halves of items. admitted counts items since the last pause.
	halfWindow, admitted, unanswered int
	// queues holds the waiters by priority.
	queues [fresh + 1]list.List
	timer  *time.Timer
}

// priority orders the requests at the gate.
type priority byte

const (
	// resumed is for a request that was refused before, or that must arrive before the key of a lock expires.
	resumed priority = iota
	fresh
	// exempt is for the renewals and releases of locks. They never wait, and their retries are outside the budget.
	exempt
)

// gatePass lets one frame be sent. It must be returned with leave.
type gatePass struct {
	generation uint64
	// counted is the number of items that the pass takes from the window, or 0 for any number. A larger frame is cut,
	// because it would be refused and sent again many times.
	counted int
}

type gateWaiter struct {
	items  int
	passes chan gatePass
}

// gateOutcome sums up the answers to one frame.
type gateOutcome struct {
	admitted int
	// delay is that of a rate refusal, or 0.
	delay time.Duration
}

// askPaced makes one attempt of a request that has a reply opcode of its own, and returns the reply and its error. The
// nodes are chosen after the wait at the gate.
func (c *Client) askPaced(
	ctx context.Context, rank priority, began time.Time, request request, to func() aim,
) (reply, *Error) {
	pass, err := c.passGate(ctx, 1, rank, began, request.deadline)
	if err != nil {
		return reply{err: err}, err
	}
	r := c.exchange(ctx, request, to())
	err = r.refusal()
	c.gate.leave(pass, gateOutcome{}.with(r, err))
	return r, err
}

// passGate waits until a frame with that many items may be sent, or else until the deadline of its call.
func (c *Client) passGate(
	ctx context.Context, items int, rank priority, began, deadline time.Time,
) (gatePass, *Error) {
	g := &c.gate
	if rank == exempt || !g.isActive.Load() {
		return gatePass{generation: g.generation.Load()}, nil
	}
	if ctx.Err() != nil || !time.Now().Before(deadline) {
		return gatePass{}, notSent(ctx)
	}
	w := gateWaiter{items, make(chan gatePass, 1)}
	element := g.enqueue(w, rank, time.Now())
	// In a long queue every request would be sent just before its deadline, and a write would end as unknown.
	// The reserve follows from the whole timeout, because a share of the time left would shrink with each refusal.
	passBy := deadline.Add(-reserveOf(deadline.Sub(began)))
	timer := time.NewTimer(time.Until(passBy))
	defer timer.Stop()
	select {
	case pass := <-w.passes:
		if time.Now().Before(passBy) {
			return pass, nil
		}
		g.leave(pass, gateOutcome{})
	case <-timer.C:
	case <-ctx.Done():
	case <-c.life.Done():
	}
	g.withdraw(element, rank)
	if c.sleep(ctx, time.Until(deadline)); c.life.Err() != nil {
		return gatePass{}, errClosed()
	}
	return gatePass{}, &Error{Kind: ErrBusy, message: "not sent: " + overQuota, cause: timeoutCause(ctx)}
}

func (g *gate) enqueue(w gateWaiter, rank priority, now time.Time) *list.Element {
	g.mu.Lock()
	defer g.mu.Unlock()
	element := g.queues[rank].PushBack(w)
	g.admit(now)
	return element
}

// withdraw removes a waiter, and returns its pass if it has just received one.
func (g *gate) withdraw(element *list.Element, rank priority) {
	g.mu.Lock()
	g.queues[rank].Remove(element)
	g.mu.Unlock()
	select {
	case pass := <-element.Value.(gateWaiter).passes:
		g.leave(pass, gateOutcome{})
	default:
	}
}

// leave returns the pass of a frame that was answered or given up.
func (g *gate) leave(pass gatePass, outcome gateOutcome) {
	if outcome.delay != 0 || g.isActive.Load() {
		g.record(pass, outcome, time.Now())
	}
}

func (g *gate) record(pass gatePass, outcome gateOutcome, now time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	isCurrent := pass.generation == g.generation.Load()
	if isCurrent {
		g.unanswered -= pass.counted
	}
	g.admitted, g.halfWindow = g.admitted+outcome.admitted, g.halfWindow+outcome.admitted
	if outcome.delay != 0 {
		g.opensAt = now.Add(gateOpenAfter)
		if isCurrent {
			g.pause(now.Add(min(outcome.delay, gatePauseMax)))
		}
	}
	g.admit(now)
}

// pause needs mu.
func (g *gate) pause(until time.Time) {
	g.pausedUntil, g.halfWindow, g.admitted, g.unanswered = until, 2*max(g.admitted/4, 1), 0, 0
	g.generation.Add(1)
	g.isActive.Store(true)
}

// admit hands out the passes that are due, and sets the timer for the next change. It needs mu.
func (g *gate) admit(now time.Time) {
	if now.Before(g.pausedUntil) {
		g.wakeAfter(g.pausedUntil.Sub(now))
		return
	}
	isActive := g.isActive.Load() && now.Before(g.opensAt)
	if isActive {
		g.wakeAfter(g.opensAt.Sub(now))
	} else {
		g.isActive.Store(false)
		g.admitted = 0
	}
	for rank := range g.queues {
		for queue := &g.queues[rank]; queue.Len() > 0 && (!isActive || 2*g.unanswered < g.halfWindow); {
			w, pass := queue.Remove(queue.Front()).(gateWaiter), gatePass{generation: g.generation.Load()}
			if isActive {
				pass.counted = min(w.items, max(g.halfWindow/2-g.unanswered, pacedItemsMin))
				g.unanswered += pass.counted
			}
			w.passes <- pass
		}
	}
}

// wakeAfter needs mu.
func (g *gate) wakeAfter(delay time.Duration) {
	if g.timer != nil {
		g.timer.Reset(delay)
		return
	}
	g.timer = time.AfterFunc(delay, func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.admit(time.Now())
	})
}

// with adds an item of a reply. The error is that of the item, or nil.
func (o gateOutcome) with(r reply, err *Error) gateOutcome {
	if err.isRateRefusal() {
		o.delay = max(o.delay, err.RetryAfter)
	} else if r.body != nil {
		o.admitted++
	}
	return o
}
