package rondo

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"
)

// fakeSites has a cluster of one node for each site. Site 0 begins as the primary.
type fakeSites []*fakeNode

func startFakeSites(t *testing.T) fakeSites {
	sites := fakeSites{startFakeNode(t), startFakeNode(t)}
	sites[1].join(8)
	sites.set(0, rolePrimary, 0)
	sites.set(1, roleStandby, 0)
	return sites
}

// fakeHelloEnd returns the fields after the topology, of a node that moves keys and has a sentence about a standby.
func fakeHelloEnd(role byte, term uint16, related ...uint64) []byte {
	out := append(make([]byte, 1+2+8), "\x050.6.0"...)
	out = append(append(out, make([]byte, 8+16+28)...), "\x01moving\x00\x01\x00\x00\x00\x04late"...)
	out = le.AppendUint64(le.AppendUint16(append(out, role), term), fakeOffset(term))
	out = le.AppendUint32(out, uint32(len(related)))
	for _, cluster := range related {
		out = le.AppendUint64(out, cluster)
	}
	return append(out, make([]byte, 8+1+1)...)
}

func fakeOffset(term uint16) uint64 { return validAtAllSites + uint64(term)*1000 }

// set gives a site its role in a new epoch. Unless that is the primary's, the site refuses all requests for keys.
func (s fakeSites) set(index int, role byte, term uint16) {
	n, other := s[index], s[1-index]
	n.locked(func() {
		n.epoch, n.helloEnd = n.epoch+1, fakeHelloEnd(role, term, uint64(8-index))
		n.script = func(r *fakeRequest) bool {
			if role != rolePrimary && r.op >= opGet {
				r.reject(codeTooOld, standbyRefusal+": send them to the primary at "+other.address)
			}
			return role != rolePrimary && r.op >= opGet
		}
	})
}

func (s fakeSites) switchTo(index int, term uint16) {
	s.set(1-index, roleStandby, term)
	s.set(index, rolePrimary, term)
}

// connect returns a client whose calls have the longest timeout, and which has seen both sites.
func (s fakeSites) connect(t *testing.T, options ...ClientOption) (client *Client) {
	t.Helper()
	options = append(options, quiet, WithTimeout(time.Minute))
	eventually(t, "connected", func() bool {
		client, _ = ConnectSites(ctx, [][]string{{s[0].address}, {s[1].address}}, options...)
		return client != nil
	})
	t.Cleanup(func() { client.Close() })
	eventually(t, "at the first site", func() bool { return client.topology.Load().stay.clusterID == 7 })
	return client
}

// dropChanges ends the connection of each change, so that its outcome is unknown.
func (n *fakeNode) dropChanges() {
	n.play(func(r *fakeRequest) bool { return r.op&^opBatch == opChange && r.socket.Close() == nil })
}

func TestCallsWaitThroughASwitchOutsideTheBudgetAndTheAttempts(t *testing.T) {
	sites := startFakeSites(t)
	client := sites.connect(t, WithAttempts(2))
	keys := client.Keyspace("default")
	sites.set(0, rolePaused, 0)
	calls := []<-chan error{
		inBackground(func() error { return errorOf(keys.Get(ctx, "a")) }),
		inBackground(func() error { return errorOf(keys.Batch(ctx, []Op{PutOp("a", nil, nil), GetOp("b")})) }),
		inBackground(func() error { return errorOf(client.Keyspace("registers").Add(ctx, "n", 1)) }),
		inBackground(func() (err error) {
			for _, err = range keys.Keys(ctx, "") {
			}
			return err
		}),
	}
	for range 20 {
		calls = append(calls, inBackground(func() error { return errorOf(keys.Put(ctx, "a", nil)) }))
	}
	for _, op := range []opcode{opGet, opPut + opBatch, opChange, opKeys} {
		sites[0].await(t, op, 4)
	}
	sites.switchTo(1, 1)
	for _, call := range calls {
		must(0, early(t, call))
	}
	if puts := len(sites[1].received(opPut)); puts != 20 || client.budget.retries != retriesSavedMax/4 {
		t.Error(puts, client.budget.retries)
	}
	if since := sites[1].received(opChange)[0].items()[0].since; since != fakeOffset(1)+3 {
		t.Errorf("a change that was only refused has since %#x", since)
	}
}

