package rondo

import (
	"context"
	"iter"
	"time"
)

// FeedQuery selects the keys of a feed, and where it starts. The zero value lists and follows all keys.
type FeedQuery struct {
	Prefix string
	// Cursor resumes an earlier feed with the same keyspace, prefix and part.
	Cursor string
	// FromNow skips the listing of a feed without a cursor. It covers the writes after its first FeedProgress.
	FromNow bool
	// Part, counted from 0, selects one of Parts disjoint sets of keys, so that consumers can share the work.
	Part, Parts uint16
	// ListingCursors asks for FeedListing events.
	ListingCursors bool
}

// FeedEventKind distinguishes the events of a feed.
type FeedEventKind int

// The kinds of events.
const (
	// FeedKey reports a state of a key. It may be repeated, but is never older than the previous one.
	FeedKey FeedEventKind = iota + 1
	// FeedReset begins a listing of all keys: at the start, because the cursor has expired, after a restore, or after
	// a move to another site. Delete the stored cursor then: after a restore, it may not cause the FeedReset again.
	FeedReset
	// FeedLoaded ends the listing, and has a cursor. Keys without an event since FeedReset are absent.
	FeedLoaded
	// FeedProgress has a later cursor.
	FeedProgress
	// FeedListing has a cursor within a listing. A feed that resumes from it continues the listing without a FeedReset,
	// so store it only together with the set of keys that have had no event since the last one.
	FeedListing
)

// FeedEvent is an event of [Keyspace.Feed].
type FeedEvent struct {
	Kind FeedEventKind
	KeyState
	// Cursor may be stored once the earlier events have taken effect.
	Cursor string
}

// Feed yields the changes of all keys that the query selects. A consumer that applies them converges on the cluster's
// data, across restarts, node failures and ring changes. Expiry is not an event: apply [Entry.ExpiresAt].
//
// Errors are as in [Keyspace.Watch]. A cursor of another cluster, keyspace or query gives [ErrRejected]. For
// a client from [ConnectSites], a cursor of another of its sites gives a [FeedReset] instead.
func (k *Keyspace) Feed(ctx context.Context, query FeedQuery, options ...Option) iter.Seq2[FeedEvent, error] {
	return func(yield func(FeedEvent, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		f := feed{follower: newFollower(ctx, k.begin(ctx, options))}
		f.fatal = f.init(query)
		for f.end() == nil {
			stalled := f.turn(time.Now())
			for _, event := range f.events {
				if !yield(event, nil) {
					return
				}
			}
			if f.events = nil; stalled != nil && !yield(FeedEvent{}, stalled) {
				return
			}
			if f.end() == nil {
				f.wait()
			}
		}
		yield(FeedEvent{}, f.end())
	}
}
