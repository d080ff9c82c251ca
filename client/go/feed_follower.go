package rondo

import (
	"cmp"
	"math"
	"math/big"
	"slices"
	"time"

	"rondo.example/rondo.git/client/go/internal/xxh3"
)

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
	sets      replicaSets
	stage     feedStage
	lists     bool
	resume    *feedCursor
	// floor is a watermark that all members of one epoch have reached.
	floor watermark
	// latest is the latest watermark of any shard.
	latest uint64
	// unconfirmed is the latest watermark of the cursor, until the shard that has signed it has accepted it.
	unconfirmed uint64
	// listed is the upper half of the token up to which the listing is complete.
	listed            uint64
	hasListingCursors bool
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
	// scanAhead and scanDone belong to those two watermarks.
	scanAhead, scanDone changeScan
	// completeIn is the epoch of the last complete reply. Long polls would delay the first one of an epoch.
	completeIn uint64
	hasReplied bool
	// listedAhead and listedDone are to a listing what ahead and done are to changes, as upper halves of tokens.
	listedAhead, listedDone uint64
}

// changeScan is a shard's unfinished scan for changes. The zero value is none.
type changeScan struct {
	position []byte
	// epoch is that of its first reply.
	epoch          uint64
	isOfFormerRing bool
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
	f.hasListingCursors = query.ListingCursors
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
	isOwn := f.resume.clusterID == f.stay.clusterID
	if !isOwn && !f.client.sites.isInFamily(f.resume.clusterID) || f.resume.selection != xxh3.Sum64(f.selection) {
		return failure(ErrRejected, "the cursor belongs to another cluster, keyspace, prefix or part: start without it")
	}
	if !isOwn {
		f.resume = f.resume.handedOver(f.stay)
	}
	f.continueAt(f.resume)
	return nil
}

// continueAt begins again at a cursor, or with a listing if that is nil.
func (f *feed) continueAt(c *feedCursor) {
	if f.restart(c == nil); c == nil {
		return
	}
	f.resume, f.stage, f.floor, f.listed, f.latest, f.unconfirmed = c, following, c.floor, c.listed, c.latest, c.latest
	if c.isListing {
		f.stage = listing
	}
}

// floorCursor has what a cursor of the cluster needs for a handover. It is nil before the feed has a floor.
func (f *feed) floorCursor(clusterID uint64) *feedCursor {
	if f.stage == starting {
		return nil
	}
	selection := xxh3.Sum64(f.selection)
	return &feedCursor{clusterID: clusterID, selection: selection, floor: f.floor, listed: f.listed, isListing: f.stage == listing}
}

func (f *feed) restart(lists bool) {
	f.dropStreams(everyStream)
	f.stage, f.lists, f.routed, f.states, f.statesBytes = starting, lists, nil, [2]map[string][2]uint64{}, 0
	f.resume, f.floor, f.latest, f.unconfirmed, f.listed = nil, watermark{}, 0, 0, 0
	if lists {
		f.events = append(f.events, FeedEvent{Kind: FeedReset})
	}
}

// turn queues the events and sends the requests that are due, and returns the error of a stall.
func (f *feed) turn(now time.Time) *Error {
	// The client's topology is outdated, or the cluster was restored to an earlier one.
	t := f.client.topology.Load()
	if f.resume != nil && t.stay == f.stay && t.epoch < f.floor.epoch && !f.client.survey(f.ctx) {
		if f.isDue(time.Now().Add(reconnectInterval), now); now.Before(f.deadline) {
			return nil
		}
		return f.stall(refusal(refusalEpochTooOld, ""), now)
	}
	t = f.client.topology.Load()
	if former := f.stay; f.moveTo(t) {
		f.continueAt(f.floorCursor(former.clusterID).handedOver(t.stay))
	}
	if t.epoch < f.floor.epoch || f.routed != nil && t.epoch < f.routed.epoch {
		f.restart(true)
	}
	if err := f.client.sockets.checkFeed(t.shards); err != nil {
		f.fatal = err
		return nil
	}
	if f.reroute(t) {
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
			down[s.member], stalled = true, err
		}
		if !s.isPolling && len(s.unread) == 0 && f.isDue(s.pollFailures.retryAt, now) {
			f.pollFeed(s)
		}
	}
	f.startReads(now, f.onState)
	if f.sets.tolerate(down) {
		return nil
	}
	return f.stall(stalled, now)
}

