package rondo_test

import (
	"context"
	"crypto/tls"
	"iter"
	"log/slog"
	"reflect"
	"testing"
	"time"

	. "rondo.example/rondo.git/client/go"
)

// This file compiles only while the functions of version 0.3.0 keep their types.
var (
	_ func(context.Context, []string, ...ClientOption) (*Client, error) = Connect
	_ func(string, string) ClientOption                                 = WithLogin
	_ func(*tls.Config) ClientOption                                    = WithTLS
	_ func(*slog.Logger) ClientOption                                   = WithLogger
	_ func(Hooks) ClientOption                                          = WithHooks
	_ func(int) ClientOption                                            = WithAttempts
	_ func(Version) Option                                              = Replacing
	_ func() Condition                                                  = IfAbsent
	_ func([]byte) Condition                                            = IfValue
	_ func(Version) Condition                                           = IfVersion
	_ func(string) Op                                                   = GetOp
	_ func(string, []byte, Version) Op                                  = PutOp
	_ func(string, Version) Op                                          = DeleteOp
	_ func(error) bool                                                  = IsRetryable
	_ []byte                                                            = Version{}

	_ = []func(string) ClientOption{WithCAFile, WithRack}
	_ = []func(Level) Option{R, W}
	_ = []func() Option{Strict, Sloppy, KeepExpiry, Repeatable}
	_ = []func(time.Duration) Option{Timeout, TTL}

	_ interface {
		Close() error
		Keyspace(string, ...Option) *Keyspace
		Ping(context.Context) error
		String() string
	} = (*Client)(nil)

	_ interface {
		Get(context.Context, string, ...Option) (Entry, error)
		Put(context.Context, string, []byte, ...Option) (Written, error)
		Delete(context.Context, string, ...Option) (Written, error)
		PutIf(context.Context, string, []byte, Condition, ...Option) (Change, error)
		DeleteIf(context.Context, string, Condition, ...Option) (Change, error)
		Add(context.Context, string, int64, ...Option) (int64, error)
		Update(context.Context, string, func([][]byte) ([]byte, error), ...Option) ([]byte, error)
		Batch(context.Context, []Op, ...Option) ([]Result, error)
		Keys(context.Context, string, ...Option) iter.Seq2[string, error]
		Watch(context.Context, []string, ...Option) iter.Seq2[KeyState, error]
		Feed(context.Context, FeedQuery, ...Option) iter.Seq2[FeedEvent, error]
		Lock(context.Context, string, time.Duration) (*Lock, error)
		TryLock(context.Context, string, time.Duration) (*Lock, error)
	} = (*Keyspace)(nil)

	_ interface {
		Fence() uint64
		Context() context.Context
		Held() bool
		Release(context.Context) error
	} = (*Lock)(nil)

	_ = Error{Kind: ErrBusy, Address: "", RetryAfter: time.Second}
)

// A further field would break the literals that do not name their fields.
func TestStructsKeepTheFieldsOfVersion030(t *testing.T) {
	for value, expected := range map[any]string{
		(*Hooks)(nil):     "Call Retry Hedge Connection ",
		(*Entry)(nil):     "Values Version ExpiresAt Receipt ",
		(*Written)(nil):   "Version Siblings Receipt ",
		(*Change)(nil):    "Applied Current Version Receipt ",
		(*Receipt)(nil):   "Epoch Coordinator Replicas Required Answered Strict ",
		(*Result)(nil):    "Entry Written Err ",
		(*KeyState)(nil):  "Key Entry ",
		(*FeedQuery)(nil): "Prefix Cursor FromNow Part Parts ListingCursors ",
		(*FeedEvent)(nil): "Kind KeyState Cursor ",
	} {
		structure, fields := reflect.TypeOf(value).Elem(), ""
		for i := range structure.NumField() {
			fields += structure.Field(i).Name + " "
		}
		if fields != expected {
			t.Errorf("%v has the fields %s", structure, fields)
		}
	}
}
