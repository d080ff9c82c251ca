package rondo

import (
	"context"
	"errors"
	"slices"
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
	// ordinary and leases list the slots of these two lanes. Any of them can take a request for another shard.
	ordinary, leases []*slot
	// rejection is returned until rejectedUntil, without a new attempt to connect.
	rejection     *Error
	rejectedUntil time.Time
}

// slotKey names a connection. Lane 0 carries requests, the next ones carry long polls, and leaseLane is the last.
type slotKey struct{ shard, lane uint16 }

const leaseLane = pollConnectionsMax + 1

// slot is one attempt to connect. It does not depend on a caller's context, so all callers can share it.
type slot struct {
	peer    *peer
	purpose purpose
	done    atomic.Bool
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
	if ordinary == nil || !ordinary.isOpen() {
		ordinary = standIn(p.ordinary, shard)
	}
	p.mu.Unlock()
	if ordinary != nil && ordinary.isOpen() && ordinary.conn.hasCapacity() {
		return ordinary
	}
	return own
}

// slot returns the open connection or the attempt in progress, or else begins an attempt. Beyond the bound of
// connections it returns that of another shard, which forwards the request.
func (p *peer) slot(shard, lane uint16) *slot {
	p.mu.Lock()
	defer p.mu.Unlock()
	key := slotKey{shard, lane}
	if s := p.slots[key]; s != nil && !s.hasEnded() {
		return s
	}
	if p.rejection != nil && time.Now().Before(p.rejectedUntil) {
		return p.failedSlot(p.rejection)
	}
	listed := p.listOf(lane)
	use, isAdmitted := p.admit(listed)
	switch {
	case isAdmitted:
	case listed != nil && len(*listed) > 0:
		return standIn(*listed, shard)
	case listed != nil && len(p.ordinary) > 0:
		return standIn(p.ordinary, shard)
	default:
		return p.failedSlot(p.client.sockets.refusal(p.address))
	}
	s := &slot{peer: p, purpose: use, subscribers: map[chan<- reply]struct{}{}}
	if !p.client.spawn(func() { p.connect(s, shard) }) {
		p.release()
		return p.failedSlot(errClosed())
	}
	if p.slots == nil {
		p.slots = map[slotKey]*slot{}
	}
	if p.slots[key] = s; listed != nil {
		*listed = append(*listed, s)
	}
	return s
}

// listOf returns the slots of a lane, or nil for those of long polls.
func (p *peer) listOf(lane uint16) *[]*slot {
	switch lane {
	case 0:
		return &p.ordinary
	case leaseLane:
		return &p.leases
	}
	return nil
}

// admit decides on a new connection for the lane that has these slots, or for long polls if that is nil. It needs mu.
func (p *peer) admit(listed *[]*slot) (purpose, bool) {
	sockets := &p.client.sockets
	if p.stay.isProbe {
		return forNode, true
	}
	if listed == nil {
		return forPolls, sockets.admit(forPolls)
	}
	p.ordinary, p.leases = slices.DeleteFunc(p.ordinary, (*slot).hasEnded), slices.DeleteFunc(p.leases, (*slot).hasEnded)
	t := p.client.topology.Load()
	if len(*listed) == 0 || t == nil {
		return forNode, sockets.admit(forNode)
	}
	isBelowShare := int64(len(p.ordinary)+len(p.leases)) < sockets.share(int64(p.shards.Load()), t.shards)
	return forShortcut, isBelowShare && p.handshakes() < handshakesPerNodeMax && sockets.admit(forShortcut)
}

// handshakes counts the attempts in progress, without those for long polls. It needs mu.
func (p *peer) handshakes() (count int) {
	for _, s := range slices.Concat(p.ordinary, p.leases) {
		if !s.isDone() {
			count++
		}
	}
	return count
}

// release undoes admit. A probe does not count, because it ends with its handshake.
func (p *peer) release() {
	if !p.stay.isProbe {
		p.client.sockets.release()
	}
}

// standIn spreads the shards without a connection evenly over the slots of a lane. An open one comes first. It returns
// nil if there is none.
func standIn(listed []*slot, shard uint16) *slot {
	if len(listed) == 0 {
		return nil
	}
	for i := range listed {
		if s := listed[(int(shard)+i)%len(listed)]; s.isOpen() {
			return s
		}
	}
	return listed[int(shard)%len(listed)]
}

// anyOpen returns a slot with an open connection for ordinary requests, or nil.
func (p *peer) anyOpen() *slot {
	p.mu.Lock()
	defer p.mu.Unlock()
	if s := standIn(p.ordinary, 0); s != nil && s.isOpen() {
		return s
	}
	return nil
}

func (p *peer) failedSlot(err *Error) *slot {
	s := &slot{peer: p, err: err}
	s.done.Store(true)
	return s
}

// connect opens the connection of a slot, and serves it until it ends.
func (p *peer) connect(s *slot, shard uint16) {
	defer p.release()
	p.health.onRequest(opHello, time.Now())
	s.conn, s.err = dial(s, shard)
	isNews := true
	if s.err == nil {
		p.health.onAnswer(opHello, time.Now())
	} else if s.err.isShortage {
		p.health.onWithdrawn(opHello)
		p.client.sockets.onShortage()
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
	if p.client.life.Err() == nil && !p.isRetired.Load() && !err.isShortage && !errors.Is(err, errIdle) {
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

func (s *slot) hasEnded() bool { return s.isDone() && !s.isOpen() }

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
