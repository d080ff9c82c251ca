package rondo

import (
	"maps"
	"math/bits"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// slowNodes finds the nodes that answer, but much more slowly than the others or with refusals as busy. The zero value
// is ready.
//
// Two coordinators compete for a register, so its requests must not change their node often:
//
//  1. A node is avoided for at least a second, and twice as long each time that it is still slow.
//  2. The slow requests must be for many keys. A contended register would be slow at the next node too.
//  3. The comparison is with the median of the other nodes. So nothing moves when most nodes are slow.
type slowNodes struct {
	// These flags spare a client without slow requests the lock. They change only under mu.
	isRecording, mayAvoid atomic.Bool

	mu    sync.Mutex
	nodes map[*peer]*nodeSpeed
	// slowAt is when a request was last slow.
	slowAt time.Time
}

type nodeSpeed struct {
	window latencyWindow
	// latency is the average of the last complete window, or 0.
	latency      time.Duration
	isAvoided    bool
	avoidedFor   time.Duration
	avoidedUntil time.Time
}

type latencyWindow struct {
	beganAt  time.Time
	requests int
	total    time.Duration
	// slowKeys has one bit for each of 64 classes of keys.
	slowKeys uint64
}

// record takes the latency of an attempt for one key that began at p.
func (s *slowNodes) record(p *peer, token uint64, latency time.Duration, now time.Time) {
	isSlow := latency >= slowLatencyMin
	if !isSlow && !s.isRecording.Load() {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if isSlow {
		s.slowAt = now
	}
	if s.isRecording.Store(now.Sub(s.slowAt) < slowMemory); !s.isRecording.Load() {
		clear(s.nodes)
		s.mayAvoid.Store(false)
		return
	}
	node := s.speedOf(p, now)
	if node.avoids(now) {
		return
	}
	w := &node.window
	w.requests++
	if w.total += latency; isSlow {
		w.slowKeys |= 1 << (token % 64)
	}
	if w.requests >= slowWindowRequests && now.Sub(w.beganAt) >= slowWindow {
		s.endWindow(node, now)
	}
}

// putLast moves the avoided nodes to the end, and returns how many of the first equals are not among them. It does not
// modify route.
func (s *slowNodes) putLast(route []*peer, equals int, now time.Time) ([]*peer, int) {
	if !s.mayAvoid.Load() {
		return route, equals
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	used, left := make([]*peer, 0, len(route)), 0
	var avoided []*peer
	for i, p := range route {
		if node := s.nodes[p]; node != nil && node.avoids(now) {
			avoided = append(avoided, p)
		} else if used = append(used, p); i < equals {
			left++
		}
	}
	return append(used, avoided...), left
}

func (s *slowNodes) speedOf(p *peer, now time.Time) *nodeSpeed {
	if s.nodes == nil {
		s.nodes = map[*peer]*nodeSpeed{}
	}
	if s.nodes[p] == nil {
		s.nodes[p] = &nodeSpeed{window: latencyWindow{beganAt: now}}
	}
	return s.nodes[p]
}

// endWindow begins to avoid a node if it is much slower than the others, and ends that for nodes that are not.
func (s *slowNodes) endWindow(ended *nodeSpeed, now time.Time) {
	w := ended.window
	ended.window, ended.latency = latencyWindow{beganAt: now}, max(w.total/time.Duration(w.requests), 1)
	maps.DeleteFunc(s.nodes, func(_ *peer, node *nodeSpeed) bool { return now.Sub(node.window.beganAt) >= slowMemory })
	var latencies []time.Duration
	for _, node := range s.nodes {
		if node.latency != 0 {
			latencies = append(latencies, node.latency)
		}
	}
	slices.Sort(latencies)
	// For a node above it, this is the median of the others, or the higher of two.
	median := latencies[(len(latencies)-1)/2]
	isSlow := ended.latency >= max(slowLatencyMin, slowFactor*median) && bits.OnesCount64(w.slowKeys) >= slowKeysMin
	if isSlow && !now.Before(ended.avoidedUntil) {
		ended.avoid(now)
	}
	mayAvoid := false
	for _, node := range s.nodes {
		node.isAvoided = node.avoids(now) && node.latency >= slowFactor*median/2
		mayAvoid = mayAvoid || node.isAvoided
	}
	s.mayAvoid.Store(mayAvoid)
}

func (n *nodeSpeed) avoid(now time.Time) {
	if isStillSlow := now.Before(n.avoidedUntil.Add(n.avoidedFor)); isStillSlow {
		n.avoidedFor = min(2*n.avoidedFor, slowAvoidedMax)
	} else {
		n.avoidedFor = slowAvoidedFirst
	}
	n.isAvoided, n.avoidedUntil = true, now.Add(n.avoidedFor)
	n.window = latencyWindow{beganAt: n.avoidedUntil}
}

func (n *nodeSpeed) avoids(now time.Time) bool { return n.isAvoided && now.Before(n.avoidedUntil) }
