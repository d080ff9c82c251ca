package rondo

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"runtime/debug"
	"sync/atomic"
)

// The functions in this file run the program's code, so that its failure harms neither the process nor the client.

// shield runs a hook, and logs its panic.
func (c *Client) shield(hook func()) {
	defer func() {
		if value := recover(); value != nil {
			c.log.Error("rondo: a hook has panicked", "panic", value, "stack", string(debug.Stack()))
		}
	}()
	hook()
}

// shieldedHandler drops the records for which the program's handler panics.
type shieldedHandler struct{ slog.Handler }

func (h shieldedHandler) Enabled(ctx context.Context, level slog.Level) bool {
	defer func() { _ = recover() }()
	return h.Handler.Enabled(ctx, level)
}

func (h shieldedHandler) Handle(ctx context.Context, record slog.Record) error {
	defer func() { _ = recover() }()
	return h.Handler.Handle(ctx, record)
}

// supervisor runs one kind of callback on goroutines of its own, because the callback may panic or ignore its context.
type supervisor struct {
	// abandoned counts the runs that have outlasted their contexts, and have not returned yet.
	abandoned atomic.Int64
}

// supervisors has one for each kind, so that a stuck callback does not stop the others.
type supervisors struct{ login, caFile, resolver, dialer, handshake, hook supervisor }

var errGoexit = errors.New("it has ended its goroutine")

// supervise returns the result of run, or an error once ctx has ended. It passes a late success to discard, unless that
// is nil.
func supervise[T any](ctx context.Context, s *supervisor, run func() (T, error), discard func(T)) (T, error) {
	type result struct {
		value T
		err   error
	}
	var none T
	if s.abandoned.Load() >= abandonedCallbacksMax {
		return none, fmt.Errorf("%d earlier calls have not returned", abandonedCallbacksMax)
	}
	results, hasLeft := make(chan result), make(chan struct{})
	go func() {
		r := result{err: errGoexit}
		defer func() {
			if value := recover(); value != nil {
				r.err = fmt.Errorf("panic: %v", value)
			}
			select {
			case results <- r:
			case <-hasLeft:
				if s.abandoned.Add(-1); r.err == nil && discard != nil {
					discard(r.value)
				}
			}
		}()
		r.value, r.err = run()
	}()
	select {
	case r := <-results:
		return r.value, r.err
	case <-ctx.Done():
		s.abandoned.Add(1)
		close(hasLeft)
		return none, context.Cause(ctx)
	}
}

// closeSocket ignores errors and panics, because the socket may be of the program's dialer.
func closeSocket(raw net.Conn) {
	defer func() { _ = recover() }()
	_ = raw.Close()
}
