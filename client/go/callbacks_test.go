package rondo

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

type panickingHandler struct{ slog.Handler }

func (panickingHandler) Enabled(context.Context, slog.Level) bool  { return true }
func (panickingHandler) Handle(context.Context, slog.Record) error { panic("broken") }

func TestPanicsOfHooksAndTheLoggerFailNoCall(t *testing.T) {
	nodes, addresses := startFakeCluster(t, 2)
	var retries, hedges atomic.Int64
	keys := connectTo(t, addresses, WithLogger(slog.New(panickingHandler{})), WithHooks(Hooks{
		Call:       func(string, time.Duration, error) { panic("broken") },
		Retry:      func(error) { retries.Add(1); panic("broken") },
		Hedge:      func(string) { hedges.Add(1); panic("broken") },
		Connection: func(string, bool) { panic("broken") },
	})).Keyspace("default", Timeout(time.Minute))
	nodes[0].refuseFirst(1)
	eventually(t, "retried", func() bool { must(keys.Batch(ctx, gets(20))); return retries.Load() > 0 })
	nodes[0].ignore(opGet)
	eventually(t, "hedged", func() bool { must(keys.Get(ctx, randomID())); return hedges.Load() > 0 })
}

func TestAConnectionHookMayBlockExitOrClose(t *testing.T) {
	stuck := make(chan struct{})
	defer close(stuck)
	var client atomic.Pointer[Client]
	for _, hook := range []func(string, bool){
		func(string, bool) { <-stuck },
		func(string, bool) { runtime.Goexit() },
		func(_ string, isOpen bool) {
			if !isOpen {
				client.Load().Close()
			}
		},
	} {
		keys := startFakeNode(t).keyspace(t, "default", WithHooks(Hooks{Connection: hook}))
		client.Store(keys.client)
		must(keys.Get(ctx, "a"))
		must(0, early(t, inBackground(keys.client.Close)))
	}
}

type panickingSocket struct {
	net.Conn
	isArmed *atomic.Bool
}

func (s panickingSocket) Write(frames []byte) (int, error) {
	if s.isArmed.Swap(false) {
		panic("broken")
	}
	return s.Conn.Write(frames)
}

func TestAPanicOfASocketEndsOnlyItsConnection(t *testing.T) {
	node := startFakeNode(t)
	var isArmed atomic.Bool
	keys := node.keyspace(t, "default", WithDialer(func(ctx context.Context, _, _ string) (net.Conn, error) {
		return panickingSocket{must(node.pipeTo(ctx, "", "")), &isArmed}, nil
	}))
	isArmed.Store(true)
	if must(keys.Get(ctx, "a")); isArmed.Load() {
		t.Error("the socket was not used")
	}
}

func TestAPanicInTheTLSHandshakeIsAnError(t *testing.T) {
	node := startFakeNode(t)
	node.renewCertificate()
	verify := func(tls.ConnectionState) error { panic("broken") }
	config := &tls.Config{InsecureSkipVerify: true, VerifyConnection: verify}
	eventually(t, "failed", func() bool {
		_, err := Connect(ctx, []string{node.address}, quiet, WithTLS(config))
		return errors.Is(err, ErrUnreachable) && strings.Contains(err.Error(), "broken")
	})
}

func TestStuckCallbacksAreBoundedAndTheirLateResultsDiscarded(t *testing.T) {
	var s supervisor
	var begun, discarded atomic.Int64
	stuck := make(chan struct{})
	ended, cancel := context.WithCancel(ctx)
	cancel()
	for range abandonedCallbacksMax + 10 {
		_, err := supervise(ended, &s, func() (int, error) { begun.Add(1); <-stuck; return 0, nil }, func(int) {
			discarded.Add(1)
		})
		if err == nil {
			t.Fatal("a stuck callback has succeeded")
		}
	}
	close(stuck)
	eventually(t, "discarded", func() bool { return discarded.Load() == abandonedCallbacksMax })
	if must(supervise(ctx, &s, func() (int, error) { return 1, nil }, nil)); begun.Load() != abandonedCallbacksMax {
		t.Error(begun.Load())
	}
}
