package rondo

import (
	"slices"
	"sync/atomic"
)

// topology is the client's copy of the ring (sections 4 and 8 of docs/spec/wire.md). It is immutable once adopted.
type topology struct {
	epoch uint64
	bits  byte
	// split is the number of bits that splits have added. They do not select the shard.
	split     byte
	members   []member
	keyspaces []keyspaceInfo
	owners    []uint16

	// peers has an entry for each member, nil if its address is unknown.
	peers []*peer
	stay  *stay
	// shards is the sum over all members.
	shards int64
	// rack is that of the client, or empty.
	rack string
	// routes caches the result of routesOf for each vnode.
	routes []atomic.Pointer[routes]
}

// routes holds the nodes to try for a vnode.
type routes struct {
	// plain is the preference list, then other members, then the seeds.
	plain []*peer
	// near is the same with the first node of the client's rack in front, or nil. That node has the index nearIndex in
	// the preference list.
	near      []*peer
	nearIndex int
}

type member struct {
	id                  uint32
	shards              uint16 // 0: not known yet
	name, rack, address string
}

type policy byte

const (
	lastWriteWins policy = 1
	registers     policy = 3
)

type keyspaceInfo struct {
	name     string
	replicas int
	policy   policy
	ttlMax   uint64
}

func (d *decoder) topology() *topology {
	t := &topology{epoch: d.u64(), bits: byte(d.u16())}
	members, keyspaces := d.u16(), d.u16()
	t.split = d.u8()
	d.take(17)
	d.require(t.split < t.bits && t.bits <= 16 && members <= 4096 && keyspaces <= 1024)
	for i := uint16(0); i < members && !d.invalid; i++ {
		id, shards, _ := d.u32(), d.u16(), d.u16()
		t.members = append(t.members, member{id, shards, d.text(), d.text(), d.text()})
	}
	for i := uint16(0); i < keyspaces && !d.invalid; i++ {
		replicas, _, policy, name, _, ttlMax := d.u8(), d.take(3), policy(d.u8()), d.text(), d.u64(), d.u64()
		t.keyspaces = append(t.keyspaces, keyspaceInfo{name, int(replicas), policy, ttlMax})
	}
	for !d.invalid && len(t.owners) < 1<<t.bits {
		owner := d.u16()
		d.require(owner < members)
		t.owners = append(t.owners, owner)
	}
	return t
}

// supersedes reports whether t is newer than old, or differs within one epoch and knows at least as many addresses.
func (t *topology) supersedes(old *topology) bool {
	if t.epoch != old.epoch {
		return t.epoch > old.epoch
	}
	isSame := slices.Equal(t.members, old.members) && slices.Equal(t.keyspaces, old.keyspaces)
	return !isSame && t.known() >= old.known()
}

func (t *topology) known() (count int) {
	for _, m := range t.members {
		if m.address != "" && m.shards != 0 {
			count++
		}
	}
	return count
}

// sameRing reports whether both topologies store each key at the same shards.
func (t *topology) sameRing(other *topology) bool {
	return slices.Equal(t.owners, other.owners) && slices.EqualFunc(t.members, other.members, func(a, b member) bool {
		return a.id == b.id && a.rack == b.rack && a.shards == b.shards
	})
}

func (t *topology) keyspace(name string) (keyspaceInfo, bool) {
	for _, keyspace := range t.keyspaces {
		if keyspace.name == name {
			return keyspace, true
		}
	}
	return keyspaceInfo{}, false
}

// vnode takes the upper half of a token.
func (t *topology) vnode(token uint64) int { return int(token >> (64 - t.bits)) }

// preferenceList returns indices of members. The first N store the keys of the vnode.
func (t *topology) preferenceList(vnode int) []int {
	var first, skipped []int
	seen, racks := make([]bool, len(t.members)), map[string]bool{}
	for step := 0; step < len(t.owners) && len(first)+len(skipped) < len(t.members); step++ {
		owner := int(t.owners[(vnode+step)%len(t.owners)])
		switch rack := t.members[owner].rack; {
		case seen[owner]:
		case racks[rack]:
			skipped = append(skipped, owner)
		default:
			first, racks[rack] = append(first, owner), true
		}
		seen[owner] = true
	}
	list := append(first, skipped...)
	return list[:min(len(list), replicasMax)]
}

// route returns the nodes to try for a vnode. A node of the client's rack comes first, if one is among the first
// nearAmong of the preference list.
func (t *topology) route(vnode, nearAmong int) []*peer {
	r := t.routes[vnode].Load()
	if r == nil {
		r = t.routesOf(vnode)
		t.routes[vnode].Store(r)
	}
	if r.near != nil && r.nearIndex < nearAmong {
		return r.near
	}
	return r.plain
}

func (t *topology) routesOf(vnode int) *routes {
	var route []*peer
	add := func(p *peer) {
		if p != nil && len(route) < routeMax && !slices.Contains(route, p) {
			route = append(route, p)
		}
	}
	list := t.preferenceList(vnode)
	for _, index := range list {
		add(t.peers[index])
	}
	for i := 0; i < len(t.peers) && len(route) < replicasMax; i++ {
		add(t.peers[i])
	}
	for _, seed := range t.stay.seeds {
		add(seed)
	}
	r := &routes{plain: route}
	r.nearIndex = slices.IndexFunc(list, func(index int) bool { return t.members[index].rack == t.rack })
	if t.rack != "" && r.nearIndex >= 0 && t.peers[list[r.nearIndex]] != nil {
		r.near = withFirst(route, t.peers[list[r.nearIndex]])
	}
	return r
}

// withFirst returns a copy of route that begins with first.
func withFirst(route []*peer, first *peer) []*peer {
	others := slices.DeleteFunc(slices.Clone(route), func(p *peer) bool { return p == first })
	return append([]*peer{first}, others[:min(len(others), routeMax-1)]...)
}
