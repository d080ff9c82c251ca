package rondo

import (
	"context"
	"slices"
	"time"
)

// changeRace waits for a change that was sent, or a batch of them, and repeats it at other nodes while its own is
// silent. Each copy has the same changer, so the register applies it once. Invariants:
//
//  1. A node is awaited until it answers or another one reports an outcome. Its reply may be the only one that can
//     succeed: the other nodes may be unreachable, or unable to tell whether the change is new.
//  2. No refusal is reported while another copy may take effect. The caller would report that nothing has changed, or
//     send the change with a new version, and the register could then apply it twice.
//  3. Each copy counts as an attempt, unless it gets a rate refusal or waits for the primary.
type changeRace struct {
	*race
	silence time.Duration
	// latest is the node of the latest copy.
	latest  *peer
	repeats int
	checkAt time.Time
	// generation is that of the gate when the latest copy was sent.
	generation uint64
	// isGranted means that retryAfter has allowed the next copy.
	isGranted bool
	// doubt is the error of a copy that has failed, but may take effect.
	doubt *Error
}

// awaitChange returns the first reply with an outcome, or else the last failure.
func (r *race) awaitChange(ctx context.Context, silence time.Duration) reply {
	c := changeRace{race: r, silence: silence, latest: r.entrants[0].slot.peer}
	c.awaitCopy(r.entrants[0].sentAt)
	result := c.await(ctx)
	result.repeats, result.doubt = c.repeats, c.doubt
	if sent := r.firstSent(); sent >= 0 {
		result.doubt = r.entrants[sent].unanswered()
	}
	return result
}

func (c *changeRace) await(ctx context.Context) reply {
	for {
		now, sent, wake := time.Now(), c.firstSent(), c.deadline
		if sent >= 0 {
			wake = wake.Add(answerGrace)
		}
		if !now.Before(wake) || ctx.Err() != nil {
			return c.timedOut(ctx, sent)
		}
		if !now.Before(c.checkAt) && now.Before(c.deadline) {
			c.repeat(ctx, now)
		}
		if now.Before(c.checkAt) && c.checkAt.Before(c.deadline) {
			wake = c.checkAt
		}
		c.timer.Reset(wake.Sub(now))
		select {
		case event := <-c.events:
			if event, isLast := c.onCopyEvent(ctx, event); isLast {
				return event
			}
		case <-c.timer.C:
		case <-ctx.Done():
		}
	}
}

// repeat enters the next node that answers, if all entrants are silent or down.
func (c *changeRace) repeat(ctx context.Context, now time.Time) {
	c.checkAt = now.Add(c.silence)
	if !c.isGranted && c.attempt+c.repeats >= c.client.attempts || c.stay().hasEnded() {
		c.checkAt = c.deadline
		return
	}
	after := slices.Index(c.route, c.latest) + 1
	route := slices.Concat(c.route[after:], c.route[:after])
	next := slices.IndexFunc(route, func(p *peer) bool { return c.isAnswering(p, now, c.silence) })
	if next < 0 || len(c.entrants) == entrantsMax || slices.ContainsFunc(c.entrants, func(e entrant) bool {
		return e.slot.peer == route[next] || c.isAnswering(e.slot.peer, now, c.silence)
	}) {
		return
	}
	if !c.isGranted {
		if !c.isForLease && !c.client.budget.withdraw(now) {
			return
		}
		c.client.reportRetry(ctx, c.entrants[0].unanswered())
	}
	c.latest, c.repeats, c.isGranted = route[next], c.repeats+1, false
	c.awaitCopy(now)
	s := c.slotAt(c.latest, c.op)
	c.entrants = append(c.entrants, entrant{slot: s})
	s.subscribe(c.events)
}

func (c *changeRace) awaitCopy(sentAt time.Time) {
	c.generation = c.client.gate.generation.Load()
	c.checkAt = sentAt.Add(min(changeRepeatAfter, c.deadline.Sub(sentAt)/2))
}

// onCopyEvent returns true if the race has ended with the reply.
func (c *changeRace) onCopyEvent(ctx context.Context, event reply) (reply, bool) {
	index := slices.IndexFunc(c.entrants, func(e entrant) bool { return e.slot == event.slot })
	e := &c.entrants[index]
	if !e.isSent && event.err == nil {
		if e.id, event.err = e.slot.conn.send(ctx, c.request, c.events, false); event.err == nil {
			e.isSent = true
			return event, false
		}
	}
	if c.entrants = slices.Delete(c.entrants, index, index+1); len(c.entrants) == 0 {
		return event, true
	}
	var failure *Error
	for _, a := range c.answersIn(event) {
		if a.err == nil {
			return event, true
		}
		if a.err.outcomeUnknown {
			c.doubt = a.err
		}
		if failure == nil || failure.retry() == never {
			failure = a.err
		}
	}
	if failure.isRateRefusal() {
		c.client.gate.leave(gatePass{generation: c.generation}, gateOutcome{delay: failure.RetryAfter})
	}
	if event.slot.peer == c.latest {
		terms := retryTerms{deadline: c.deadline, attempt: c.attempt + c.repeats, isRepeatable: true}
		terms.isPaid = c.isForLease
		delay, again := c.client.retryAfter(ctx, failure, &terms)
		if c.checkAt, c.isGranted = time.Now().Add(delay), again; !again {
			c.checkAt = c.deadline
		} else if failure.isRateRefusal() || failure.awaitsPrimary {
			c.repeats--
		}
	}
	return event, false
}

func (c *changeRace) answersIn(event reply) []answer {
	if c.op == opChange {
		return []answer{event.answer(opChange)}
	}
	return event.answers(opChange, c.changes)
}

func (e entrant) unanswered() *Error {
	return &Error{Kind: ErrNoAnswer, Address: e.slot.peer.address, message: "no reply", outcomeUnknown: true}
}

// doubted keeps a refusal from hiding that another copy of the change may take effect.
func (r reply) doubted(a answer) answer {
	if r.doubt != nil && a.err != nil && !a.err.outcomeUnknown {
		return answer{err: r.doubt}
	}
	return a
}
