package rondo

import (
	"context"
	"sync/atomic"
	"time"
)

// stay is a client's use of one cluster, from the start or a move to another site until the next move.
//
// Each topology and each peer belongs to one stay. Epochs, positions and the states of nodes of different clusters
// cannot be compared, so code that holds one of them checks its stay. Invariants:
//
//  1. An attempt takes its nodes and the since of its change from the same topology.
//  2. The topology of the next stay is stored before ended is closed. So a caller that wakes finds the new site.
//  3. No request is begun, and no topology adopted, at a stay that has ended.
type stay struct {
	// clusterID is set before the first topology is stored.
	clusterID uint64
	seeds     []*peer
	// sinceOffset makes an epoch of this cluster valid at all sites. It is 0 unless the client has several.
	sinceOffset atomic.Uint64
	// feeds is set if this site has taken over by a switch.
	feeds *feedHandover
	// ended is nil for a client of one site.
	ended chan struct{}
	// isProbe marks the stay of a probe, whose connections accept any cluster, and close after the handshake.
	isProbe bool
}

// validAtAllSites is the bit that an offset sets in the since of a change.
const validAtAllSites = 1 << 63

func (c *Client) newStay(addresses []string) *stay {
	s := new(stay)
	for _, address := range addresses {
		s.seeds = append(s.seeds, &peer{client: c, stay: s, address: address, isSeed: true})
	}
	return s
}

// begin makes s the current stay. It needs mu.
func (c *Client) begin(s *stay) {
	for _, p := range c.peers {
		p.isRetired.Store(true)
	}
	c.stay, c.peers = s, map[string]*peer{}
	for _, seed := range s.seeds {
		c.peers[seed.address] = seed
	}
}

// moveTo ends the current stay, if there is one, and begins one at the site that has these addresses.
func (c *Client) moveTo(addresses []string, report *siteReport) {
	next := c.newStay(addresses)
	next.clusterID, next.ended = report.clusterID, make(chan struct{})
	next.sinceOffset.Store(report.sinceOffset)
	next.feeds = report.feeds
	c.mu.Lock()
	defer c.mu.Unlock()
	// A report may lead to several moves, and adopt writes to the topology.
	former, t := c.stay, *report.topology
	c.begin(next)
	c.limits.Store(&report.limits)
	if c.adopt(&t); former != nil {
		close(former.ended)
	}
}

func (s *stay) hasEnded() bool {
	select {
	case <-s.ended:
		return true
	default:
		return false
	}
}

// sleepUntilMove is like sleep, but also returns true when the stay has ended.
func (c *Client) sleepUntilMove(ctx context.Context, s *stay, duration time.Duration) bool {
	return c.sleepUnless(ctx, s.ended, duration)
}