// createStreams keeps only the positions of unfinished scans, which may take longer than each step of a move.
func (f *feed) createStreams() {
	known := map[[3]uint32]feedStream{}
	for _, s := range f.streams {
		if !s.isListing {
			known[[3]uint32{s.node, uint32(s.shard), uint32(s.shards)}] = s.feedStream
		}
	}
	f.dropStreams(everyStream)
	first, last := tokensOf(f.selection)
	f.sets = f.routed.replicaSets(f.copies, le.Uint64(first[8:]), le.Uint64(last[8:]))
	for member, m := range f.routed.members {
		shards := f.shardsOf(member)
		for shard := range shards {
			former, ok := known[[3]uint32{m.id, uint32(shard), uint32(shards)}]
			mark, scan := former.done, former.scanDone
			scan.isOfFormerRing = scan.epoch != 0
			if f.resume != nil {
				mark = f.resume.watermarkOf(m.id)
			} else if !ok && f.stage != starting {
				mark = f.floor
			}
			s := f.addStream(member, shard)
			s.feedStream = feedStream{node: m.id, shards: shards, ahead: mark, done: mark, scanAhead: scan, scanDone: scan}
			s.position = scan.position
		}
	}
	if !slices.ContainsFunc(f.streams, f.mustConfirm) {
		f.unconfirmed = 0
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
		if len(s.unread) == 0 {
			f.hasAdvanced = f.hasAdvanced || s.done != s.ahead
			s.done, s.scanDone = s.ahead, s.scanAhead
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
	if slices.ContainsFunc(f.streams, func(s *stream) bool { return f.mustConfirm(s) && !s.isFailing() }) {
		return
	}
	if f.stage == listing {
		f.advanceListing()
	}
	if f.stage == following && f.hasAdvanced && f.isDue(f.progressAt, now) {
		f.hasAdvanced, f.progressAt = false, now.Add(progressInterval)
		f.events = append(f.events, FeedEvent{Kind: FeedProgress, Cursor: f.cursor()})
	}
}

func (f *feed) advanceListing() {
	isUnlisted := func(s *stream) bool { return s.isListing && (s.completeIn == 0 || len(s.unread) > 0) }
	// A resumed listing must not end before the shards could refuse its cursor.
	isUnheard := func(s *stream) bool { return !s.isListing && !s.hasReplied }
	if f.mayLeaveOut(isUnlisted) && f.mayLeaveOut(isUnheard) {
		f.stage = following
		f.dropStreams(func(s *stream) bool { return s.isListing })
		f.events = append(f.events, FeedEvent{Kind: FeedLoaded, Cursor: f.cursor()})
		return
	}
	progress, hasAdvanced := slices.Repeat([]uint64{math.MaxUint64}, len(f.routed.members)), false
	for _, s := range f.streams {
		if s.isListing {
			if len(s.unread) == 0 && s.listedDone != s.listedAhead {
				s.listedDone, hasAdvanced = s.listedAhead, true
			}
			progress[s.member] = min(progress[s.member], s.listedDone)
		}
	}
	if !hasAdvanced {
		return
	}
	listed := f.sets.reached(func(member int) uint64 { return progress[member] })
	if f.listed < listed && listed < math.MaxUint64 {
		if f.listed = listed; f.hasListingCursors {
			f.events = append(f.events, FeedEvent{Kind: FeedListing, Cursor: f.cursor()})
		}
	}
}

// mustConfirm reports whether the shard of a stream has signed the unconfirmed watermark.
func (f *feed) mustConfirm(s *stream) bool {
	return f.unconfirmed != 0 && !s.isListing && uint16(f.unconfirmed) == uint16(s.node)+s.shard
}

// mayLeaveOut reports whether the streams that match are all failing, and the feed can do without their members.
func (f *feed) mayLeaveOut(matches func(*stream) bool) bool {
	members := map[int]bool{}
	for _, s := range f.streams {
		if matches(s) {
			if members[s.member] = true; !s.isFailing() {
				return false
			}
		}
	}
	return f.sets.tolerate(members)
}

func (f *feed) pollFeed(s *stream) {
	filter, mark := append([]byte{2}, f.selection...), s.ahead
	first, last := tokensOf(filter)
	if f.mustConfirm(s) {
		// Only the status of the reply counts, so the request selects a single token.
		copy(last, first)
		mark = watermark{f.floor.epoch, f.unconfirmed}
	} else if s.isListing && len(s.position) == 0 && le.Uint64(first[8:]) < f.listed {
		le.PutUint64(first, 0)
		le.PutUint64(first[8:], f.listed)
	}
	filter = le.AppendUint32(filter, s.node)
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
		filter = le.AppendUint64(le.AppendUint64(append(filter, 3), mark.epoch), mark.time)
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
	case feedPartial, feedComplete:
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
	if f.mustConfirm(s) {
		f.unconfirmed, s.position = 0, nil
		return
	}
	if !s.isListing && !isFirst {
		c.epoch = s.followScan(c)
	}
	if s.hasReplied = true; c.watermark != 0 {
		s.ahead, f.latest = watermark{c.epoch, c.watermark}, max(f.latest, c.watermark)
	}
	if c.status == feedComplete && !isFirst {
		s.completeIn, s.listedAhead = c.epoch, math.MaxUint64
	} else if s.isListing && c.lastKey != "" {
		s.listedAhead = tokenOf(f.keyspace, c.lastKey)
	}
	for key, digest := range c.digests {
		state, ok := f.state(key)
		f.notify(s, key, notice{digest: digest, isAny: s.isListing}, ok && (s.isListing || state[0] == digest))
	}
}

// followScan returns the epoch for which a reply counts. A scan that began under another ring may have passed vnodes
// that the shard has gained. So its watermark keeps the former epoch, and the next scan reads those vnodes.
func (s *stream) followScan(c changes) uint64 {
	scan := s.scanAhead
	s.scanAhead = changeScan{}
	if c.status == feedPartial && c.watermark == 0 {
		s.scanAhead = changeScan{s.position, cmp.Or(scan.epoch, c.epoch), scan.isOfFormerRing}
	} else if scan.isOfFormerRing {
		s.position = nil
		return scan.epoch
	}
	return c.epoch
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
		if !s.isListing {
			times[s.member].time = min(times[s.member].time, s.done.time)
		}
	}
	c := feedCursor{clusterID: f.stay.clusterID, selection: xxh3.Sum64(f.selection), floor: f.floor}
	c.latest, c.listed, c.isListing = cmp.Or(f.unconfirmed, f.latest), f.listed, f.stage == listing
	c.setTimes(times)
	return c.String()
}

// tokensOf returns the first and the last token at the end of a selection.
func tokensOf(selection []byte) (first, last []byte) {
	return selection[len(selection)-32:][:16], selection[len(selection)-16:]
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
