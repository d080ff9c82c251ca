package rondo

import (
	"cmp"
	"context"
	"crypto/tls"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"
)

// ConnectURL is [ConnectSites] with the addresses and settings of a URL. The options take precedence.
//
//	rondo://[USER[:PASSWORD]@]HOST[:PORT][,HOST[:PORT]...][?cacert=FILE&rack=NAME&timeout=5s]
//
// A semicolon begins the addresses of a further site: rondo://a1,a2;b1,b2.
//
// The parameters stand for [WithCAFile], [WithRack] and [WithTimeout]; any other is an error. The scheme rondos uses
// TLS also without cacert, and then trusts the system's authorities. A user without a password takes it from the
// variable RONDO_PASSWORD. Percent-encode / ? # @ % and & within a part; a plus sign stands for itself.
//
// An invalid URL gives [ErrBadInput]. No error quotes it.
func ConnectURL(ctx context.Context, url string, options ...ClientOption) (*Client, error) {
	sites, configured, err := parseURL(url)
	if err != nil {
		return nil, err
	}
	return ConnectSites(ctx, sites, append(configured, options...)...)
}

// ConnectEnv is [ConnectSites] with the variables of the environment. The options take precedence.
//
//   - RONDO_ADDR: the addresses, separated by commas; by default 127.0.0.1:7600
//   - RONDO_SITES: in place of RONDO_ADDR, such lists for several sites, separated by semicolons
//   - RONDO_USER and RONDO_PASSWORD: both or none, as in [WithLogin]
//   - RONDO_CACERT: the path for [WithCAFile]
//
// White space around a value is ignored, and an empty variable counts as not set.
func ConnectEnv(ctx context.Context, options ...ClientOption) (*Client, error) {
	sites, configured, err := parseEnvironment()
	if err != nil {
		return nil, err
	}
	return ConnectSites(ctx, sites, append(configured, options...)...)
}

func parseEnvironment() (sites [][]string, options []ClientOption, err *Error) {
	name, lists := "RONDO_ADDR", []string{cmp.Or(variable("RONDO_ADDR"), "127.0.0.1")}
	if text := variable("RONDO_SITES"); text != "" {
		name, lists = "RONDO_SITES", strings.Split(text, ";")
	}
	// A password may have a comma, so the check comes before the split.
	if slices.ContainsFunc(lists, mayHavePassword) {
		return nil, nil, failure(ErrBadInput, "%s has addresses of the form HOST[:PORT], not a URL or a login", name)
	}
	isBlank := func(address string) bool { return strings.TrimSpace(address) == "" }
	for _, list := range lists {
		sites = append(sites, slices.DeleteFunc(strings.Split(list, ","), isBlank))
	}
	user, password := variable("RONDO_USER"), variable("RONDO_PASSWORD")
	if (user == "") != (password == "") {
		return nil, nil, failure(ErrBadInput, "a login needs both RONDO_USER and RONDO_PASSWORD")
	}
	if user != "" {
		options = append(options, WithLogin(user, password))
	}
	if path := variable("RONDO_CACERT"); path != "" {
		options = append(options, WithCAFile(path))
	}
	return sites, options, nil
}

func variable(name string) string { return strings.TrimSpace(os.Getenv(name)) }

func mayHavePassword(address string) bool {
	return strings.Contains(address, "@") || strings.Contains(address, "://")
}

// parseURL does not use url.Parse, which refuses lists of hosts, and quotes the password in its errors.
func parseURL(text string) (sites [][]string, options []ClientOption, err *Error) {
	scheme, rest, _ := strings.Cut(strings.TrimSpace(text), "://")
	if scheme = strings.ToLower(scheme); scheme == "rondos" {
		options = append(options, WithTLS(&tls.Config{}))
	} else if scheme != "rondo" {
		return nil, nil, failure(ErrBadInput, "a URL begins with rondo:// or rondos://")
	}
	authority, query, _ := strings.Cut(rest, "?")
	authority = strings.TrimSuffix(authority, "/")
	// Any of these could put a part of the password into a host or a parameter.
	if strings.ContainsAny(authority, "/#") || strings.ContainsAny(query, "@#") {
		return nil, nil, failure(ErrBadInput, "a URL has no path or fragment: percent-encode / ? # and @ in its parts")
	}
	if at := strings.LastIndex(authority, "@"); at >= 0 {
		login, err := parseLogin(authority[:at])
		if err != nil {
			return nil, nil, err
		}
		options, authority = append(options, login), authority[at+1:]
	}
	for _, list := range strings.Split(authority, ";") {
		sites = append(sites, strings.Split(list, ","))
	}
	for i, address := range slices.Concat(sites...) {
		if _, err := withPort(address); err != nil {
			return nil, nil, failure(ErrBadInput, "address %d of the URL is not HOST or HOST:PORT", i+1)
		}
	}
	parameters, err := parseParameters(query)
	return sites, append(options, parameters...), err
}

func parseLogin(text string) (ClientOption, *Error) {
	user, password, hasPassword := strings.Cut(text, ":")
	if err := cmp.Or(unescape(&user), unescape(&password)); err != nil {
		return nil, err
	}
	if !hasPassword {
		if password = variable("RONDO_PASSWORD"); password == "" {
			return nil, failure(ErrBadInput, "the URL has a user without a password: add it, or set RONDO_PASSWORD")
		}
	}
	return WithLogin(user, password), nil
}

func parseParameters(query string) (options []ClientOption, err *Error) {
	if query == "" {
		return nil, nil
	}
	seen := map[string]bool{}
	for _, parameter := range strings.Split(query, "&") {
		name, value, _ := strings.Cut(parameter, "=")
		if value == "" || seen[name] {
			return nil, failure(ErrBadInput, "each parameter of a URL has the form NAME=VALUE, and appears once")
		}
		if seen[name], err = true, unescape(&value); err != nil {
			return nil, err
		}
		switch name {
		case "cacert":
			options = append(options, WithCAFile(value))
		case "rack":
			options = append(options, WithRack(value))
		case "timeout":
			timeout, err := time.ParseDuration(value)
			if err != nil {
				return nil, failure(ErrBadInput, "the timeout of a URL is a number with a unit, such as 500ms or 5s")
			}
			options = append(options, WithTimeout(timeout))
		default:
			return nil, failure(ErrBadInput, "a URL has the parameters cacert, rack and timeout, not %q", name)
		}
	}
	return options, nil
}

func unescape(part *string) *Error {
	text, err := url.PathUnescape(*part)
	if err != nil {
		return failure(ErrBadInput, "a percent sign in a URL must be written as %%25")
	}
	*part = text
	return nil
}
