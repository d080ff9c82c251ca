package rondo

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"
)

type traceKey struct{}

// trace records the events of CallHooks, each with the names that its context has collected.
type trace struct {
	mu     sync.Mutex
	events []string
}

func (r *trace) add(ctx context.Context, event string, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var known *Error
	if errors.As(err, &known) {
		err = known.Kind
	}
	r.events = append(r.events, fmt.Sprint(event, " ", ctx.Value(traceKey{}), " ", err))
}

func (r *trace) take() (events []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	events, r.events = r.events, nil
	return events
}

func (r *trace) option() ClientOption {
	return WithCallHooks(CallHooks{
		Start: func(ctx context.Context, call CallInfo) context.Context {
			return context.WithValue(ctx, traceKey{}, fmt.Sprint(ctx.Value(traceKey{}), call))
		},
		Retry: func(ctx context.Context, err error) { r.add(ctx, "retry", err) },
		Hedge: func(ctx context.Context, _ string) { r.add(ctx, "hedge", nil) },
		End:   func(ctx context.Context, _ CallInfo, err error) { r.add(ctx, "end", err) },
	})
}

func (r *trace) expect(t *testing.T, expected ...string) {
	t.Helper()
	if events := r.take(); !slices.Equal(events, expected) {
		t.Errorf("%q", events)
	}
}

func TestEachCallIsOneSpanInTheCallersContext(t *testing.T) {
	var r trace
	keys := startFakeNode(t).keyspace(t, "registers", r.option())
	ctx := context.WithValue(ctx, traceKey{}, "caller")
	absent := must(keys.Get(ctx, "a")).Version
	must(keys.Put(ctx, "a", []byte("1")))
	_, _ = keys.Delete(ctx, "a", Replacing(absent))
	must(keys.PutIf(ctx, "a", nil, IfAbsent()))
	must(keys.DeleteIf(ctx, "a", IfAbsent()))
	must(keys.Add(ctx, "a", 1))
	must(keys.Update(ctx, "b", func([][]byte) ([]byte, error) { return []byte("1"), nil }))
	must(keys.Batch(ctx, gets(3)))
	for range keys.Keys(ctx, "p") {
		t.Error("the fake node lists no key")
	}
	lock := must(keys.Lock(ctx, "job", time.Hour))
	_, _ = keys.TryLock(ctx, "job", time.Hour)
	must(0, lock.Release(ctx))
	must(0, keys.client.Ping(ctx))
	r.expect(t,
		"end caller{get registers a 0} <nil>",
		"end caller{put registers a 0} <nil>",
		"end caller{delete registers a 0} bad_context",
		"end caller{put_if registers a 0} <nil>",
		"end caller{delete_if registers a 0} <nil>",
		"end caller{add registers a 0} <nil>",
		"end caller{update registers b 0} <nil>",
		"end caller{batch registers  3} <nil>",
		"end caller{keys registers p 0} <nil>",
		"end caller{lock registers job 0} <nil>",
		"end caller{try_lock registers job 0} lock_held",
		"end caller{release registers job 0} <nil>",
		"end caller{ping   0} <nil>",
	)
}

func TestRetriesAndHedgesHaveTheContextOfTheirCall(t *testing.T) {
	var r trace
	nodes, addresses := startFakeCluster(t, 2)
	keys := connectTo(t, addresses, r.option()).Keyspace("default", Timeout(time.Minute))
	nodes[0].ignore(opGet)
	eventually(t, "hedged", func() bool {
		key := randomID()
		must(keys.Get(ctx, key))
		return slices.Contains(r.take(), "hedge <nil> {get default "+key+" 0} <nil>")
	})
	node := startFakeNode(t)
	node.refuseFirst(1)
	must(node.keyspace(t, "default", r.option()).Batch(ctx, gets(1)))
	r.expect(t, "retry <nil> {batch default  1} busy", "end <nil> {batch default  1} <nil>")
}

func TestAPanicOfAnUpdateEndsItsSpanAndReachesItsCaller(t *testing.T) {
	var r trace
	keys := startFakeNode(t).keyspace(t, "carts", r.option())
	defer func() {
		if value := recover(); value != "broken" {
			t.Error(value)
		}
		r.expect(t, "end <nil> {update carts a 0} "+errNotReturned.Error())
		must(0, early(t, inBackground(func() error { return keys.client.Shutdown(ctx) })))
	}()
	_, _ = keys.Update(ctx, "a", func([][]byte) ([]byte, error) { panic("broken") })
}

func TestFaultyCallHooksFailNoCall(t *testing.T) {
	for _, start := range []func(context.Context, CallInfo) context.Context{
		nil,
		func(context.Context, CallInfo) context.Context { return nil },
		func(context.Context, CallInfo) context.Context { panic("broken") },
	} {
		ends := 0
		end := func(context.Context, CallInfo, error) { ends++; panic("broken") }
		keys := startFakeNode(t).keyspace(t, "default", WithCallHooks(CallHooks{Start: start, End: end}))
		if must(keys.Get(ctx, "a")); ends != 1 {
			t.Error(ends)
		}
	}
}
