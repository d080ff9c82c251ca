package rondo

import (
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"os"
	"strings"
	"time"
)

// ClientOption configures [Connect].
type ClientOption func(*settings) *Error

type settings struct {
	login    string // USER:PASSWORD, or empty
	tls      *tls.Config
	log      *slog.Logger
	hooks    Hooks
	attempts int
	rack     string
}

// Hooks lets a program count what the client does. Any field may be nil. The functions are called concurrently, and
// must not block.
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

// WithLogin logs in as a user. Without TLS, the password is sent only to nodes on this machine.
func WithLogin(user, password string) ClientOption {
	return func(s *settings) *Error {
		if user == "" || len(user) > userBytesMax || strings.Contains(user, ":") || len(password) > passwordBytesMax {
			return failure(ErrBadInput, "a user has 1 to 64 bytes without a colon, and a password at most 256 bytes")
		}
		s.login = user + ":" + password
		return nil
	}
}

// WithCAFile enables TLS, and trusts the authorities in the file that `rondo cluster ca` prints.
func WithCAFile(path string) ClientOption {
	return func(s *settings) *Error {
		pem, err := os.ReadFile(path)
		if err != nil {
			return &Error{Kind: ErrBadInput, message: "cannot read the CA file", cause: err}
		}
		authorities := x509.NewCertPool()
		if !authorities.AppendCertsFromPEM([]byte(strings.TrimPrefix(string(pem), "\ufeff"))) {
			return failure(ErrBadInput, "%s has no PEM certificate: use what `rondo cluster ca` prints", path)
		}
		return WithTLS(&tls.Config{RootCAs: authorities})(s)
	}
}

// WithTLS enables TLS 1.3. Unless config has a ServerName, each node must have a certificate for its own address.
func WithTLS(config *tls.Config) ClientOption {
	return func(s *settings) *Error {
		if config == nil {
			return failure(ErrBadInput, "WithTLS needs a configuration")
		}
		s.tls = config.Clone()
		s.tls.MinVersion = tls.VersionTLS13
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

// WithHooks installs the functions that receive the client's metrics.
func WithHooks(hooks Hooks) ClientOption {
	return func(s *settings) *Error {
		s.hooks = hooks
		return nil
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

// String keeps the password out of the output of fmt.
func (c *Client) String() string { return "rondo.Client(" + c.seeds[0].address + ")" }
