package rondo

import (
	"context"
	"fmt"
	"testing"
	"time"
)

func TestUndeliveredEventsNeedBoundedMemoryAndNoneIsLost(t *testing.T) {
	const streams, keys = 8, 8 * readsPerShardMax
	node := startFakeNode(t)
	state := append(make([]byte, 28), fakeAnswer(statusFound, make([]byte, 1<<20))...)
	node.play(func(r *fakeRequest) bool {
		if r.op == opWatchGet {
			r.reply(opWatchGetReply, state)
		}
		return r.op == opWatchGet
	})
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	f := newFollower(ctx, node.keyspace(t, "default").begin(ctx, nil))
	f.reroute(f.client.topology.Load())
	for key := range keys {
		if key < streams {
			f.addStream(0, 0)
		}
		f.notify(f.streams[key%streams], fmt.Sprint(key), notice{isAny: true}, false)
	}
	before, read := heapBytes(), map[string]bool{}
	onState := func(key string, _ keyState) bool { read[key] = true; return true }
	f.startReads(time.Now(), onState)
	node.await(t, opWatchGet, keys)
	eventually(t, "answered", func() bool { return f.client.stay.seeds[0].slot(0, 0).conn.load() == 0 })
	eventually(t, "within the bound", func() bool { return heapBytes()-before < keys<<20/2 })
	for len(read) < keys && f.end() == nil {
		f.wait()
		f.startReads(time.Now(), onState)
	}
	if reads := len(node.received(opWatchGet)); len(read) < keys || reads > 2*keys {
		t.Error(len(read), reads)
	}
}
