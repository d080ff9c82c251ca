package rondo

import (
	"context"
	"errors"
	"sync/atomic"
	"time"
)

// Hooks lets a program count what the client does. Any field may be nil. The functions are called concurrently, and
// must not block. The client logs a panic, and continues. For traces, see [CallHooks].
type Hooks struct {
	// Call reports a finished get, put, delete or change, also within a batch, with all its attempts.
	Call func(operation string, took time.Duration, err error)
	// Retry reports the error of an attempt that is repeated.
	Retry func(err error)
	// Hedge reports that a slow get was also sent to the node at address.
	Hedge func(address string)
	// Connection reports that a connection was opened or closed.
	Connection func(address string, open bool)
}

// WithHooks installs the functions that receive the client's metrics.
func WithHooks(hooks Hooks) ClientOption {
	return func(s *settings) *Error {
		s.hooks = hooks
		return nil
	}
}

// CallHooks follows each call of the program with the caller's context, as a tracer needs. Any field may be nil. The
// functions are called concurrently, and must not block. The client logs a panic, and continues.
//
// Watches, feeds and the renewals of locks are not calls. The folder examples/otel has hooks for OpenTelemetry.
type CallHooks struct {
	// Start runs first, on the caller's goroutine. The call and the other hooks use the context that it returns, which
	// must derive from ctx.
	Start func(ctx context.Context, call CallInfo) context.Context
	// Retry reports the error of an attempt that is repeated; in a batch, once for each item.
	Retry func(ctx context.Context, err error)
	// Hedge reports that a slow read was also sent to the node at address.
	Hedge func(ctx context.Context, address string)
	// End runs once for each Start, on the caller's goroutine, with the error that the call returns.
	End func(ctx context.Context, call CallInfo, err error)
}

// CallInfo describes a call to [CallHooks].
type CallInfo struct {
	// Operation is get, put, delete, put_if, delete_if, add, update, batch, keys (one page), lock, try_lock, release or
	// ping.
	Operation string
	Keyspace  string
	// Key is the key, the name of a lock or the prefix of a listing. It may be personal data.
	Key string
	// Items is the number of operations of a batch, and 0 for other calls.
	Items int
}

// WithCallHooks installs the functions that follow each call.
func WithCallHooks(hooks CallHooks) ClientOption {
	return func(s *settings) *Error {
		s.callHooks = &hooks
		return nil
	}
}

// errNotReturned is what End gets if the function of an update panics.
var errNotReturned = errors.New("rondo: the program's function has panicked")

// openCall is the key of a context value, which is true between Start and End.
type openCall struct{ client *Client }

// observe runs a call between Start and End.
func observe[T any](
	ctx context.Context, c *Client, call CallInfo, run func(context.Context) (T, error),
) (result T, err error) {
	hooks := c.callHooks
	if hooks == nil {
		return run(ctx)
	}
	if hooks.Start != nil {
		c.shield(func() {
			if started := hooks.Start(ctx, call); started != nil {
				ctx = started
			}
		})
	}
	isOpen := new(atomic.Bool)
	isOpen.Store(true)
	defer func() {
		if isOpen.Store(false); hooks.End != nil {
			c.shield(func() { hooks.End(ctx, call, err) })
		}
	}()
	err = errNotReturned
	return run(context.WithValue(ctx, openCall{c}, isOpen))
}

func (c *Client) isObserved(ctx context.Context) bool {
	if c.callHooks == nil {
		return false
	}
	isOpen, ok := ctx.Value(openCall{c}).(*atomic.Bool)
	return ok && isOpen.Load()
}

func (c *Client) reportRetry(ctx context.Context, err *Error) {
	if hook := c.hooks.Retry; hook != nil {
		c.shield(func() { hook(err) })
	}
	if c.isObserved(ctx) && c.callHooks.Retry != nil {
		c.shield(func() { c.callHooks.Retry(ctx, err) })
	}
}

func (c *Client) reportHedge(ctx context.Context, address string) {
	if hook := c.hooks.Hedge; hook != nil {
		c.shield(func() { hook(address) })
	}
	if c.isObserved(ctx) && c.callHooks.Hedge != nil {
		c.shield(func() { c.callHooks.Hedge(ctx, address) })
	}
}
