package rondo

import (
	"testing"
	"time"
)

// playQueue plays ten seconds of a queue that serves capacity calls a millisecond, after distance milliseconds at the
// earliest. It returns the millisecond of the last refusal or 0, and the highest latency of the last five seconds.
func playQueue(capacity, distance int, arrivals func(millis, calls int) int) (refusedAt, slowest int) {
	var b backlog
	var queue []int
	start := time.Now()
	for millis := range 10_000 {
		now := start.Add(time.Duration(millis) * time.Millisecond)
		for range arrivals(millis, len(queue)) {
			if b.admit(now) {
				queue = append(queue, millis)
			} else {
				refusedAt = millis
			}
		}
		for served := 0; served < capacity && len(queue) > 0 && millis-queue[0] >= distance; served++ {
			b.onSuccess(time.Duration(millis-queue[0])*time.Millisecond, timeoutDefault, now)
			if b.leave(); millis >= 5000 {
				slowest = max(slowest, millis-queue[0])
			}
			queue = queue[1:]
		}
	}
	return refusedAt, slowest
}

func TestAtTwiceTheCapacityTheServedCallsStayFast(t *testing.T) {
	if refusedAt, slowest := playQueue(2, 0, func(int, int) int { return 4 }); refusedAt == 0 || slowest >= 500 {
		t.Fatal(refusedAt, slowest)
	}
}

func TestAQueueThatDoesNotKeepGrowingIsNotRefused(t *testing.T) {
	burst, _ := playQueue(2, 0, func(millis, _ int) int { return 20 * max(1-millis/400, 0) })
	fixed, _ := playQueue(2, 0, func(_, calls int) int { return 4000 - calls })
	distant, _ := playQueue(100, 80, func(millis, _ int) int { return 1 + millis/500 })
	if burst != 0 || fixed != 0 || distant != 0 {
		t.Fatal(burst, fixed, distant)
	}
}

func TestRefusalsEndAfterAnOverloadAlthoughManyCallersRemain(t *testing.T) {
	refusedAt, _ := playQueue(2, 0, func(millis, calls int) int {
		if millis < 4000 {
			return 4
		}
		return 600 - calls
	})
	if refusedAt == 0 || refusedAt >= 6000 {
		t.Fatal(refusedAt)
	}
}
