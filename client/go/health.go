package rondo

import (
	"sync"
	"time"
)

// health says whether the node at an address answers, and how late. Connections report to it, not callers, so a
// timeout or cancellation does not change what is learnt.
//
// An answer counts for the oldest request of its kind. So one slow request among many quick ones does not make the node
// overdue.
type health struct {
	mu           sync.Mutex
	gets, others timeQueue
	answeredAt   time.Time
	// probeAt is zero unless the node is down.
	probeAt time.Time
}

// standing orders nodes from best to worst. The zero value is a node without overdue requests.
type standing struct {
	class     int
	overdueBy time.Duration
}

const (
	answering = iota
	silent
	down
)

func (h *health) standing(now time.Time, hedgeDelay, silence time.Duration) standing {
	h.mu.Lock()
	defer h.mu.Unlock()
	overdueBy := max(h.gets.age(now)-hedgeDelay, h.others.age(now)-writeOverdueAfter, 0)
	switch {
	case !h.probeAt.IsZero():
		return standing{class: down}
	case overdueBy >= silence && now.Sub(h.answeredAt) >= silence:
		return standing{silent, overdueBy}
	}
	return standing{answering, overdueBy}
}

func (h *health) onRequest(op opcode, now time.Time) {
	if q := h.queue(op); q != nil {
		h.mu.Lock()
		defer h.mu.Unlock()
		if q.head > len(q.times)/2 {
			q.times, q.head = append(q.times[:0], q.times[q.head:]...), 0
		}
		q.times = append(q.times, now)
	}
}

func (h *health) onAnswer(op opcode, now time.Time) {
	if q := h.queue(op); q != nil {
		h.mu.Lock()
		defer h.mu.Unlock()
		q.head, h.answeredAt, h.probeAt = q.head+1, now, time.Time{}
	}
}

// onLoss marks the node as down, because a request will get no answer. It returns true if the node was up.
func (h *health) onLoss(op opcode, probeAt time.Time) (wasUp bool) {
	if q := h.queue(op); q != nil {
		h.mu.Lock()
		defer h.mu.Unlock()
		q.head, wasUp, h.probeAt = q.head+1, h.probeAt.IsZero(), probeAt
	}
	return wasUp
}

// onWithdrawn forgets a request that has never left this process.
func (h *health) onWithdrawn(op opcode) {
	if q := h.queue(op); q != nil {
		h.mu.Lock()
		defer h.mu.Unlock()
		q.head++
	}
}

// takeProbe returns true once per reconnectInterval while the node is down.
func (h *health) takeProbe(now time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.probeAt.IsZero() || now.Before(h.probeAt) {
		return false
	}
	h.probeAt = now.Add(reconnectInterval)
	return true
}

func (h *health) queue(op opcode) *timeQueue {
	switch op {
	case opChanges:
		return nil
	case opGet, opWatchGet, opPing:
		return &h.gets
	}
	return &h.others
}

// timeQueue holds when the unanswered requests were sent, at most unansweredMax for each connection.
type timeQueue struct {
	times []time.Time
	head  int
}

func (q *timeQueue) age(now time.Time) time.Duration {
	if q.head == len(q.times) {
		return 0
	}
	return now.Sub(q.times[q.head])
}
