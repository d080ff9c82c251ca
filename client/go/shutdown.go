package rondo

import (
	"context"
	"sync/atomic"
)

// Close closes all connections and waits for the client's goroutines. Calls in progress fail with [ErrClosed], and
// locks expire with their leases. The error is always nil. [Client.Shutdown] lets calls finish.
func (c *Client) Close() error {
	c.spawning.Lock()
	c.end()
	c.spawning.Unlock()
	c.tasks.Wait()
	return nil
}

// Shutdown closes the client once the calls in progress have ended, with their retries and the clean-up of locks.
//
// New calls and waits for a lock fail with [ErrClosed] from the start. Until the client closes, watches and feeds
// continue, and held locks are renewed and can be released; Shutdown does not wait for them. If ctx ends first, it
// closes the client like [Client.Close], and returns an error that wraps ctx.Err().
func (c *Client) Shutdown(ctx context.Context) error {
	defer c.Close()
	c.calls.isDraining.Store(true)
	c.stopAccepting()
	for c.calls.count.Load() > 0 {
		select {
		case <-c.calls.drained:
		case <-c.life.Done():
			return nil
		case <-ctx.Done():
			return &Error{Kind: ErrClosed, message: "calls were still in progress at the close", cause: ctx.Err()}
		}
	}
	return nil
}

// callCounter counts the work that Shutdown waits for.
type callCounter struct {
	count      atomic.Int64
	isDraining atomic.Bool
	// drained has capacity for one signal that count has reached 0 during a shutdown.
	drained chan struct{}
}

// admit counts a new call, unless a shutdown has begun. The first check keeps refused calls from holding up the
// shutdown. The second one sees a shutdown that has not seen the call.
func (c *callCounter) admit() bool {
	if c.isDraining.Load() {
		return false
	}
	if c.count.Add(1); c.isDraining.Load() {
		c.leave()
		return false
	}
	return true
}

func (c *callCounter) leave() {
	if c.count.Add(-1) == 0 && c.isDraining.Load() {
		select {
		case c.drained <- struct{}{}:
		default:
		}
	}
}

// detach runs a task that may outlast its caller, also during a shutdown. The channel is closed at its end.
func (c *callCounter) detach(task func()) <-chan struct{} {
	done := make(chan struct{})
	c.count.Add(1)
	go func() {
		defer c.leave()
		defer close(done)
		task()
	}()
	return done
}

// serveCall runs a call of the program.
func serveCall[T any](ctx context.Context, c *Client, call CallInfo, run func(context.Context) (T, error)) (T, error) {
	if !c.calls.admit() {
		return observe(ctx, c, call, func(context.Context) (none T, _ error) { return none, errClosed() })
	}
	defer c.calls.leave()
	return observe(ctx, c, call, run)
}
