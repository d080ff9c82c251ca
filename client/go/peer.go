package rondo

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// peer holds the connections to one address.
type peer struct {
	client *Client
	stay   *stay
	// address is resolved again for each connection.
	address string
	isSeed  bool
	shards  atomic.Uint32 // 0: not known yet
	// isRetired is set when the address leaves the topology, or the stay ends. Its connections close once idle.
	isRetired atomic.Bool
	health    health
	// limits is guarded by the mutex of the client, and zero before the first connection.
	limits nodeLimits

	mu    sync.Mutex
	slots map[slotKey]*slot
	// rejection is returned until rejectedUntil, without a new attempt to connect.
	rejection     *Error
	rejectedUntil time.Time
}

// slotKey names a connection. Lane 0 carries requests, the next ones carry long polls, and leaseLane is the last.
type slotKey struct{ shard, lane uint16 }

const leaseLane = pollConnectionsMax + 1

// slot is one attempt to connect. It does not depend on a caller's context, so all callers can share it.
type slot struct {
	peer *peer
	done atomic.Bool
	// Exactly one of these is set before done.
	conn *conn
	err  *Error
	// subscribers is guarded by the mutex of the peer.
	subscribers map[chan<- reply]struct{}
}

func (p *peer) shardOf(vnode int) uint16 { return uint16(vnode % int(max(p.shards.Load(), 1))) }

// pollSlot returns a slot of the shard that has capacity for another long poll.
func (p *peer) pollSlot(shard uint16) *slot {
	for lane := uint16(1); ; lane++ {
		s := p.slot(shard, lane)
		if !s.isDone() || s.conn == nil || s.conn.load() < s.conn.limits.polls() || lane == pollConnectionsMax {
			return s
		}
	}
}

// leaseSlot returns a slot that the program's other requests cannot fill. While its connection is not open, the
// ordinary one serves if it has capacity, because the node may refuse new connections.
func (p *peer) leaseSlot(shard uint16) *slot {
	own := p.slot(shard, leaseLane)
	if own.isOpen() {
		return own
	}
	p.mu.Lock()
	ordinary := p.slots[slotKey{shard, 0}]
	p.mu.Unlock()
	if ordinary != nil && ordinary.isOpen() && ordinary.conn.hasCapacity() {
		return ordinary
	}
	return own
}

// slot returns the open connection or the attempt in progress, or else begins an attempt.
func (p *peer) slot(shard, lane uint16) *slot {
	p.mu.Lock()
	defer p.mu.Unlock()
	key := slotKey{shard, lane}
	if s := p.slots[key]; s != nil && (!s.isDone() || s.isOpen()) {
		return s
	}
	s := &slot{peer: p, subscribers: map[chan<- reply]struct{}{}}
	switch {
	case p.rejection != nil && time.Now().Before(p.rejectedUntil):
		s.err = p.rejection
	case !p.client.spawn(func() { p.connect(s, shard) }):
		s.err = errClosed()
	default:
		if p.slots == nil {
			p.slots = map[slotKey]*slot{}
		}
		p.slots[key] = s
		return s
	}
	s.done.Store(true)
	return s
}

// connect opens the connection of a slot, and serves it until it ends.
func (p *peer) connect(s *slot, shard uint16) {
	p.health.onRequest(opHello, time.Now())
	s.conn, s.err = dial(s, shard)
	isNews := true
	if s.err == nil {
		p.health.onAnswer(opHello, time.Now())
	} else {
		isNews = p.health.onLoss(opHello, time.Now().Add(reconnectInterval))
	}
	p.mu.Lock()
	isNews = isNews || s.err.isStranger && p.rejection == nil
	if p.rejection = nil; s.err != nil && s.err.Kind == ErrRejected {
		p.rejection, p.rejectedUntil = s.err, time.Now().Add(reconnectInterval)
	}
	s.done.Store(true)
	for subscriber := range s.subscribers {
		subscriber <- reply{slot: s, err: s.err}
	}
	s.subscribers = nil
	p.mu.Unlock()
	if p.stay.isProbe {
		return
	}
	err := s.err
	if err == nil {
		err = s.conn.serve()
	}
	if p.client.life.Err() == nil && !p.isRetired.Load() {
		if isNews {
			p.client.log.Warn("rondo: connection failed", "address", p.address, "shard", shard, "error", err)
		}
		// The node may have left, or may come back at another address.
		p.client.refreshSoon(nil)
	}
}

// probe checks in the background whether a node that is down has returned, if that is due.
func (p *peer) probe(now time.Time) {
	if !p.health.takeProbe(now) {
		return
	}
	if s := p.slot(0, 0); s.isDone() && s.conn != nil {
		// The reply counts for the node's health, and a failure changes nothing.
		_, _ = s.conn.send(context.Background(), request{op: opPing, deadline: now.Add(connectTimeout)}, nil, false)
	}
}

func (s *slot) isDone() bool { return s.done.Load() }

func (s *slot) isOpen() bool { return s.isDone() && s.conn != nil && s.conn.isOpen() }

// subscribe sends one event when the attempt has ended. The channel must have capacity for it.
func (s *slot) subscribe(events chan<- reply) {
	s.peer.mu.Lock()
	defer s.peer.mu.Unlock()
	if s.isDone() {
		events <- reply{slot: s, err: s.err}
	} else {
		s.subscribers[events] = struct{}{}
	}
}

func (s *slot) unsubscribe(events chan<- reply) {
	s.peer.mu.Lock()
	defer s.peer.mu.Unlock()
	delete(s.subscribers, events)
}
