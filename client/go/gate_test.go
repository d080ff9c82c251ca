package rondo

import (
	"testing"
	"time"
)

// gateTrial drives a gate with a clock that is so far ahead that the gate's own timer changes nothing.
type gateTrial struct {
	gate
	now time.Time
}

func pausedGate(admitted int, delay time.Duration) *gateTrial {
	g := &gateTrial{now: time.Now().Add(time.Hour)}
	g.record(gatePass{}, gateOutcome{admitted, delay}, g.now)
	return g
}

func (g *gateTrial) wait(items int, rank priority) chan gatePass {
	w := gateWaiter{items, make(chan gatePass, 1)}
	g.enqueue(w, rank, g.now)
	return w.passes
}

func (g *gateTrial) advance(by time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.now = g.now.Add(by)
	g.admit(g.now)
}

func expectPassed(t *testing.T, count int, waiters ...chan gatePass) {
	t.Helper()
	for i, passes := range waiters {
		if (len(passes) == 1) != (i < count) {
			t.Fatalf("waiter %d has %d passes", i, len(passes))
		}
	}
}

func TestAPauseIsShortAndRefusedCallsGoFirst(t *testing.T) {
	g := pausedGate(0, time.Second)
	second, third, first := g.wait(1, fresh), g.wait(1, fresh), g.wait(1000, resumed)
	g.advance(gatePauseMax - 1)
	expectPassed(t, 0, first, second, third)
	g.advance(1)
	expectPassed(t, 1, first, second, third)
	g.record(<-first, gateOutcome{}, g.now)
	expectPassed(t, 1, second, third)
}

func TestTheWindowBeginsAtAQuarterAndGrowsByHalves(t *testing.T) {
	g := pausedGate(8, quotaDelayMin)
	var waiters []chan gatePass
	for range 8 {
		waiters = append(waiters, g.wait(1, fresh))
	}
	g.advance(quotaDelayMin)
	expectPassed(t, 2, waiters...)
	for answered, unanswered := range []int{3, 3, 4, 4} {
		g.record(<-waiters[answered], gateOutcome{admitted: 1}, g.now)
		expectPassed(t, unanswered, waiters[answered+1:]...)
	}
}

func TestARefusalOfAnEarlierGenerationOnlyKeepsTheGateActive(t *testing.T) {
	g := pausedGate(0, quotaDelayMin)
	g.advance(time.Second)
	g.record(gatePass{}, gateOutcome{delay: quotaDelayMin}, g.now)
	waiters := []chan gatePass{g.wait(1, fresh), g.wait(1, fresh), g.wait(1, fresh)}
	expectPassed(t, 1, waiters...)
	g.advance(gateOpenAfter - 1)
	expectPassed(t, 1, waiters...)
	g.advance(1)
	if expectPassed(t, 3, waiters...); g.isActive.Load() {
		t.Error("the gate is not open")
	}
}

func TestALargeFrameIsCutToTheWindow(t *testing.T) {
	for admitted, expected := range map[int]int{0: pacedItemsMin, 400: 100, 8000: 1000} {
		g := pausedGate(admitted, quotaDelayMin)
		g.advance(quotaDelayMin)
		if pass := <-g.wait(1000, fresh); pass.counted != expected {
			t.Error(admitted, pass.counted)
		}
	}
}

func TestAWaiterThatGivesUpReturnsItsPass(t *testing.T) {
	g := pausedGate(0, quotaDelayMin)
	g.advance(quotaDelayMin)
	element := g.enqueue(gateWaiter{1, make(chan gatePass, 1)}, fresh, g.now)
	next := g.wait(1, fresh)
	g.withdraw(element, fresh)
	g.advance(0)
	expectPassed(t, 1, next)
}
