package rondo

import (
	"fmt"
	"math"
	"slices"
)

// replicaSets holds the distinct sets of members that replicate the keys of a feed.
//
// Every majority of a set includes a working member if at most N/2 of the set fail. The rule applies to each set, not
// to the cluster, because a rack of many members holds one replica of each key.
type replicaSets [][]int

// replicaSets takes the upper halves of the first and the last token.
func (t *topology) replicaSets(copies int, first, last uint64) (sets replicaSets) {
	seen := map[string]bool{}
	for vnode := t.vnode(first); vnode <= t.vnode(last); vnode++ {
		set := t.preferenceList(vnode)[:copies]
		slices.Sort(set)
		if name := fmt.Sprint(set); !seen[name] {
			seen[name], sets = true, append(sets, set)
		}
	}
	return sets
}

// tolerate reports whether a feed can do without the given members.
func (sets replicaSets) tolerate(isLeftOut map[int]bool) bool {
	return len(isLeftOut) == 0 || sets.reached(func(member int) uint64 {
		if isLeftOut[member] {
			return 0
		}
		return 1
	}) > 0
}

// reached returns the highest progress that all but N/2 members of every set have made.
func (sets replicaSets) reached(progress func(member int) uint64) uint64 {
	lowest, values := uint64(math.MaxUint64), make([]uint64, 0, replicasMax)
	for _, set := range sets {
		values = values[:0]
		for _, member := range set {
			values = append(values, progress(member))
		}
		slices.Sort(values)
		lowest = min(lowest, values[len(set)/2])
	}
	return lowest
}
