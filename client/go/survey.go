package rondo

import (
	"context"
	"time"
)

// survey finds out whether the cluster is back at an earlier epoch, as after a restore. One node with an earlier epoch
// may merely lag, so it asks all members. If most answer, it adopts the latest of their topologies and returns true.
func (c *Client) survey(ctx context.Context) bool {
	known, deadline := c.topology.Load(), time.Now().Add(connectTimeout)
	answers := make(chan *topology, len(known.peers))
	for _, p := range known.peers {
		go func() { answers <- c.topologyAt(ctx, p, deadline) }()
	}
	var latest *topology
	count := 0
	for range known.peers {
		if t := <-answers; t != nil {
			if count++; latest == nil || t.supersedes(latest) {
				latest = t
			}
		}
	}
	if latest == nil || count <= len(latest.members)/2 {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if latest.epoch != known.epoch && c.stay == known.stay && c.topology.Load().epoch == known.epoch {
		c.adopt(latest)
	}
	return true
}

// topologyAt returns nil unless a node of the client's cluster answers at p, which may be nil.
func (c *Client) topologyAt(ctx context.Context, p *peer, deadline time.Time) *topology {
	if p == nil {
		return nil
	}
	r := c.exchange(ctx, request{op: opTopology, deadline: deadline}, aim{route: []*peer{p}})
	if r.err != nil {
		return nil
	}
	d := decoder{rest: r.body}
	if t := d.topology(); d.complete() {
		return t
	}
	return nil
}
