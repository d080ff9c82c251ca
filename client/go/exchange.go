package rondo

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"
)

// race is one attempt of a request ("Rules for clients" in docs/spec/wire.md).
//
// An entrant is a node whose connection is being opened, or to which the request was sent. A read may be sent to
// several, and the first success counts. A write is sent to one: the first whose connection is open. A change of a
// register may then be repeated at others (awaitChange).
//
// Each entrant has at most one event under way, so events never blocks a sender. Races are reused, so that an attempt
// allocates nothing.
type race struct {
	events chan reply
	timer  *time.Timer

	client *Client
	request
	aim
	// tried has a bit for each node of the route.
	tried    uint64
	entrants []entrant
	// failure is the most informative one so far.
	failure reply
	isPaid  bool
	// retried is the node of the latest hedge beside silent nodes.
	retried *peer
}

type entrant struct {
	slot   *slot
	isSent bool
	id     uint32
	sentAt time.Time
}

var races = sync.Pool{New: func() any {
	return &race{events: make(chan reply, entrantsMax), timer: time.NewTimer(timeoutMax)}
}}

// exchange makes one attempt. For HELLO it only waits until a connection is open.
func (c *Client) exchange(ctx context.Context, request request, to aim) reply {
	now := time.Now()
	if ctx.Err() != nil || !now.Before(request.deadline) {
		return reply{err: notSent(ctx)}
	}
	if c.life.Err() != nil {
		return reply{err: errClosed()}
	}
	r := races.Get().(*race)
	*r = race{events: r.events, timer: r.timer, entrants: r.entrants, client: c, request: request, aim: to}
	result := r.run(ctx, now)
	r.timer.Stop()
	r.withdrawAll()
	r.client, r.body, r.route, r.retried, r.failure = nil, nil, nil, nil, reply{}
	races.Put(r)
	if result.err != nil && c.sites != nil && !to.stay().isProbe {
		result.err = c.failureAt(ctx, to.stay(), result)
	}
	return result
}

// failureAt returns the error of a failed attempt of a client that has several sites.
func (c *Client) failureAt(ctx context.Context, s *stay, failed reply) *Error {
	switch {
	case !s.hasEnded() && !errors.Is(ctx.Err(), context.Canceled):
		c.sites.onFailure(failed.err)
	case s.hasEnded() && failed.conn == nil && failed.err.Kind != ErrClosed:
		return errMoved()
	}
	return failed.err
}

func (r *race) run(ctx context.Context, now time.Time) reply {
	half := r.deadline.Sub(now) / 2
	silence, pause := min(r.client.hedging.silence(), half), r.client.hedging.delay()
	checkAt := now.Add(silence)
	if r.reads > 0 {
		checkAt = now.Add(min(pause*time.Duration(r.reads), batchHedgeDelayMax, half))
	}
	for ; ; now = time.Now() {
		for len(r.entrants) == 0 {
			if !r.enterNext(ctx, now, silence) {
				return r.failure
			}
		}
		sent := r.firstSent()
		if sent >= 0 && r.changes > 0 {
			return r.awaitChange(ctx, silence)
		}
		wake, moved := r.deadline, r.stay().ended
		if sent >= 0 {
			wake, moved = wake.Add(answerGrace), nil
		} else if r.stay().hasEnded() {
			r.fail(reply{err: errMoved()})
			return r.failure
		}
		if !now.Before(wake) || ctx.Err() != nil {
			return r.timedOut(ctx, sent)
		}
		if len(r.route) > 1 && (r.reads > 0 || sent < 0) && checkAt.Before(r.deadline) {
			if !now.Before(checkAt) {
				if !r.hedge(ctx, now, silence) {
					return r.failure
				}
				if checkAt = now.Add(silence); r.reads > 0 {
					// With a fixed pause, the checks of a long backlog would take all the CPU of the client.
					checkAt, pause = now.Add(pause), pause+pause/2
				}
				continue
			}
			wake = checkAt
		}
		// A stale tick of the reused timer only repeats the loop.
		r.timer.Reset(wake.Sub(now))
		select {
		case event := <-r.events:
			if r.onEvent(ctx, event) {
				return event
			}
		case <-r.timer.C:
		case <-moved:
		case <-ctx.Done():
		}
	}
}

// enterNext enters a node after all earlier ones have failed. That is not a retry as long as nothing was sent.
func (r *race) enterNext(ctx context.Context, now time.Time, silence time.Duration) bool {
	index := 0
	if r.tried != 0 {
		if r.failure.conn != nil || r.failure.err.Kind == ErrNotSent || !now.Before(r.deadline) {
			return false
		}
		// After a refused login, nodes that do not answer would only delay the error.
		if index = r.untried(now, silence, true); index < 0 && !r.failure.err.isRefusedLogin() {
			index = r.untried(now, silence, false)
		}
	}
	if index >= 0 {
		r.enter(ctx, index)
	}
	return index >= 0
}

