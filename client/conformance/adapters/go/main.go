// The adapter of the Go client for the conformance suite.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	rondo "rondo.example/rondo.git/client/go"
)

var (
	client atomic.Pointer[rondo.Client]
	// earlier holds the clients that stay open, and is guarded by connecting.
	earlier    []*rondo.Client
	connecting sync.Mutex
	// handles holds locks, and the functions that return the next event of a watch or feed.
	handles     sync.Map
	ctx         = context.Background()
	errCallback = rondo.NewError("callback")
)

type fields = url.Values

func main() {
	lines := bufio.NewScanner(os.Stdin)
	lines.Buffer(nil, 8<<20)
	for lines.Scan() {
		words := strings.Fields(lines.Text())
		go func() {
			// One field at a time: a batch has more of them than Go allows in a query.
			in := fields{}
			for _, word := range words[2:] {
				field, err := url.ParseQuery(word)
				if err != nil {
					panic(err)
				}
				for name, values := range field {
					in[name] = append(in[name], values...)
				}
			}
			status, out := "ok", fields{}
			if err := run(words[1], in, out); err != nil {
				status, out = "error", fields{"kind": {kindOf(err)}, "changed": {"nothing"}, "message": {err.Error()}}
				if errors.Is(err, rondo.ErrOutcomeUnknown) {
					out.Set("changed", "perhaps")
				}
				if errors.Is(err, rondo.ErrStandby) {
					out.Set("standby", "1")
				}
				if delay := err.(*rondo.Error).RetryAfter; delay > 0 {
					out.Set("retry_after", fmt.Sprint(delay.Milliseconds()))
				}
			}
			fmt.Println(words[0], status, strings.NewReplacer("&", " ", "+", "%20").Replace(out.Encode()))
		}()
	}
}

func run(command string, in, out fields) error {
	if command == "connect" {
		out["feature"] = []string{"keep_expiry", "limits", "listing", "max_connections", "refresh", "stalls"}
		return connect(in)
	}
	keys, key, value := keyspace(in), in.Get("key"), []byte(in.Get("value"))
	switch command {
	case "get":
		entry, err := keys.Get(ctx, key)
		addEntry(out, entry)
		return err
	case "put":
		written, err := keys.Put(ctx, key, value, rondo.Replacing(rondo.Version(in.Get("context"))))
		out.Set("context", string(written.Version))
		return err
	case "delete":
		_, err := keys.Delete(ctx, key, rondo.Replacing(rondo.Version(in.Get("context"))))
		return err
	case "cas":
		return compareAndSet(keys, in, out)
	case "add":
		sum, err := keys.Add(ctx, key, int64(number(in, "amount")))
		out.Set("sum", fmt.Sprint(sum))
		return err
	case "append":
		return appendItem(keys, in)
	case "batch":
		batch(keys, in, out)
	case "keys":
		for key, err := range keys.Keys(ctx, in.Get("prefix")) {
			if err != nil {
				return err
			}
			out.Add("key", key)
		}
		slices.Sort(out["key"])
	case "lock":
		return lock(keys, in, out)
	case "unlock":
		held, _ := handles.LoadAndDelete(in.Get("as"))
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		if in.Has("cancelled") {
			cancel()
		}
		return held.(*rondo.Lock).Release(ctx)
	case "lost":
		held, _ := handles.Load(in.Get("as"))
		<-held.(*rondo.Lock).Context().Done()
	case "watch":
		follow(in, keys.Watch(ctx, in["key"]), addState)
	case "feed":
		query := rondo.FeedQuery{Prefix: in.Get("prefix"), Cursor: in.Get("cursor"), FromNow: in.Has("now")}
		query.Part, query.Parts = uint16(number(in, "part")), uint16(number(in, "parts"))
		query.ListingCursors = in.Has("listing")
		follow(in, keys.Feed(ctx, query), func(out fields, event rondo.FeedEvent) {
			names := map[rondo.FeedEventKind]string{
				rondo.FeedReset: "reset", rondo.FeedLoaded: "loaded", rondo.FeedProgress: "progress",
				rondo.FeedListing: "listing",
			}
			if event.Kind == rondo.FeedKey {
				addState(out, event.KeyState)
			} else {
				out["event"], out["cursor"] = []string{names[event.Kind]}, []string{event.Cursor}
			}
		})
	case "next":
		next, _ := handles.Load(in.Get("as"))
		return next.(func(fields, bool) error)(out, in.Has("stalls"))
	default:
		panic("unknown command " + command)
	}
	return nil
}

func connect(in fields) error {
	connecting.Lock()
	defer connecting.Unlock()
	options := []rondo.ClientOption{rondo.WithLogger(slog.New(slog.NewTextHandler(io.Discard, nil)))}
	options = append(options, rondo.WithRack(in.Get("rack")), rondo.WithMaxConnections(int(number(in, "max_connections"))))
	if in.Has("password_file") {
		options = append(options, rondo.WithLoginFunc(func(context.Context) (string, string, error) {
			password, err := os.ReadFile(in.Get("password_file"))
			return in.Get("user"), strings.TrimSpace(string(password)), err
		}))
	} else if in.Has("user") {
		options = append(options, rondo.WithLogin(in.Get("user"), in.Get("password")))
	}
	if in.Has("ca") {
		options = append(options, rondo.WithCAFile(in.Get("ca")))
	}
	var sites [][]string
	for _, site := range in["site"] {
		sites = append(sites, strings.Split(site, ","))
	}
	if sites == nil {
		sites = [][]string{in["address"]}
	}
	connected, err := rondo.ConnectSites(ctx, sites, options...)
	if old := client.Swap(connected); old != nil {
		earlier = append(earlier, old)
	}
	if !in.Has("keep") {
		for _, old := range earlier {
			old.Close()
		}
		earlier = nil
	}
	return err
}