func TestACallFailsWithARetryableRefusalIfNoSiteTakesOver(t *testing.T) {
	sites := startFakeSites(t)
	patient, hasty := sites.connect(t), sites.connect(t, WithAttempts(1))
	sites.set(0, roleStandby, 0)
	isRefusal := func(err error) bool {
		return errors.Is(err, ErrStandby) && errors.Is(err, ErrRejected) && IsRetryable(err)
	}
	call := inBackground(func() error { return errorOf(hasty.Keyspace("default").Get(ctx, "a")) })
	if err := early(t, call); !isRefusal(err) {
		t.Error(err)
	}
	eventually(t, "refused", func() bool {
		return isRefusal(errorOf(patient.Keyspace("default").Put(ctx, "a", nil, Timeout(time.Second))))
	})
	if len(sites[1].received(opPut))+len(sites[1].received(opGet)) > 0 {
		t.Error("the standby has received a request")
	}
}

func TestAChangeWithAnUnknownOutcomeMovesAsTheSameItem(t *testing.T) {
	for _, op := range []opcode{opChange, opChange + opBatch} {
		sites := startFakeSites(t)
		sites[0].dropChanges()
		keys := sites.connect(t).Keyspace("registers")
		call := inBackground(func() error {
			if op == opChange {
				return errorOf(keys.Add(ctx, "n", 1))
			}
			return errorOf(keys.Batch(ctx, []Op{PutOp("n", nil, nil)}))
		})
		first := sites[0].await(t, op, 1)[0].items()[0]
		sites.switchTo(1, 1)
		must(0, early(t, call))
		moved := sites[1].received(op)[0].items()[0]
		if first.since != fakeOffset(0)+2 || fmt.Sprint(moved) != fmt.Sprint(first) {
			t.Errorf("%+v after %+v", moved, first)
		}
	}
}

func TestASentPutGetsItsReplyAfterAMoveAndThenItsConnectionCloses(t *testing.T) {
	sites, closed := startFakeSites(t), make(chan error, 16)
	keys := sites.connect(t, WithHooks(Hooks{Connection: func(address string, isOpen bool) {
		if !isOpen && address == sites[0].address {
			closed <- nil
		}
	}})).Keyspace("default")
	sites[0].ignore(opPut)
	call := inBackground(func() error { return errorOf(keys.Put(ctx, "a", nil)) })
	held := sites[0].await(t, opPut, 1)[0]
	sites.switchTo(1, 1)
	must(keys.Get(ctx, "a"))
	held.answer()
	if must(0, early(t, call)); len(sites[1].received(opPut)) > 0 {
		t.Error("the put was sent twice")
	}
	_ = early(t, closed)
}

func TestACallThatWaitsForAConnectionToALostSiteGoesToThePromotedOne(t *testing.T) {
	sites := startFakeSites(t)
	keys := sites.connect(t).Keyspace("default")
	sites[0].ignore(opHello)
	call := inBackground(func() error { return errorOf(keys.Put(ctx, "a", nil)) })
	sites.set(1, rolePrimary, 1)
	must(0, early(t, call))
}

func TestALockIsRenewedAtOnceAfterAMoveAndLostIfTheSiteLacksIt(t *testing.T) {
	sites := startFakeSites(t)
	keys := sites.connect(t).Keyspace("registers")
	lock := must(keys.TryLock(ctx, "job", time.Hour))
	holder := sites[0].value("job")
	sites[1].locked(func() { sites[1].values["job"] = holder })
	sites.switchTo(1, 1)
	must(keys.Get(ctx, "a"))
	eventually(t, "renewed", func() bool { return lock.isRenewedAt(keys.client.topology.Load().stay) })
	if !lock.Held() {
		t.Fatal("the lock is lost")
	}
	sites[0].locked(func() { clear(sites[0].values) })
	sites.switchTo(0, 2)
	must(keys.Get(ctx, "a"))
	eventually(t, "lost", func() bool { return errors.Is(context.Cause(lock.Context()), ErrLockLost) })
}

