package rondo

import (
	"context"
	"iter"
	"time"
)

// Store has the methods of a [Keyspace], so that a test can replace them. [NewError] and [NewOutcomeUnknown] make its
// errors.
//
// Later versions may add methods. A replacement keeps compiling if it embeds a Store.
type Store interface {
	Get(ctx context.Context, key string, options ...Option) (Entry, error)
	Put(ctx context.Context, key string, value []byte, options ...Option) (Written, error)
	Delete(ctx context.Context, key string, options ...Option) (Written, error)
	PutIf(ctx context.Context, key string, value []byte, condition Condition, options ...Option) (Change, error)
	DeleteIf(ctx context.Context, key string, condition Condition, options ...Option) (Change, error)
	Add(ctx context.Context, key string, amount int64, options ...Option) (int64, error)
	Update(ctx context.Context, key string, merge func([][]byte) ([]byte, error), options ...Option) ([]byte, error)
	Batch(ctx context.Context, ops []Op, options ...Option) ([]Result, error)
	Keys(ctx context.Context, prefix string, options ...Option) iter.Seq2[string, error]
	Watch(ctx context.Context, keys []string, options ...Option) iter.Seq2[KeyState, error]
	Feed(ctx context.Context, query FeedQuery, options ...Option) iter.Seq2[FeedEvent, error]
	Lock(ctx context.Context, name string, lease time.Duration) (*Lock, error)
	TryLock(ctx context.Context, name string, lease time.Duration) (*Lock, error)
}

var _ Store = (*Keyspace)(nil)

// NewError returns an error of that kind after which nothing has changed, for a test of a program.
func NewError(kind Kind) *Error { return &Error{Kind: kind} }

// NewOutcomeUnknown returns an error that matches its kind and [ErrOutcomeUnknown], for a test of a program. The usual
// kinds are [ErrUnacknowledged], [ErrNoAnswer] and [ErrConnectionLost].
func NewOutcomeUnknown(kind Kind) *Error { return &Error{Kind: kind, outcomeUnknown: true} }

// NewStandbyRefusal returns an error that matches [ErrStandby] and [ErrRejected], for a test of a program.
func NewStandbyRefusal() *Error {
	return &Error{Kind: ErrRejected, message: "refused: " + standbyRefusal, isStandby: true}
}
