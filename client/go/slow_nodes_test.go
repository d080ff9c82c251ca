package rondo

import (
	"slices"
	"testing"
	"time"
)

// avoidances plays a minute with one request a millisecond, for that many keys in turn, at three nodes. It returns the
// times for which node 0 was avoided, in whole seconds.
func avoidances(keys int, isSlow func(millis, node int, isAvoided bool) bool) (times []int) {
	var s slowNodes
	nodes, start, since := []*peer{{}, {}, {}}, time.Now(), 0
	for millis := range 60_000 {
		now, key := start.Add(time.Duration(millis)*time.Millisecond), millis%keys
		route, left := s.putLast(nodes, 1, now)
		if left == 0 && since == 0 {
			since = millis - 1
		} else if left == 1 && since != 0 {
			times, since = append(times, (millis-since)/1000), 0
		}
		first, latency := route[key%(2+left)], 2*time.Millisecond
		if isSlow(millis, slices.Index(nodes, first), left == 0) {
			latency = 100 * time.Millisecond
		}
		s.record(first, uint64(key), latency, now)
	}
	return times
}

func TestASlowNodeIsAvoidedForGrowingTimesUntilItHasRecovered(t *testing.T) {
	times := avoidances(999, func(millis, node int, _ bool) bool { return node == 0 && millis < 40_000 })
	if !slices.Equal(times, []int{1, 2, 4, 8, 16, 16}) {
		t.Fatal(times)
	}
}

func TestNeitherAContendedKeyNorASlowMajorityMovesRequests(t *testing.T) {
	contended := avoidances(9, func(_, node int, _ bool) bool { return node == 0 })
	if majority := avoidances(999, func(_, node int, _ bool) bool { return node != 2 }); len(contended)+len(majority) > 0 {
		t.Fatal(contended, majority)
	}
}

func TestANodeIsUsedAgainIfTheOthersCannotTakeItsLoad(t *testing.T) {
	times := avoidances(999, func(_, node int, isAvoided bool) bool { return node == 0 || isAvoided })
	if len(times) >= 10 || slices.Max(times) > 0 {
		t.Fatal(times)
	}
}
