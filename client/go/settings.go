package rondo

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"time"
)

// ClientOption configures [Connect].
type ClientOption func(*settings) *Error

type settings struct {
	// login is a function also for a fixed password, so that no verb of fmt can print that.
	login     func(context.Context) (user, password string, err error)
	tls       *tls.Config
	caFile    *caFile
	dialer    func(ctx context.Context, network, address string) (net.Conn, error)
	resolve   func(ctx context.Context, host string) ([]net.IPAddr, error)
	log       *slog.Logger
	hooks     Hooks
	callHooks *CallHooks
	timeout   time.Duration
	attempts  int
	rack      string
	// maxConnections is 0 for the default.
	maxConnections int
}

// WithDialer opens connections with dial, which has the form of [net.Dialer.DialContext]. It gets "tcp" and HOST:PORT
// as configured or as the cluster advertises it, so it resolves names itself. The client adds TLS.
//
// The function is called concurrently, and its context ends after 10 s. Without TLS, a password is sent only to
// localhost and loopback addresses.
func WithDialer(dial func(ctx context.Context, network, address string) (net.Conn, error)) ClientOption {
	return func(s *settings) *Error {
		if dial == nil {
			return failure(ErrBadInput, "WithDialer needs a function")
		}
		s.dialer = dial
		return nil
	}
}

// WithRack names the rack in which the program runs, as in the nodes' setting `rack`. A get then asks a replica in that
// rack first, unless the replica is overdue. Writes, registers, listings and watches are routed as without a rack.
// An empty name has no effect.
func WithRack(rack string) ClientOption {
	return func(s *settings) *Error {
		s.rack = rack
		return nil
	}
}

// WithMaxConnections sets the bound of the connections for requests. Each node gets a share by its number of shards,
// and at least one. A request for a shard without a connection goes to another shard of that node, which forwards it.
//
// 0 is the default: at most 1,024, and a quarter of the limit of open files for all clients of the process together.
// No bound lets them take more than three quarters. Watches and feeds add one connection for each shard that they
// follow.
func WithMaxConnections(connections int) ClientOption {
	return func(s *settings) *Error {
		if connections < 0 {
			return failure(ErrBadInput, "the bound of connections must be 0 or more, not %d", connections)
		}
		s.maxConnections = connections
		return nil
	}
}

// WithLogger sets the logger for failed connections and topology changes. The default is [slog.Default].
func WithLogger(log *slog.Logger) ClientOption {
	return func(s *settings) *Error {
		if log == nil {
			return failure(ErrBadInput, "WithLogger needs a logger")
		}
		s.log = log
		return nil
	}
}

// WithTimeout sets the default [Timeout] of all keyspaces, and that of [Client.Ping]: at most a minute, by default 5 s.
func WithTimeout(timeout time.Duration) ClientOption {
	return func(s *settings) *Error {
		s.timeout = timeout
		return checkTimeout(timeout)
	}
}

// WithAttempts limits the attempts of each request; 1 disables retries. By default only the timeout and the retry
// budget limit them. A refusal because of the user's rate quota counts only if attempts is 1.
func WithAttempts(attempts int) ClientOption {
	return func(s *settings) *Error {
		if attempts < 1 {
			return failure(ErrBadInput, "a request needs at least 1 attempt, not %d", attempts)
		}
		s.attempts = attempts
		return nil
	}
}

// String names the first configured address.
func (c *Client) String() string { return "rondo.Client(" + c.firstAddress + ")" }
