package rondo

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
)

// WithLogin logs in as a user. Without TLS, the password is sent only to nodes on this machine.
func WithLogin(user, password string) ClientOption {
	return func(s *settings) *Error {
		if err := checkLogin(user, password); err != nil {
			return err
		}
		return WithLoginFunc(func(context.Context) (string, string, error) { return user, password, nil })(s)
	}
}

// WithLoginFunc is like [WithLogin], but calls login for each new connection, so that a changed password needs no
// restart. The function is called concurrently, and its context ends after 10 s. If it fails or panics, the connection
// fails with [ErrUnreachable], which wraps the error, and calls are retried.
func WithLoginFunc(login func(ctx context.Context) (user, password string, err error)) ClientOption {
	return func(s *settings) *Error {
		if login == nil {
			return failure(ErrBadInput, "WithLoginFunc needs a function")
		}
		s.login = login
		return nil
	}
}

// WithCAFile enables TLS, and trusts the authorities in the file that `rondo cluster ca` prints.
//
// The file is read again for each new connection. While it is missing or has no certificate, its last content applies.
func WithCAFile(path string) ClientOption {
	return func(s *settings) *Error {
		file := &caFile{path: path}
		if absolute, err := filepath.Abs(path); err == nil {
			file.path = absolute // the program may change its directory
		}
		if err := file.read(); err != nil {
			return err
		}
		s.tls, s.caFile = &tls.Config{MinVersion: tls.VersionTLS13}, file
		return nil
	}
}

// WithTLS enables TLS 1.3. Unless config has a ServerName, each node must have a certificate for its own address.
func WithTLS(config *tls.Config) ClientOption {
	return func(s *settings) *Error {
		if config == nil {
			return failure(ErrBadInput, "WithTLS needs a configuration")
		}
		s.tls, s.caFile = config.Clone(), nil
		s.tls.MinVersion = tls.VersionTLS13
		return nil
	}
}

func checkLogin(user, password string) *Error {
	if user == "" || len(user) > userBytesMax || strings.Contains(user, ":") || len(password) > passwordBytesMax {
		return failure(ErrBadInput, "a user has 1 to 64 bytes without a colon, and a password at most 256 bytes")
	}
	return nil
}

// caFile holds the last valid content of a CA file.
type caFile struct {
	path string

	mu          sync.Mutex
	pem         string
	authorities *x509.CertPool
}

func (f *caFile) read() *Error {
	content, err := os.ReadFile(f.path)
	if err != nil {
		return &Error{Kind: ErrBadInput, message: "cannot read the CA file", cause: err}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	pem := strings.TrimPrefix(string(content), "\ufeff")
	if f.authorities != nil && pem == f.pem {
		return nil
	}
	authorities := x509.NewCertPool()
	if !authorities.AppendCertsFromPEM([]byte(pem)) {
		return failure(ErrBadInput, "%s has no PEM certificate: use what `rondo cluster ca` prints", f.path)
	}
	f.pem, f.authorities = pem, authorities
	return nil
}

// reread skips a pipe, which has its content only once.
func (f *caFile) reread() (none struct{}, err error) {
	info, err := os.Stat(f.path)
	if err != nil || !info.Mode().IsRegular() {
		return none, err
	}
	return none, f.read().orNil()
}

func (f *caFile) current() *x509.CertPool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.authorities
}

// credentials holds what one new connection needs to authenticate both sides.
type credentials struct {
	login string // USER:PASSWORD, or empty
	tls   *tls.Config
}

func (c *Client) credentialsFor(host string) (credentials, error) {
	var result credentials
	if c.login != nil {
		ctx, cancel := context.WithTimeout(c.life, lookupTimeout)
		defer cancel()
		login, err := supervise(ctx, &c.supervisors.login, func() (string, error) {
			user, password, err := c.login(ctx)
			if err == nil {
				err = checkLogin(user, password).orNil()
			}
			return user + ":" + password, err
		}, nil)
		if err != nil {
			return result, fmt.Errorf("the login function has failed: %w", err)
		}
		result.login = login
	}
	if c.tls == nil {
		return result, nil
	}
	if result.tls = c.tls.Clone(); result.tls.ServerName == "" {
		result.tls.ServerName = host
	}
	if c.caFile != nil {
		ctx, cancel := context.WithTimeout(c.life, connectTimeout)
		defer cancel()
		if _, err := supervise(ctx, &c.supervisors.caFile, c.caFile.reread, nil); err != nil {
			c.log.Debug("rondo: the last content of the CA file stays in use", "error", err)
		}
		result.tls.RootCAs = c.caFile.current()
	}
	return result, nil
}

// mayGetPlainPassword reports whether a connection to host stays on this machine.
func (c *Client) mayGetPlainPassword(host string, raw net.Conn) bool {
	if c.dialer == nil {
		return isSameMachine(raw.LocalAddr(), raw.RemoteAddr())
	}
	// The program's dialer may reach another machine through a proxy on this one, or the other way round.
	_, isTCP := raw.RemoteAddr().(*net.TCPAddr)
	isLocalHost := host == "localhost" || net.ParseIP(host).IsLoopback()
	return isLocalHost && (!isTCP || isSameMachine(raw.LocalAddr(), raw.RemoteAddr()))
}

func isSameMachine(local, remote net.Addr) bool {
	own, _ := local.(*net.TCPAddr)
	other, _ := remote.(*net.TCPAddr)
	return other != nil && (other.IP.IsLoopback() || own != nil && other.IP.Equal(own.IP))
}
