package rondo

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"
)

// refuseFirst answers that many data requests with a rate refusal.
func (n *fakeNode) refuseFirst(count int64) {
	var seen atomic.Int64
	n.play(func(r *fakeRequest) bool {
		if r.op < opGet || seen.Add(1) > count {
			return false
		}
		r.refuse(2, quotaDelayMin)
		return true
	})
}

func (c *Client) emptyRetryBudget() {
	c.budget.mu.Lock()
	defer c.budget.mu.Unlock()
	c.budget.retries = -1e9
}

// throttle makes the gate active, and keeps it closed.
func (c *Client) throttle() {
	pass := gatePass{generation: c.gate.generation.Load()}
	c.gate.record(pass, gateOutcome{delay: time.Second}, time.Now().Add(time.Hour))
}

func TestARateRefusalCostsNeitherBudgetNorAttempt(t *testing.T) {
	node := startFakeNode(t)
	keys := node.keyspace(t, "default", WithAttempts(2))
	keys.client.emptyRetryBudget()
	for name, call := range map[string]func() error{
		"get":   func() error { return errorOf(keys.Get(ctx, "a")) },
		"put":   func() error { return errorOf(keys.Put(ctx, "a", nil)) },
		"add":   func() error { return errorOf(keys.Add(ctx, "n", 1)) },
		"batch": func() error { return errorOf(keys.Batch(ctx, gets(100))) },
		"keys": func() error {
			for _, err := range keys.Keys(ctx, "") {
				return err
			}
			return nil
		},
	} {
		node.refuseFirst(3)
		if err := call(); err != nil {
			t.Error(name, err)
		}
	}
}

func TestALargeBatchIsNotSentWholeAgainAndAgain(t *testing.T) {
	node := startFakeNode(t)
	keys := node.keyspace(t, "default", WithAttempts(2))
	node.play(func(r *fakeRequest) bool {
		r.answerFirst(10, fakeRefusal(2, quotaDelayMin))
		return true
	})
	ops := make([]Op, 200)
	for i := range ops {
		ops[i] = PutOp(fmt.Sprint(i), []byte("1"), nil)
	}
	must(keys.Batch(ctx, ops))
	sent, stored := 0, 0
	for _, r := range node.received(opPut + opBatch) {
		sent, stored = sent+len(r.items()), stored+min(len(r.items()), 10)
	}
	if stored != len(ops) || sent > 3*len(ops) || node.value("199") == nil {
		t.Error(sent, stored)
	}
}

func TestAProgramWithoutRetriesGetsARateRefusal(t *testing.T) {
	node := startFakeNode(t)
	keys := node.keyspace(t, "default", WithAttempts(1))
	node.refuseFirst(1)
	var refusal *Error
	if _, err := keys.Get(ctx, "a"); !errors.As(err, &refusal) || refusal.RetryAfter != quotaDelayMin {
		t.Error(err)
	}
}

func TestRefusedCallersDoNotAllSendAgain(t *testing.T) {
	const callers = 100
	node := startFakeNode(t)
	keys := node.keyspace(t, "default")
	began := time.Now()
	node.refuseFirst(callers + 10)
	var results []<-chan error
	for range callers {
		results = append(results, inBackground(func() error { return errorOf(keys.Put(ctx, "a", nil)) }))
	}
	for _, result := range results {
		must(0, <-result)
	}
	// Each refusal after the first burst is followed by a pause.
	if took := time.Since(began); took < 10*quotaDelayMin {
		t.Error("the refusals were used up within", took)
	}
}

func TestACallThatEndsAtTheGateIsBusyAndNotSent(t *testing.T) {
	node := startFakeNode(t)
	keys := node.keyspace(t, "default")
	keys.client.throttle()
	must(0, keys.client.Ping(ctx))
	eventually(t, "busy", func() bool {
		return errors.Is(errorOf(keys.Put(ctx, "a", nil, Timeout(20*time.Millisecond))), ErrBusy)
	})
	cancelled, cancel := context.WithCancel(ctx)
	first := inBackground(func() error { return errorOf(keys.Batch(cancelled, []Op{PutOp("a", nil, nil)})) })
	second := inBackground(func() error { return errorOf(keys.Put(ctx, "a", nil)) })
	eventually(t, "waiting", func() bool {
		keys.client.gate.mu.Lock()
		defer keys.client.gate.mu.Unlock()
		return keys.client.gate.queues[fresh].Len() == 2
	})
	cancel()
	err := early(t, first)
	if !errors.Is(err, ErrBusy) || !errors.Is(err, context.Canceled) || errors.Is(err, ErrOutcomeUnknown) {
		t.Error(err)
	}
	keys.client.Close()
	if err := early(t, second); !errors.Is(err, ErrClosed) || len(node.received(opPut)) > 0 {
		t.Error(err)
	}
}

func TestAnActiveGateLetsAGetLeaveOnlyASilentNode(t *testing.T) {
	nodes, addresses := startFakeCluster(t, 2)
	var hedgedAt atomic.Pointer[time.Time]
	client := connectTo(t, addresses, WithHooks(Hooks{Hedge: func(string) {
		now := time.Now()
		hedgedAt.CompareAndSwap(nil, &now)
	}}))
	keys := client.Keyspace("default", Timeout(time.Minute))
	eventually(t, "connected to both", func() bool {
		must(keys.Put(ctx, randomID(), nil))
		return len(nodes[0].received(opPut)) > 0 && len(nodes[1].received(opPut)) > 0
	})
	var isHeld atomic.Bool
	for _, node := range nodes {
		node.play(func(r *fakeRequest) bool { return r.op == opGet && !isHeld.Swap(true) })
	}
	client.gate.mu.Lock()
	client.gate.pause(time.Now())
	client.gate.opensAt = time.Now().Add(time.Hour)
	client.gate.mu.Unlock()
	began := time.Now()
	if must(keys.Get(ctx, "a")); hedgedAt.Load().Sub(began) < silentAfter {
		t.Error("hedged after", hedgedAt.Load().Sub(began))
	}
}
