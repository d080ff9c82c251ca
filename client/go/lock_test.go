package rondo

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"
)

type lockFunc func(*Keyspace, context.Context, string, time.Duration) (*Lock, error)

var lockFuncs = []lockFunc{(*Keyspace).Lock, (*Keyspace).TryLock}

// holdChange leaves the change with that number, counted from 1, without a reply, and sends it to the channel.
func (n *fakeNode) holdChange(number int64) <-chan *fakeRequest {
	var seen atomic.Int64
	held := make(chan *fakeRequest, 1)
	n.play(func(r *fakeRequest) bool {
		if r.op != opChange || seen.Add(1) != number {
			return false
		}
		held <- r
		return true
	})
	return held
}

func (n *fakeNode) awaitFree(t *testing.T, name string) {
	t.Helper()
	eventually(t, "free", func() bool { return n.value(name) == nil })
}

// acquire takes a lock whose lease is so short that a busy machine may fail to.
func acquire(t *testing.T, keys *Keyspace, lease time.Duration) (lock *Lock) {
	t.Helper()
	eventually(t, "acquired", func() bool {
		lock, _ = keys.TryLock(ctx, randomID(), lease)
		return lock != nil
	})
	return lock
}

func TestAWaitForALockEndsAtItsDeadlineWhileTheNodeHangs(t *testing.T) {
	for _, lock := range lockFuncs {
		node := startFakeNode(t)
		keys := node.keyspace(t, "registers")
		node.ignore(opGet, opChange)
		limited, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
		defer cancel()
		err := early(t, inBackground(func() error { return errorOf(lock(keys, limited, "job", time.Hour)) }))
		if !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, ErrLockHeld) {
			t.Error(err)
		}
	}
}

func TestAWriteThatSucceedsAfterTheCallerHasLeftIsUndone(t *testing.T) {
	for _, lock := range lockFuncs {
		// The changes take the key, draw the fencing number, and renew.
		for number := range int64(3) {
			node := startFakeNode(t)
			keys, held := node.keyspace(t, "registers"), node.holdChange(1+number)
			cancelled, cancel := context.WithCancel(ctx)
			result := inBackground(func() error { return errorOf(lock(keys, cancelled, "job", time.Hour)) })
			late := <-held
			cancel()
			if err := early(t, result); !errors.Is(err, context.Canceled) || !errors.Is(err, ErrOutcomeUnknown) {
				t.Error(number, err)
			}
			if changes := len(node.received(opChange)); changes != int(1+number) {
				t.Errorf("the clean-up has overtaken change %d: %d changes", 1+number, changes)
			}
			late.answer()
			node.awaitFree(t, "job")
		}
	}
}

func TestACancelledWaiterReportsTheHolderAndLeavesTheQueue(t *testing.T) {
	node := startFakeNode(t)
	keys := node.keyspace(t, "registers")
	held := must(keys.Lock(ctx, "job", time.Hour))
	cancelled, cancel := context.WithCancel(ctx)
	result := inBackground(func() error { return errorOf(keys.Lock(cancelled, "job", time.Hour)) })
	eventually(t, "queued", func() bool { return node.value(tailPrefix+"job") != nil })
	cancel()
	if err := early(t, result); !errors.Is(err, ErrLockHeld) || !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	node.awaitFree(t, tailPrefix+"job")
	must(0, held.Release(ctx))
}

func TestALockIsReleasedWithAnEndedContext(t *testing.T) {
	node := startFakeNode(t)
	keys := node.keyspace(t, "registers")
	cancelled, cancel := context.WithCancel(ctx)
	cancel()
	if err := must(keys.Lock(ctx, "job", time.Hour)).Release(cancelled); err != nil || node.value("job") != nil {
		t.Error(err)
	}
	// Its own context ends with the release.
	lock := must(keys.Lock(ctx, "job", time.Hour))
	if err := lock.Release(lock.Context()); err != nil || node.value("job") != nil {
		t.Error(err)
	}
}

func TestAReleaseContinuesAfterItsCallerHasLeft(t *testing.T) {
	node := startFakeNode(t)
	lock := must(node.keyspace(t, "registers").Lock(ctx, "job", time.Hour))
	held := node.holdChange(1)
	cancelled, cancel := context.WithCancel(ctx)
	result := inBackground(func() error { return lock.Release(cancelled) })
	refused := <-held
	cancel()
	if err := early(t, result); !errors.Is(err, context.Canceled) || !errors.Is(err, ErrOutcomeUnknown) {
		t.Error(err)
	}
	refused.refuse(2, 0)
	node.awaitFree(t, "job")
}

func TestASecondReleaseLeavesTheNextHolderAlone(t *testing.T) {
	node := startFakeNode(t)
	keys := node.keyspace(t, "registers")
	first := must(keys.Lock(ctx, "job", time.Hour))
	must(0, first.Release(ctx))
	second := must(keys.Lock(ctx, "job", time.Hour))
	if err := first.Release(ctx); !errors.Is(err, ErrLockLost) || second.Release(ctx) != nil {
		t.Error(err)
	}
}

func TestTheProgramsLoadDelaysNeitherRenewalNorRelease(t *testing.T) {
	node := startFakeNode(t)
	node.locked(func() { node.unanswered = 2 })
	keys := node.keyspace(t, "registers")
	lock := acquire(t, keys, 7*time.Second)
	// Each change is refused once, so it needs a retry.
	var changes atomic.Int64
	node.play(func(r *fakeRequest) bool {
		isRefused := r.op == opChange && changes.Add(1)%2 == 1
		if isRefused {
			r.refuse(2, 0)
		}
		return isRefused || r.op == opPut
	})
	for range 8 {
		go keys.client.Keyspace("default").Put(ctx, "a", nil, Timeout(time.Minute))
	}
	node.await(t, opPut, 1)
	eventually(t, "full", func() bool { return keys.client.stay.seeds[0].slot(0, 0).conn.load() >= 2 })
	keys.client.emptyRetryBudget()
	keys.client.throttle()
	renewed := changes.Load() + 2
	eventually(t, "renewed", func() bool { return changes.Load() >= renewed })
	if err := early(t, inBackground(func() error { return lock.Release(ctx) })); err != nil {
		t.Error(err)
	}
}

func TestALockWorksAtANodeThatRefusesNewConnections(t *testing.T) {
	node := startFakeNode(t)
	keys := node.keyspace(t, "registers")
	node.play(func(r *fakeRequest) bool { return r.op == opHello && r.socket.Close() == nil })
	must(0, early(t, inBackground(func() error { return must(keys.Lock(ctx, "job", time.Hour)).Release(ctx) })))
}

func TestTheLossOfALockIsSignalledWhileHooksBlock(t *testing.T) {
	node, stuck := startFakeNode(t), make(chan struct{})
	defer close(stuck)
	var isStuck atomic.Bool
	lock := acquire(t, node.keyspace(t, "registers", WithHooks(Hooks{Call: func(string, time.Duration, error) {
		if isStuck.Load() {
			<-stuck
		}
	}})), leaseMin)
	isStuck.Store(true)
	eventually(t, "lost", func() bool { return errors.Is(context.Cause(lock.Context()), ErrLockLost) })
}
