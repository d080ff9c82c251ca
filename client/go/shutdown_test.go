package rondo

import (
	"context"
	"errors"
	"testing"
	"time"
)

func beginShutdown(t *testing.T, client *Client) <-chan error {
	t.Helper()
	result := inBackground(func() error { return client.Shutdown(ctx) })
	eventually(t, "draining", func() bool { return client.accepting.Err() != nil })
	return result
}

func TestShutdownFinishesCallsWithTheirRetriesAndRefusesNewOnes(t *testing.T) {
	node := startFakeNode(t)
	keys := node.keyspace(t, "carts")
	node.ignore(opGet)
	update := inBackground(func() error {
		return errorOf(keys.Update(ctx, "a", func([][]byte) ([]byte, error) { return []byte("1"), nil }))
	})
	read := node.await(t, opGet, 1)[0]
	shutdown := beginShutdown(t, keys.client)
	results, _ := keys.Batch(ctx, gets(2))
	if _, err := keys.Put(ctx, "b", nil); !errors.Is(err, ErrClosed) || !errors.Is(results[1].Err, ErrClosed) {
		t.Error(err, results)
	}
	node.play(nil)
	read.refuse(2, 0)
	if err := errors.Join(<-update, early(t, shutdown)); err != nil || len(node.received(opPut)) != 1 {
		t.Error(err)
	}
	if keys.client.life.Err() == nil || keys.client.Shutdown(ctx) != nil {
		t.Error("the client is not closed")
	}
}

func TestShutdownCutsCallsOffWhenItsContextEnds(t *testing.T) {
	node := startFakeNode(t)
	keys := node.keyspace(t, "default")
	node.ignore(opPut)
	put := inBackground(func() error { return errorOf(keys.Put(ctx, "a", nil)) })
	node.await(t, opPut, 1)
	limited, cancel := context.WithTimeout(ctx, 20*time.Millisecond)
	defer cancel()
	if err := keys.client.Shutdown(limited); !errors.Is(err, context.DeadlineExceeded) {
		t.Error(err)
	}
	if err := early(t, put); !errors.Is(err, ErrClosed) || !errors.Is(err, ErrOutcomeUnknown) {
		t.Error(err)
	}
}

func TestShutdownEndsWaitsForLocksAndAllowsReleases(t *testing.T) {
	node := startFakeNode(t)
	keys := node.keyspace(t, "registers")
	held := must(keys.Lock(ctx, "job", time.Hour))
	waiter := inBackground(func() error { return errorOf(keys.Lock(ctx, "job", time.Hour)) })
	eventually(t, "queued", func() bool { return node.value(tailPrefix+"job") != nil })
	node.ignore(opPut)
	go keys.client.Keyspace("default").Put(ctx, "a", nil, Timeout(time.Minute))
	put := node.await(t, opPut, 1)[0]
	shutdown := beginShutdown(t, keys.client)
	if err := early(t, waiter); !errors.Is(err, ErrClosed) {
		t.Error(err)
	}
	must(0, held.Release(ctx))
	put.answer()
	if err := early(t, shutdown); err != nil || node.value("job") != nil || node.value(tailPrefix+"job") != nil {
		t.Error(err)
	}
}