func TestTheWaitForALockOutlastsRefusals(t *testing.T) {
	sites := startFakeSites(t)
	keys := sites.connect(t, WithAttempts(1)).Keyspace("registers")
	sites.set(0, rolePaused, 0)
	call := inBackground(func() error { return errorOf(keys.Lock(ctx, "job", time.Hour)) })
	sites[0].await(t, opGet, 3)
	sites.switchTo(1, 1)
	must(0, early(t, call))
}

func TestAWatchAndAFeedLeaveTheirLongPollsAtAMove(t *testing.T) {
	sites := startFakeSites(t)
	sites[0].ignore(opChanges)
	client := sites.connect(t)
	keys := client.Keyspace("default")
	watch := inBackground(func() error {
		for _, err := range keys.Watch(ctx, []string{"a"}) {
			return err
		}
		return nil
	})
	feed := inBackground(func() error {
		for event, err := range keys.Feed(ctx, FeedQuery{FromNow: true}) {
			if event.Kind != FeedReset {
				return fmt.Errorf("%v, %w", event, err)
			}
			break
		}
		return nil
	})
	sites[0].await(t, opChanges, 2)
	sites[1].locked(func() { sites[1].helloEnd = fakeHelloEnd(rolePrimary, 1, 7) })
	sites[1].ignore(opChanges)
	client.sites.probeSoon()
	must(0, early(t, feed))
	eventually(t, "watched", func() bool {
		polls := sites[1].received(opChanges)
		return slices.ContainsFunc(polls, func(r *fakeRequest) bool { return strings.HasSuffix(string(r.body), "a") })
	})
	if client.Close(); !errors.Is(early(t, watch), ErrClosed) {
		t.Error("the watch has not outlasted the move")
	}
}

func TestOnlyAClientOfSeveralSitesAsksForThePrimary(t *testing.T) {
	sites, alone := startFakeSites(t), startFakeNode(t)
	must(sites.connect(t).Keyspace("default").Get(ctx, "a"))
	must(ConnectSites(ctx, [][]string{{alone.address}}, quiet)).Close()
	for node, end := range map[*fakeNode]string{sites[0]: clientName + "\x01", alone: clientName} {
		for _, hello := range node.received(opHello) {
			if !strings.HasSuffix(string(hello.body), end) {
				t.Errorf("%q", hello.body)
			}
		}
	}
}

func TestTheStartFailsWithTheErrorOfTheFirstSite(t *testing.T) {
	sites := startFakeSites(t)
	for _, n := range sites {
		n.play(func(r *fakeRequest) bool { r.reject(7, "wrong login"); return true })
	}
	eventually(t, "rejected", func() bool {
		_, err := ConnectSites(ctx, [][]string{{sites[0].address}, {sites[1].address}}, quiet)
		return errors.Is(err, ErrRejected) && err.(*Error).Address == sites[0].address
	})
}

func TestCloseEndsProbesThatHangAndCallsThatWaitForAPrimary(t *testing.T) {
	sites := startFakeSites(t)
	client := sites.connect(t)
	sites[1].ignore(opHello)
	probes := len(sites[1].received(opHello))
	sites.set(0, roleStandby, 0)
	call := inBackground(func() error { return errorOf(client.Keyspace("default").Put(ctx, "a", nil)) })
	sites[1].await(t, opHello, probes+1)
	if client.Close(); early(t, call) == nil {
		t.Error("the call has succeeded")
	}
	eventually(t, "without goroutines", func() bool {
		stacks := make([]byte, 1<<20)
		all := string(stacks[:runtime.Stack(stacks, true)])
		return !strings.Contains(all, "(*sites)") && !strings.Contains(all, "(*dialing)")
	})
}