// hedge enters another node if the rules allow it. It returns false if the attempt should end with its failure.
func (r *race) hedge(ctx context.Context, now time.Time, silence time.Duration) bool {
	isHopeless := r.reads == 0 || !slices.ContainsFunc(r.entrants, func(e entrant) bool {
		return r.isAnswering(e.slot.peer, now, silence)
	})
	index := r.untried(now, silence, true)
	if index < 0 || len(r.entrants) == entrantsMax || r.stay().hasEnded() {
		// A retry at the node that has refused is likelier to succeed than the silent ones are to answer.
		return !isHopeless || r.failure.conn == nil
	}
	if !isHopeless {
		// At a quota, a hedge would be taken from the requests that wait.
		if r.isPaid || len(r.entrants) > 1 || r.client.gate.isActive.Load() || !r.client.hedging.spend() {
			return true
		}
		r.isPaid = true
	} else if r.reads > 0 {
		if !r.client.besideSilent.withdraw(now) {
			return true
		}
		r.retried = r.route[index]
	}
	if r.reads > 0 {
		r.client.reportHedge(ctx, r.route[index].address)
	}
	r.enter(ctx, index)
	return true
}

// firstSent returns the index of the first entrant that has the request, or -1.
func (r *race) firstSent() int {
	return slices.IndexFunc(r.entrants, func(e entrant) bool { return e.isSent })
}

func (r *race) untried(now time.Time, silence time.Duration, mustAnswer bool) int {
	for index, p := range r.route {
		if r.tried&(1<<index) == 0 && (!mustAnswer || r.isAnswering(p, now, silence)) {
			return index
		}
	}
	return -1
}

func (r *race) isAnswering(p *peer, now time.Time, silence time.Duration) bool {
	return p.health.standing(now, r.client.hedging.delay(), silence).class == answering
}

func (r *race) enter(ctx context.Context, index int) {
	if r.tried |= 1 << index; r.stay().hasEnded() {
		r.fail(reply{err: errMoved()})
		return
	}
	s := r.slotAt(r.route[index], r.op)
	if r.op != opHello && s.isDone() {
		r.send(ctx, s)
		return
	}
	r.entrants = append(r.entrants, entrant{slot: s})
	s.subscribe(r.events)
}

// send takes a slot whose attempt to connect has ended.
func (r *race) send(ctx context.Context, s *slot) {
	if s.err != nil && s.err.isShortage && r.op != opChanges && r.op != opHello {
		s = cmp.Or(s.peer.anyOpen(), s)
	}
	if s.err != nil {
		r.fail(reply{err: s.err})
		return
	}
	if r.reads == 0 {
		r.withdrawAll()
	}
	id, err := s.conn.send(ctx, r.request, r.events, len(r.entrants) == 0)
	if err != nil {
		r.fail(reply{err: err})
		return
	}
	r.entrants = append(r.entrants, entrant{s, true, id, time.Now()})
}

// onEvent returns true if the event is the result of the attempt.
func (r *race) onEvent(ctx context.Context, event reply) bool {
	index := slices.IndexFunc(r.entrants, func(e entrant) bool { return e.slot == event.slot })
	e := r.entrants[index]
	r.entrants = slices.Delete(r.entrants, index, index+1)
	switch {
	case r.op == opHello && (event.err == nil || event.err.isRefusedLogin()):
		// Another seed would refuse the login too, or hide that this node is misconfigured.
		return true
	case !e.isSent:
		r.send(ctx, e.slot)
		return false
	case event.err != nil || event.op == opDataReply && len(event.body) > 0 && status(event.body[0]) == statusRefused:
		r.fail(event)
		return false
	}
	if r.op == opGet {
		r.client.hedging.note(time.Since(e.sentAt))
	}
	if e.slot.peer == r.retried {
		r.client.besideSilent.earn(2)
	} else if r.reads > 0 {
		r.client.besideSilent.earn(1)
	}
	if r.isPaid && index > 0 {
		r.client.hedging.refund()
	}
	return true
}

// fail keeps the more informative failure: a node's reply, a request without one, a rejection, no connection.
func (r *race) fail(failure reply) {
	weight := func(f reply) int {
		switch {
		case f.body != nil:
			return 3
		case f.conn != nil:
			return 2
		case f.err != nil && f.err.Kind == ErrRejected:
			return 1
		}
		return 0
	}
	if weight(r.failure) <= weight(failure) {
		r.failure = failure
	}
}

func (r *race) timedOut(ctx context.Context, sent int) reply {
	err := &Error{Kind: ErrUnreachable, message: "cannot connect", cause: timeoutCause(ctx)}
	if sent < 0 {
		err.Address = r.entrants[0].slot.peer.address
		r.fail(reply{err: err})
		return r.failure
	}
	conn := r.entrants[sent].slot.conn
	if len(r.entrants) == 1 && conn.withdraw(r.entrants[sent].id) {
		r.entrants = slices.Delete(r.entrants, 0, 1)
		r.fail(reply{err: notSent(ctx)})
		return r.failure
	}
	r.fail(reply{conn: conn, err: conn.failure(ErrNoAnswer, "no reply", err.cause).withOutcomeUnknown(r.op.isWrite())})
	return r.failure
}

func (r *race) withdrawAll() {
	for _, e := range r.entrants {
		if e.isSent {
			e.slot.conn.abandon(e.id)
		} else {
			e.slot.unsubscribe(r.events)
		}
	}
	r.entrants = slices.Delete(r.entrants, 0, len(r.entrants))
	for len(r.events) > 0 {
		<-r.events
	}
}
