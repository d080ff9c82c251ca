package rondo

import (
	"errors"
	"fmt"
	"runtime"
	"sync/atomic"
	"testing"
	"time"
)

func gets(count int) (ops []Op) {
	for key := range count {
		ops = append(ops, GetOp(fmt.Sprint(key)))
	}
	return ops
}

func TestALargeBatchSurvivesALostConnection(t *testing.T) {
	node := startFakeNode(t)
	keys := node.keyspace(t, "default")
	var hasClosed atomic.Bool
	node.play(func(r *fakeRequest) bool {
		return r.op == opGet+opBatch && !hasClosed.Swap(true) && r.socket.Close() == nil
	})
	if _, err := keys.Batch(ctx, gets(20_000)); err != nil {
		t.Error(err)
	}
}

func TestItemsThatDidNotFitAreAskedForWithoutARetry(t *testing.T) {
	node := startFakeNode(t)
	var retries atomic.Int64
	keys := node.keyspace(t, "default", WithAttempts(1), WithHooks(Hooks{Retry: func(error) { retries.Add(1) }}))
	node.play(func(r *fakeRequest) bool {
		r.answerFirst(8, fakeRefusal(16, 0))
		return true
	})
	_, err := keys.Batch(ctx, gets(1000))
	items := 0
	for _, r := range node.received(opGet + opBatch) {
		items += len(r.items())
	}
	if err != nil || retries.Load() > 0 || items > 3000 {
		t.Error(err, retries.Load(), items)
	}
}

func TestAFullReplyWithoutAnyItemCountsAsAnAttempt(t *testing.T) {
	node := startFakeNode(t)
	keys := node.keyspace(t, "default", WithAttempts(3))
	node.play(func(r *fakeRequest) bool {
		r.answerFirst(0, fakeRefusal(16, 0))
		return true
	})
	if _, err := keys.Batch(ctx, gets(4)); !errors.Is(err, ErrReplyFull) || len(node.received(opGet+opBatch)) != 3 {
		t.Error(err, len(node.received(opGet+opBatch)))
	}
}

func TestAnUnansweredFrameDoesNotDelayTheRetryOfAnother(t *testing.T) {
	node := startFakeNode(t)
	keys := node.keyspace(t, "default")
	node.ignore(opPut+opBatch, opDelete+opBatch)
	ops := []Op{PutOp("a", nil, nil), DeleteOp("b", nil)}
	result := inBackground(func() error { return errorOf(keys.Batch(ctx, ops)) })
	node.await(t, opPut+opBatch, 1)[0].refuse(2, 0)
	node.await(t, opPut+opBatch, 2)[1].answer()
	node.await(t, opDelete+opBatch, 1)[0].answer()
	if err := <-result; err != nil {
		t.Error(err)
	}
}

func heapBytes() int {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int(stats.HeapAlloc)
}

func TestABatchForANodeThatDoesNotReadNeedsBoundedMemory(t *testing.T) {
	node := startFakeNode(t)
	client := connectTo(t, []string{node.address})
	stop := make(chan struct{})
	defer close(stop)
	node.play(func(*fakeRequest) bool { <-stop; return true })
	ops, value := make([]Op, 256), make([]byte, 1<<20)
	for i := range ops {
		ops[i] = PutOp(fmt.Sprint(i), value, nil)
	}
	before := heapBytes()
	keys := client.Keyspace("default", Timeout(time.Minute))
	result := inBackground(func() error { return errorOf(keys.Batch(ctx, ops)) })
	node.await(t, opPut+opBatch, 1)
	if used := heapBytes() - before; used > 128<<20 {
		t.Errorf("the batch holds %d MiB", used>>20)
	}
	if client.Close(); !errors.Is(<-result, ErrClosed) {
		t.Error("the batch was not ended")
	}
}
