package rondo

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// describe applies a parsed configuration.
func describe(sites [][]string, options []ClientOption, err *Error) string {
	var s settings
	for _, option := range options {
		must(0, option(&s).orNil())
	}
	var user, password string
	if s.login != nil {
		user, password, _ = s.login(ctx)
	}
	lists := fmt.Sprint(must(sites, err.orNil()))
	return fmt.Sprintf("%s %s:%s tls=%v rack=%s %v", lists[1:len(lists)-1], user, password, s.tls != nil, s.rack,
		s.timeout)
}

var noDialer = WithDialer(func(context.Context, string, string) (net.Conn, error) { return nil, net.ErrClosed })

func setEnvironment(t *testing.T, addresses, user, password, caFile string) {
	t.Setenv("RONDO_ADDR", addresses)
	t.Setenv("RONDO_SITES", "")
	t.Setenv("RONDO_USER", user)
	t.Setenv("RONDO_PASSWORD", password)
	t.Setenv("RONDO_CACERT", caFile)
}

func TestAURLGivesAddressesAndSettings(t *testing.T) {
	setEnvironment(t, "unused", "unused", "variable\n", "unused")
	for text, expected := range map[string]string{
		"rondo://a":                             "[a] : tls=false rack= 0s",
		" RONDOS://a_1:1,[::1]:2,b/? \n":        "[a_1:1 [::1]:2 b] : tls=true rack= 0s",
		"rondo://shop@a?rack=x+%26&timeout=.5s": "[a] shop:variable tls=false rack=x+& 500ms",
		"rondo://shop:;@a,b;c:1":                "[a b] [c:1] shop:; tls=false rack= 0s",
		"rondo://shop:@a":                       "[a] shop: tls=false rack= 0s",
		"rondo://s%40p:+:,@%2F%3F%23%25@a,b":    "[a b] s@p:+:,@/?#% tls=false rack= 0s",
	} {
		if got := describe(parseURL(text)); got != expected {
			t.Errorf("%q became %s", text, got)
		}
	}
}

func TestAnInvalidURLIsRefusedWithoutItsPassword(t *testing.T) {
	setEnvironment(t, "", "", "", "")
	for _, text := range []string{
		"", "a:1", "redis://shop:hunter2@a", "shop:hunter2@a", "rondo://", "rondo://a,", "rondo://a/keyspace",
		"rondo://shop:hunter2", "rondo://shop:hunter2@", "rondo://shop:hunter2@a:port", "rondo://:hunter2@a",
		"rondo://shop:hunter2%@a", "rondo://shop:1/hunter2@a", "rondo://shop:1?hunter2=@a", "rondo://shop:1#hunter2@a",
		"rondo://hunter2@a", "rondo://a?password=hunter2", "rondo://a?hunter2", "rondo://a?rack=",
		"rondo://a?rack=x&rack=y", "rondo://a?timeout=5", "rondo://a?timeout=0s", "rondo://a?timeout=2m",
		"rondo://shop:hunter2@a?cacert=go.mod", "rondo://a;", "rondo://shop:hunter2;a",
	} {
		_, err := ConnectURL(ctx, text, quiet, noDialer)
		if !errors.Is(err, ErrBadInput) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func TestTheEnvironmentGivesAddressesAndALogin(t *testing.T) {
	setEnvironment(t, " ", "", "", "")
	if got := describe(parseEnvironment()); got != "[127.0.0.1] : tls=false rack= 0s" {
		t.Error(got)
	}
	setEnvironment(t, "a,b:1,", "shop", "hunter2\r\n", "")
	if got := describe(parseEnvironment()); got != "[a b:1] shop:hunter2 tls=false rack= 0s" {
		t.Error(got)
	}
	for _, wrong := range [][3]string{{"a", "shop", ""}, {"a", "", "hunter2"}, {"shop:hunter2,x@a"}, {","}} {
		setEnvironment(t, wrong[0], wrong[1], wrong[2], "")
		_, err := ConnectEnv(ctx, quiet, noDialer)
		if !errors.Is(err, ErrBadInput) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: %v", wrong, err)
		}
	}
}

func TestSitesInTheEnvironmentReplaceItsAddresses(t *testing.T) {
	setEnvironment(t, "unused", "", "", "")
	t.Setenv("RONDO_SITES", "a,b:1;c,")
	if got := describe(parseEnvironment()); got != "[a b:1] [c] : tls=false rack= 0s" {
		t.Error(got)
	}
	for _, wrong := range []string{"a;", "a; ;b", "shop:hunter2;x@a", "a;b;c;d;e;f;g;h;i;j"} {
		t.Setenv("RONDO_SITES", wrong)
		_, err := ConnectEnv(ctx, quiet, noDialer)
		if !errors.Is(err, ErrBadInput) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: %v", wrong, err)
		}
	}
}

func TestAURLAndTheEnvironmentLogInOverTLSAndYieldToOptions(t *testing.T) {
	node, path := startFakeNode(t), filepath.Join(t.TempDir(), "ca.pem")
	must(0, os.WriteFile(path, node.renewCertificate(), 0o600))
	setEnvironment(t, node.address, "env", "1", path)
	text := "rondo://url:2@" + node.address + "?timeout=7s&cacert=" + url.PathEscape(path)
	for _, c := range []struct {
		login   string
		timeout time.Duration
		connect func() (*Client, error)
	}{
		{"env:1", timeoutDefault, func() (*Client, error) { return ConnectEnv(ctx, quiet) }},
		{"url:2", 7 * time.Second, func() (*Client, error) { return ConnectURL(ctx, text, quiet) }},
		{"own:3", timeoutDefault, func() (*Client, error) { return ConnectEnv(ctx, quiet, WithLogin("own", "3")) }},
		{"url:2", time.Second, func() (*Client, error) { return ConnectURL(ctx, text, WithTimeout(time.Second)) }},
	} {
		var client *Client
		eventually(t, "connected", func() bool { client, _ = c.connect(); return client != nil })
		if client.Close(); !node.hasLogin(c.login) || client.Keyspace("default").options.timeout != c.timeout {
			t.Error(c.login, c.timeout)
		}
	}
	eventually(t, "untrusted by the system", func() bool {
		return errors.Is(errorOf(ConnectURL(ctx, "rondos://"+node.address, quiet)), ErrRejected)
	})
}