func keyspace(in fields) *rondo.Keyspace {
	level := map[string]rondo.Level{"one": rondo.One, "quorum": rondo.Quorum, "all": rondo.All}[in.Get("level")]
	level += rondo.Level(number(in, "level"))
	options := []rondo.Option{rondo.R(level), rondo.W(level)}
	for name, option := range map[string]rondo.Option{
		"keep_expiry": rondo.KeepExpiry(),
		"strict":      rondo.Strict(),
		"repeatable":  rondo.Repeatable(),
		"timeout":     rondo.Timeout(millis(in, "timeout")),
		"ttl":         rondo.TTL(millis(in, "ttl")),
	} {
		if in.Has(name) {
			options = append(options, option)
		}
	}
	return client.Load().Keyspace(append(in["keyspace"], "default")[0], options...)
}

func compareAndSet(keys *rondo.Keyspace, in, out fields) (err error) {
	var change rondo.Change
	condition := rondo.IfAbsent()
	if in.Has("expected") {
		condition = rondo.IfValue([]byte(in.Get("expected")))
	}
	if in.Has("value") {
		change, err = keys.PutIf(ctx, in.Get("key"), []byte(in.Get("value")), condition)
	} else {
		change, err = keys.DeleteIf(ctx, in.Get("key"), condition)
	}
	out.Set("applied", map[bool]string{false: "0", true: "1"}[change.Applied])
	if change.Current != nil {
		out.Set("value", string(change.Current))
	}
	return err
}

func appendItem(keys *rondo.Keyspace, in fields) (err error) {
	defer func() {
		if value := recover(); value == errCallback {
			err = errCallback
		} else if value != nil {
			panic(value)
		}
	}()
	_, err = keys.Update(ctx, in.Get("key"), func(values [][]byte) ([]byte, error) {
		if in.Has("fail") {
			panic(errCallback)
		}
		items := []string{in.Get("item")}
		for _, value := range values {
			items = append(items, strings.Fields(string(value))...)
		}
		slices.Sort(items)
		return []byte(strings.Join(slices.Compact(items), " ")), nil
	})
	return err
}

func batch(keys *rondo.Keyspace, in, out fields) {
	var ops []rondo.Op
	for i, key := range in["key"] {
		switch in.Get("op") {
		case "get":
			ops = append(ops, rondo.GetOp(key))
		case "put":
			ops = append(ops, rondo.PutOp(key, []byte(in["value"][i]), nil))
		default:
			ops = append(ops, rondo.DeleteOp(key, nil))
		}
	}
	results, _ := keys.Batch(ctx, ops)
	for _, result := range results {
		switch {
		case errors.Is(result.Err, rondo.ErrOutcomeUnknown):
			out.Add("result", "?"+kindOf(result.Err))
		case result.Err != nil:
			out.Add("result", "!"+kindOf(result.Err))
		case in.Get("op") != "get":
			out.Add("result", "stored")
		case result.Entry.Found():
			out.Add("result", string(result.Entry.Value()))
		default:
			out.Add("result", "absent")
		}
	}
}

func lock(keys *rondo.Keyspace, in, out fields) error {
	acquire, wait := keys.TryLock, time.Hour
	if millis(in, "wait") > 0 {
		acquire, wait = keys.Lock, millis(in, "wait")
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	held, err := acquire(ctx, in.Get("key"), millis(in, "lease"))
	if err == nil {
		handles.Store(in.Get("as"), held)
		out.Set("fence", fmt.Sprint(held.Fence()))
	}
	return err
}

func follow[E any](in fields, events iter.Seq2[E, error], add func(fields, E)) {
	next, _ := iter.Pull2(events)
	handles.Store(in.Get("as"), func(out fields, reportsStalls bool) error {
		for {
			if event, err, _ := next(); reportsStalls || !rondo.IsRetryable(err) {
				add(out, event)
				return err
			}
		}
	})
}

func addState(out fields, state rondo.KeyState) {
	out["event"], out["key"] = []string{"key"}, []string{state.Key}
	addEntry(out, state.Entry)
}

func addEntry(out fields, entry rondo.Entry) {
	for _, value := range entry.Values {
		out.Add("value", string(value))
	}
	out.Set("context", string(entry.Version))
	if !entry.ExpiresAt.IsZero() {
		out.Set("expires", fmt.Sprint(entry.ExpiresAt.UnixMilli()))
	}
}

func kindOf(err error) string {
	var e *rondo.Error
	errors.As(err, &e)
	return string(e.Kind)
}

// number returns 0 for a field that is absent or not a number.
func number(in fields, name string) int {
	n, _ := strconv.Atoi(in.Get(name))
	return n
}

func millis(in fields, name string) time.Duration {
	return time.Duration(number(in, name)) * time.Millisecond
}
