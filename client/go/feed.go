package rondo

import (
	"context"
	"iter"
	"math"
	"math/big"
	"slices"
	"time"

	"rondo.example/rondo.git/client/go/internal/xxh3"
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
}

// FeedEventKind distinguishes the events of a feed.
type FeedEventKind int

// The kinds of events.
const (
	// FeedKey reports a state of a key. It may be repeated, but is never older than the previous one.
	FeedKey FeedEventKind = iota + 1
	// FeedReset begins a listing of all keys: at the start, or because the cursor has expired.
	FeedReset
	// FeedLoaded ends the listing, and has a cursor. Keys without an event since FeedReset are absent.
	FeedLoaded
	// FeedProgress has a later cursor.
	FeedProgress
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
// Errors are as in [Keyspace.Watch]. A cursor of another cluster, keyspace or query gives [ErrRejected].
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

// feed follows every shard of every member.
//
//	starting ──enough shards have a watermark──► listing ──Loaded──► following ◄── with a cursor
//	    ▲                                           │                    │
//	    ╰───────────────Reset: the floor has expired┴────────────────────╯
//
// A stream polls again only when all keys of its last reply are read. Only then does its watermark advance.
type feed struct {
	follower
	// selection is the encoded keyspace, prefix and token range.
	selection []byte
	stage     feedStage
	lists     bool
	resume    *feedCursor
	// floor is a watermark that all members of one epoch have reached.
	floor watermark
	// states has two generations of the digests of recently read keys.
	states      [2]map[string][2]uint64
	statesBytes int
	hasAdvanced bool
	progressAt  time.Time
	events      []FeedEvent
}

type feedStage int

const (
	starting feedStage = iota
	listing
	following
)

// Statuses of a reply to a feed.
const (
	feedPartial byte = iota + 1
	feedComplete
	feedExpired
	feedRecreated
)

type feedStream struct {
	node      uint32
	shards    uint16
	isListing bool
	// ahead is the watermark of the last reply, and done the latest one whose keys are all read.
	ahead, done watermark
	// completeIn is the epoch of the last complete reply. Long polls would delay the first one of an epoch.
	completeIn uint64
}

func (f *feed) init(query FeedQuery) *Error {
	parts := max(query.Parts, 1)
	if query.Part >= parts {
		return failure(ErrBadInput, "there is no part %d of %d: parts are counted from 0", query.Part, parts)
	}
	if err := f.checkPrefix(query.Prefix); err != nil {
		return err
	}
	f.selection = appendTokenRange(appendSized(appendSized(nil, f.keyspace), query.Prefix), query.Part, parts)
	_, err := f.client.keyspaceInfo(f.ctx, f.keyspace, f.deadline)
	if err != nil {
		return err
	}
	if query.Cursor == "" {
		f.restart(!query.FromNow)
		return nil
	}
	if f.resume, err = parseCursor(query.Cursor); err != nil {
		return err
	}
	if f.resume.clusterID != f.client.clusterID || f.resume.selection != xxh3.Sum64(f.selection) {
		return failure(ErrRejected, "the cursor belongs to another cluster, keyspace, prefix or part: start without it")
	}
	f.stage, f.floor = following, f.resume.floor
	return nil
}

func (f *feed) restart(lists bool) {
	f.dropStreams(everyStream)
	f.stage, f.lists, f.routed, f.states, f.statesBytes = starting, lists, nil, [2]map[string][2]uint64{}, 0
	if lists {
		f.events = append(f.events, FeedEvent{Kind: FeedReset})
	}
}

// turn queues the events and sends the requests that are due, and returns the error of a stall.
func (f *feed) turn(now time.Time) *Error {
	if f.client.topology.Load().epoch < f.floor.epoch {
		// The cursor comes from a client with a later topology.
		f.client.refreshSoon(nil)
		if f.isDue(now.Add(refreshInterval), now); now.Before(f.deadline) {
			return nil
		}
		return f.stall(refusal(refusalEpochTooOld, ""), now)
	}
	if f.reroute() {
		f.createStreams()
	}
	if f.fatal != nil {
		return nil
	}
	f.advance(now)
	var stalled *Error
	down := map[int]bool{}
	for _, s := range f.streams {
		if err := f.downBy(s, now); err != nil {
			if down[s.member] = true; len(down) > f.copies/2 {
				stalled = err
			}
		}
		if !s.isPolling && len(s.unread) == 0 && f.isDue(s.pollFailures.retryAt, now) {
			f.pollFeed(s)
		}
	}
	f.startReads(now, f.onState)
	return f.stall(stalled, now)
}

// createStreams drops all positions, because a scan that continued from one would miss the vnodes that a shard gains.
func (f *feed) createStreams() {
	known := map[[3]uint32]watermark{}
	for _, s := range f.streams {
		if !s.isListing {
			known[[3]uint32{s.node, uint32(s.shard), uint32(s.shards)}] = s.done
		}
	}
	f.dropStreams(everyStream)
	for member, m := range f.routed.members {
		shards := f.shardsOf(member)
		for shard := range shards {
			mark, ok := known[[3]uint32{m.id, uint32(shard), uint32(shards)}]
			if f.resume != nil {
				mark = f.resume.watermarkOf(m.id)
			} else if !ok && f.stage != starting {
				mark = f.floor
			}
			f.addStream(member, shard).feedStream = feedStream{node: m.id, shards: shards, ahead: mark, done: mark}
		}
	}
	if f.resume = nil; f.stage == listing {
		f.addListings()
	}
}

func (f *feed) addListings() {
	for _, s := range f.streams {
		f.addStream(s.member, s.shard).feedStream = feedStream{node: s.node, shards: s.shards, isListing: true}
	}
}

// advance moves watermarks, floor and stage past all replies whose keys are read.
func (f *feed) advance(now time.Time) {
	lowest, isOneEpoch := watermark{math.MaxUint64, math.MaxUint64}, true
	for _, s := range f.streams {
		if s.isListing {
			continue
		}
		if len(s.unread) == 0 && s.done != s.ahead {
			s.done, f.hasAdvanced = s.ahead, true
		}
		if isOneEpoch = isOneEpoch && s.done.epoch == f.routed.epoch; s.done != (watermark{}) {
			lowest = watermark{min(lowest.epoch, s.done.epoch), min(lowest.time, s.done.time)}
		}
	}
	if isOneEpoch {
		f.floor = lowest
	}
	isUnstarted := func(s *stream) bool { return s.done == watermark{} }
	if f.stage == starting && f.mayLeaveOut(isUnstarted) {
		f.floor, f.stage = lowest, following
		for _, s := range f.streams {
			if isUnstarted(s) {
				s.position, s.ahead, s.done = nil, lowest, lowest
			}
		}
		if f.lists {
			f.stage = listing
			f.addListings()
		}
	}
	isUnlisted := func(s *stream) bool { return s.isListing && (s.completeIn == 0 || len(s.unread) > 0) }
	if f.stage == listing && f.mayLeaveOut(isUnlisted) {
		f.stage = following
		f.dropStreams(func(s *stream) bool { return s.isListing })
		f.events = append(f.events, FeedEvent{Kind: FeedLoaded, Cursor: f.cursor()})
	}
	if f.stage == following && f.hasAdvanced && f.isDue(f.progressAt, now) {
		f.hasAdvanced, f.progressAt = false, now.Add(progressInterval)
		f.events = append(f.events, FeedEvent{Kind: FeedProgress, Cursor: f.cursor()})
	}
}

// mayLeaveOut reports whether the streams that match are all failing, and belong to so few members that each majority
// of a key's replicas includes another one.
func (f *feed) mayLeaveOut(matches func(*stream) bool) bool {
	members := map[int]bool{}
	for _, s := range f.streams {
		if matches(s) {
			if members[s.member] = true; !s.isFailing() {
				return false
			}
		}
	}
	return len(members) <= f.copies/2
}

func (f *feed) pollFeed(s *stream) {
	filter := le.AppendUint32(append([]byte{2}, f.selection...), s.node)
	filter = le.AppendUint16(le.AppendUint16(filter, s.shard), s.shards)
	filter = le.AppendUint32(filter, uint32(min(max(feedBytes/len(f.streams), feedReplyBytesMin), feedReplyBytesMax)))
	var wait time.Duration
	isFirst := !s.isListing && s.ahead == watermark{}
	switch {
	case s.isListing && s.completeIn == 0:
		filter = append(filter, 2)
	case isFirst:
		filter, wait = append(filter, 1), backoffFirst
	case s.isListing || f.stage == starting:
		return
	default:
		filter = le.AppendUint64(le.AppendUint64(append(filter, 3), s.ahead.epoch), s.ahead.time)
		if filter = le.AppendUint64(filter, f.floor.time); s.completeIn == f.routed.epoch {
			wait = pollWait
		}
	}
	f.poll(s, wait, filter, func(c changes) {
		if isFirst && f.stage != starting {
			// The stream was left out of the start. This later position would skip the changes since the floor.
			s.position = nil
			return
		}
		f.onChanges(s, c, isFirst)
	})
}

func (f *feed) onChanges(s *stream, c changes, isFirst bool) {
	switch c.status {
	case feedPartial:
	case feedComplete:
		if !isFirst {
			s.completeIn = c.epoch
		}
	case feedExpired:
		f.restart(true)
		return
	case feedRecreated:
		f.fatal = failure(ErrRejected, "the keyspace was dropped and created again: start without a cursor")
		return
	default:
		f.fatal = failure(ErrProtocol, "a reply to a feed has the status %d", c.status)
		return
	}
	if c.watermark != 0 {
		s.ahead = watermark{c.epoch, c.watermark}
	}
	for key, digest := range c.digests {
		state, ok := f.state(key)
		f.notify(s, key, notice{digest: digest, isAny: s.isListing}, ok && (s.isListing || state[0] == digest))
	}
}

func (f *feed) state(key string) ([2]uint64, bool) {
	state, ok := f.states[0][key]
	if !ok {
		state, ok = f.states[1][key]
	}
	return state, ok
}

func (f *feed) onState(key string, state keyState) bool {
	if old, ok := f.state(key); !ok || old[1] != state.liveDigest {
		f.events = append(f.events, FeedEvent{Kind: FeedKey, KeyState: KeyState{key, state.entry}})
	}
	if f.states[0] == nil || f.statesBytes > feedStatesBytesMax {
		f.states, f.statesBytes = [2]map[string][2]uint64{{}, f.states[0]}, 0
	}
	f.states[0][key] = [2]uint64{state.digest, state.liveDigest}
	f.statesBytes += feedStateBytes + len(key)
	return true
}

func (f *feed) cursor() string {
	times := make([]memberTime, len(f.routed.members))
	for i, m := range f.routed.members {
		times[i] = memberTime{m.id, math.MaxUint64}
	}
	for _, s := range f.streams {
		times[s.member].time = min(times[s.member].time, s.done.time)
	}
	c := feedCursor{clusterID: f.client.clusterID, selection: xxh3.Sum64(f.selection), floor: f.floor}
	c.setTimes(times)
	return c.String()
}

// appendTokenRange appends the first and the last token of one of several equal parts of the ring.
func appendTokenRange(out []byte, part, parts uint16) []byte {
	one := big.NewInt(1)
	highest := new(big.Int).Sub(new(big.Int).Lsh(one, 128), one)
	size := new(big.Int).Div(highest, big.NewInt(int64(parts)))
	first := new(big.Int).Mul(size.Add(size, one), big.NewInt(int64(part)))
	last := highest
	if part+1 < parts {
		last = new(big.Int).Add(first, size.Sub(size, one))
	}
	for _, token := range [...]*big.Int{first, last} {
		out = append(out, token.FillBytes(make([]byte, 16))...)
		slices.Reverse(out[len(out)-16:])
	}
	return out
}
