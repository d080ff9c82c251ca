package rondo

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"
)

func (n *fakeNode) join(cluster uint64) {
	n.locked(func() { n.cluster = cluster })
	n.disconnect()
}

func TestANodeOfAnotherClusterIsDownUntilTheMemberReturns(t *testing.T) {
	nodes, addresses := startFakeCluster(t, 3)
	keys := connectTo(t, addresses).Keyspace("default", Timeout(time.Minute), Repeatable())
	nodes[1].join(8)
	for key := range 40 {
		must(keys.Put(ctx, fmt.Sprint(key), nil))
	}
	if puts := len(nodes[1].received(opPut)); puts > 0 {
		t.Fatalf("the other cluster has received %d puts", puts)
	}
	nodes[1].join(7)
	key := 0
	eventually(t, "used again", func() bool {
		key++
		must(keys.Put(ctx, fmt.Sprint(key), nil))
		return len(nodes[1].received(opPut)) > 0
	})
}

func TestCallsAreRejectedIfOnlyAnotherClusterAnswers(t *testing.T) {
	node := startFakeNode(t)
	keys := node.keyspace(t, "default")
	node.join(8)
	eventually(t, "rejected", func() bool { return errors.Is(errorOf(keys.Get(ctx, "a")), ErrRejected) })
	_, err := keys.Put(ctx, "a", nil)
	if !errors.Is(err, ErrRejected) || errors.Is(err, ErrOutcomeUnknown) || len(node.received(opPut)) > 0 ||
		!strings.Contains(err.Error(), "another cluster: make a new client") {
		t.Error(err)
	}
}

func TestAMemberThatWasDownIsTriedBehindANodeOfAnotherCluster(t *testing.T) {
	nodes, addresses := startFakeCluster(t, 2)
	client := connectTo(t, addresses)
	nodes[0].join(8)
	member := client.topology.Load().peers[1]
	for key := range 20 {
		member.health.onRequest(opPut, time.Now())
		member.health.onLoss(opPut, time.Now().Add(time.Hour))
		must(client.Keyspace("default", Timeout(time.Minute)).Get(ctx, fmt.Sprint(key)))
	}
}

func TestAddressesOfTwoClustersGiveAClientOfOne(t *testing.T) {
	nodes := []*fakeNode{startFakeNode(t), startFakeNode(t)}
	nodes[1].join(8)
	nodes[0].ignore(opHello)
	client := connectTo(t, []string{nodes[0].address, nodes[1].address})
	hello := nodes[0].await(t, opHello, 1)[0]
	nodes[0].play(nil)
	hello.answer()
	nodes[1].join(9)
	keys := client.Keyspace("default", Timeout(time.Minute))
	eventually(t, "rejected", func() bool { return errors.Is(errorOf(keys.Get(ctx, "a")), ErrRejected) })
	if len(nodes[0].received(opGet)) > 0 {
		t.Error("the cluster that answered second has received a get")
	}
}

func TestAWatchEndsOnlyIfNoMemberAnswers(t *testing.T) {
	nodes, addresses := startFakeCluster(t, 3)
	client := connectTo(t, addresses)
	stranger := &Error{Kind: ErrRejected, isStranger: true}
	nodes[0].join(8)
	nodes[1].join(8)
	eventually(t, "retryable", func() bool {
		f := newFollower(ctx, client.Keyspace("default").begin(ctx, nil))
		return IsRetryable(f.stall(stranger, time.Now()).orNil()) && f.fatal == nil
	})
	nodes[2].join(8)
	f := newFollower(ctx, client.Keyspace("default").begin(ctx, nil))
	if f.stall(stranger, time.Now()) != nil || f.fatal != stranger {
		t.Error(f.fatal)
	}
}
