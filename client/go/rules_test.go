package rondo

import (
	"testing"
	"time"
)

func TestRareStallsDoNotLengthenTheHedgeDelay(t *testing.T) {
	var h hedgePolicy
	for get := range 8 * hedgeSamples {
		if get%20 == 0 {
			h.note(15 * time.Millisecond)
		} else {
			h.note(700 * time.Microsecond)
		}
	}
	if h.delay() != 3*time.Millisecond {
		t.Fatal(h.delay())
	}
}

func TestBackoffLeavesTimeForItsRetry(t *testing.T) {
	const ms, none = time.Millisecond, -1
	for _, c := range []struct{ delay, asked, left, want time.Duration }{
		{900, 0, 1001, 900}, {900, 0, 902, 451}, {150, 0, 152, none}, {9, 0, 20, 9}, {0, 0, 2, 0}, {50, 50, 60, 50},
	} {
		got, fits := fitDelay(c.delay*ms, c.asked*ms, c.left*ms)
		if fits != (c.want != none) || fits && got != c.want*ms {
			t.Errorf("%d: got %v, %v", c, got, fits)
		}
	}
}

func TestUselessHedgesStayWithinTheBudget(t *testing.T) {
	var h hedgePolicy
	spent := 0
	for range 100 {
		if h.spend() {
			spent++
		}
	}
	if h.refund(); spent != hedgesSavedMax || !h.spend() || h.spend() {
		t.Fatal(spent)
	}
}

func TestANodeIsOverdueThenSilentUntilItAnswers(t *testing.T) {
	var h health
	start := time.Now()
	check := func(millis time.Duration, expected standing) {
		t.Helper()
		if got := h.standing(start.Add(millis*time.Millisecond), hedgeDelayMax, silentAfter); got != expected {
			t.Errorf("after %d ms: %+v", millis, got)
		}
	}
	h.onRequest(opGet, start)
	h.onRequest(opChanges, start)
	check(8, standing{})
	check(10, standing{answering, 2 * time.Millisecond})
	check(58, standing{silent, 50 * time.Millisecond})
	h.onAnswer(opGet, start)
	check(9000, standing{})
	h.onRequest(opPut, start)
	h.onLoss(opPut, start)
	check(0, standing{class: down})
}

func TestAnEmptyRetryBudgetRefillsWithSuccessesAndTime(t *testing.T) {
	now := time.Now()
	b := retryBudget{filledAt: now}
	for range successesPerRetry {
		b.earn(1)
	}
	later := now.Add(150 * time.Millisecond)
	if !b.withdraw(now) || b.withdraw(now) || !b.withdraw(later) || b.withdraw(later) {
		t.Fail()
	}
}
