package rondo

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// These tests cover what is particular to Go. The conformance suite covers the protocol.

var ctx = context.Background()

func TestNodeGetAllocatesAtMostThreeTimes(t *testing.T) {
	info, _ := debug.ReadBuildInfo()
	if slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) {
		t.Skip("the race detector empties pools")
	}
	keys := connect(t).Keyspace("default", Timeout(time.Minute))
	must(keys.Put(ctx, "allocations", make([]byte, 1000)))
	allocations := testing.AllocsPerRun(300, func() { must(keys.Get(ctx, "allocations", R(One))) })
	if t.Log(allocations); allocations > 3 {
		t.Fail()
	}
}

func TestNodeCloseEndsCallsLocksAndGoroutines(t *testing.T) {
	var open atomic.Int64
	client := connect(t, WithHooks(Hooks{Connection: func(_ string, isOpen bool) {
		open.Add(map[bool]int64{true: 1, false: -1}[isOpen])
	}}))
	keys, name := client.Keyspace("registers", Timeout(time.Minute)), randomID()
	lock := must(keys.Lock(ctx, name, time.Minute))
	var last error
	for _, last = range keys.Watch(ctx, []string{name}) {
		client.Close()
	}
	_, err := keys.Get(ctx, name)
	if !errors.Is(last, ErrClosed) || !errors.Is(err, ErrClosed) || open.Load() != 0 {
		t.Error(last, err, open.Load())
	}
	if lock.Held() || !errors.Is(context.Cause(lock.Context()), ErrLockLost) {
		t.Error("the lock is still held")
	}
	eventually(t, "without goroutines of the client", func() bool {
		stacks := make([]byte, 1<<20)
		return !strings.Contains(string(stacks[:runtime.Stack(stacks, true)]), "created by rondo.example")
	})
}

func TestNodeAnEndedContextShowsInTheError(t *testing.T) {
	keys := connect(t).Keyspace("registers", Timeout(time.Minute))
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var last error
	for _, last = range keys.Feed(ctx, FeedQuery{}) {
		cancel()
	}
	_, err := keys.Put(ctx, "cancelled", nil)
	if last != context.Canceled || !errors.Is(err, context.Canceled) || !errors.Is(err, ErrNotSent) ||
		errors.Is(err, ErrOutcomeUnknown) {
		t.Error(last, err)
	}
}

func TestNodeCallersThatGiveUpDoNotMixUpReplies(t *testing.T) {
	var calls atomic.Int64
	client := connect(t, WithHooks(Hooks{Call: func(string, time.Duration, error) { calls.Add(1) }}))
	keys := client.Keyspace("default", Timeout(time.Minute))
	var wg sync.WaitGroup
	for caller := range 32 {
		wg.Add(1)
		go func() {
			defer wg.Done()
			key := fmt.Sprint("caller-", caller)
			must(keys.Put(ctx, key, []byte(key), W(All)))
			for round := range 20 {
				brief, cancel := context.WithTimeout(ctx, time.Duration(round)*50*time.Microsecond)
				_, _ = keys.Get(brief, "absent")
				cancel()
				if value := must(keys.Get(ctx, key)).Value(); string(value) != key {
					t.Errorf("%s has the value %q", key, value)
				}
			}
		}()
	}
	if wg.Wait(); calls.Load() != 32*41 {
		t.Errorf("the hook saw %d calls", calls.Load())
	}
}

func TestNodeLargeBatchesListingsAndFeedsAreComplete(t *testing.T) {
	keys, prefix := connect(t).Keyspace("default", Timeout(time.Minute)), randomID()
	var ops []Op
	for i := range 2100 {
		ops = append(ops, PutOp(fmt.Sprint(prefix, i), nil, nil))
	}
	must(keys.Batch(ctx, ops))
	listed, fed := map[string]int{}, map[string]int{}
	for key, err := range keys.Keys(ctx, prefix) {
		listed[must(key, err)]++
	}
	for event, err := range keys.Feed(ctx, FeedQuery{Prefix: prefix}) {
		if must(event, err).Kind == FeedLoaded {
			break
		} else if event.Kind == FeedKey {
			fed[event.Key]++
		}
	}
	if len(listed) != len(ops) || len(fed) != len(ops) {
		t.Error(len(listed), len(fed))
	}
}

func TestNodeWaitersGetALockInTheirOrderOfArrival(t *testing.T) {
	keys, name := connect(t).Keyspace("registers", Timeout(time.Minute)), randomID()
	first := must(keys.Lock(ctx, name, time.Minute))
	order, tail := make(chan int, 3), ""
	var wg sync.WaitGroup
	for waiter := range cap(order) {
		wg.Add(1)
		go func() {
			defer wg.Done()
			lock := must(keys.Lock(ctx, name, time.Minute))
			order <- waiter
			must(0, lock.Release(ctx))
		}()
		eventually(t, "queued", func() bool {
			before := tail
			tail = string(must(keys.Get(ctx, tailPrefix+name)).Value())
			return tail != before
		})
	}
	must(0, first.Release(ctx))
	wg.Wait()
	if got := []int{<-order, <-order, <-order}; !slices.IsSorted(got) || must(keys.Get(ctx, tailPrefix+name)).Found() {
		t.Error(got)
	}
}
