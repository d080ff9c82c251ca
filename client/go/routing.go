package rondo

import (
	"cmp"
	"math"
	"slices"
	"time"
)

// aim says where an attempt may go: the nodes, best first, and the shard of each.
type aim struct {
	route []*peer
	// vnode is numbered as before all splits, so that it selects the shard.
	vnode int
	// isExact makes vnode the number of the shard.
	isExact bool
	// isForLease selects the connections for the renewals and releases of locks.
	isForLease bool
}

// preference is what orders the nodes of an attempt, besides their health.
type preference struct {
	// equals is the number of first nodes that serve the request equally well.
	equals int
	// prefersRack lets the one of them that is in the client's rack come first.
	prefersRack bool
	// failedAt is the node of the previous attempt. This one begins with the next.
	failedAt *peer
	// skipped is the number of answering nodes to pass over.
	skipped int
}

func (c *Client) aimAt(t *topology, token uint64, prefer preference) aim {
	vnode, nearAmong := t.vnode(token), 0
	if prefer.prefersRack {
		nearAmong = prefer.equals
	}
	return aim{route: c.order(t.route(vnode, nearAmong), prefer), vnode: vnode >> t.split}
}

// order puts the nodes that answer first. It does not modify route.
func (c *Client) order(route []*peer, prefer preference) []*peer {
	now, delay, silence := time.Now(), c.hedging.delay(), c.hedging.silence()
	// A retry may need a slow node, because the others fail.
	if prefer.failedAt == nil {
		route, prefer.equals = c.slowNodes.putLast(route, prefer.equals, now)
	}
	if prefer.failedAt == nil && prefer.skipped == 0 && route[0].health.standing(now, delay, silence) == (standing{}) {
		return route
	}
	first := slices.Index(route, prefer.failedAt) + 1
	if first > 0 {
		prefer = preference{}
	}
	type ranked struct {
		*peer
		standing
	}
	all, up := make([]ranked, len(route)), 0
	for i := range all {
		p := route[(first+i)%len(route)]
		all[i] = ranked{p, p.health.standing(now, delay, silence)}
		switch all[i].class {
		case answering:
			if up++; i >= prefer.equals {
				all[i].overdueBy = math.MaxInt64
			}
		case down:
			p.probe(now)
		}
	}
	slices.SortStableFunc(all, func(a, b ranked) int {
		return cmp.Or(cmp.Compare(a.class, b.class), cmp.Compare(a.overdueBy, b.overdueBy))
	})
	ordered := make([]*peer, len(all))
	for i := range all {
		if ordered[i] = all[i].peer; i < up {
			ordered[i] = all[(i+prefer.skipped)%up].peer
		}
	}
	return ordered
}

func (a aim) stay() *stay { return a.route[0].stay }

func (a aim) slotAt(p *peer, op opcode) *slot {
	switch {
	case op == opChanges:
		return p.pollSlot(uint16(a.vnode))
	case a.isForLease:
		return p.leaseSlot(p.shardOf(a.vnode))
	case a.isExact:
		return p.slot(uint16(a.vnode), 0)
	}
	return p.slot(p.shardOf(a.vnode), 0)
}
