package rondo

import (
	"context"
	"slices"
	"time"
)

// follower is the part that watches and feeds share. It keeps a long poll open at each shard, and reads each reported
// key at the replica that reported it ("To watch keys" in docs/spec/wire.md).
//
// All state belongs to the goroutine that iterates. Each request has a goroutine, which passes a closure back. A
// consumer that stops taking events therefore causes no further requests. Invariants:
//
//  1. One read of a key counts at a time. A read that replaces a slow one voids it. So each accepted read began after
//     the previous one had ended, and cannot return an older state.
//  2. A notice is dropped only after a read at its own replica that began after it had arrived, or when the last
//     accepted read has its digest.
type follower struct {
	call
	ctx   context.Context
	ended chan func()
	// stay is that of the streams.
	stay    *stay
	routed  *topology
	copies  int
	streams []*stream
	reading map[string]*keyRead
	memory  *replyMemory
	// sequence orders notices and reads.
	sequence  uint64
	stalledAt time.Time
	// wake is the earliest time at which the current turn has found something to be due.
	wake  time.Time
	fatal *Error
}

// stream is the sequence of long polls to one shard.
type stream struct {
	member int
	shard  uint16
	// position is that of the last reply.
	position  []byte
	isPolling bool
	// isDropped voids the replies that are still on their way.
	isDropped bool
	unread    map[string]notice
	reads     int

	pollFailures, readFailures failures

	keys []string // of a watch
	feedStream
}

// notice is a replica's report that it has stored a key.
type notice struct {
	digest uint64
	// isAny marks a notice without a digest, which a read at any replica resolves.
	isAny   bool
	arrived uint64
	retryAt time.Time
}

type keyRead struct {
	stream   *stream
	began    uint64
	slowAt   time.Time
	replaced int
}

// keyState is a decoded WATCH_GET_REPLY.
type keyState struct {
	digest, liveDigest, expiredUntil uint64
	expiresIn                        time.Duration
	entry                            Entry
}

// changes is a decoded CHANGES_REPLY.
type changes struct {
	epoch     uint64
	digests   map[string]uint64
	status    byte // 0 for a watch
	watermark uint64
	lastKey   string
}

// failures is the backoff state after consecutive failures. The zero value is none.
type failures struct {
	count          int
	since, retryAt time.Time
	err            *Error
}

func (f *failures) add(err *Error, now time.Time) {
	if f.err = err; f.count == 0 {
		f.since = now
	}
	if !now.Before(f.retryAt) {
		f.retryAt = now.Add(doubled(backoffFirst, f.count, backoffMax))
		f.count++
	}
	if at := now.Add(err.RetryAfter); err.isRateRefusal() && at.After(f.retryAt) {
		f.retryAt = at
	}
}

func newFollower(ctx context.Context, c call) follower {
	return follower{
		call: c, ctx: ctx, ended: make(chan func()), stay: c.client.topology.Load().stay,
		reading: map[string]*keyRead{}, memory: new(replyMemory),
	}
}

// moveTo drops all streams and returns true if the client's topology is of another site than they are.
func (f *follower) moveTo(t *topology) bool {
	if f.stay == t.stay {
		return false
	}
	f.dropStreams(everyStream)
	f.stay, f.routed = t.stay, nil
	return true
}

// reroute takes over the client's topology. It returns true if the caller must create new streams.
func (f *follower) reroute(t *topology) bool {
	if t == f.routed {
		return false
	}
	info, ok := t.keyspace(f.keyspace)
	if !ok {
		f.fatal = refusal(refusalUnknownKeyspace, "")
		return false
	}
	old, oldCopies := f.routed, f.copies
	f.routed, f.copies = t, min(info.replicas, len(t.preferenceList(0)))
	return old == nil || oldCopies != f.copies || !t.sameRing(old)
}

// dropStreams drops the streams that match, with their notices and reads.
func (f *follower) dropStreams(matches func(*stream) bool) {
	var kept []*stream
	for _, s := range f.streams {
		if s.isDropped = matches(s); !s.isDropped {
			kept = append(kept, s)
		}
	}
	f.streams = kept
	for key, read := range f.reading {
		if read.stream.isDropped {
			delete(f.reading, key)
		}
	}
}

func everyStream(*stream) bool { return true }

func (f *follower) addStream(member int, shard uint16) *stream {
	s := &stream{member: member, shard: shard, unread: map[string]notice{}}
	f.streams = append(f.streams, s)
	return s
}

func (f *follower) shardsOf(member int) uint16 { return max(f.routed.members[member].shards, 1) }

// isDue reports whether a time has come, and otherwise ends the next wait by then.
func (f *follower) isDue(at, now time.Time) bool {
	if now.Before(at) && (f.wake.IsZero() || at.Before(f.wake)) {
		f.wake = at
	}
	return !now.Before(at)
}

// poll sends CHANGES with the given filter.
func (f *follower) poll(s *stream, wait time.Duration, filter []byte, onChanges func(changes)) {
	body := le.AppendUint32(le.AppendUint64(nil, f.routed.epoch), uint32(wait.Milliseconds()))
	body = append(appendSized(body, s.position), filter...)
	s.isPolling = true
	deadline := time.Now().Add(f.timeout + wait)
	f.start(s, request{op: opChanges, body: body, deadline: deadline}, func(r reply, err *Error) {
		s.isPolling = false
		d := decoder{rest: r.body}
		c, _, position := changes{epoch: d.u64(), digests: map[string]uint64{}}, d.u8(), d.sized()
		for range d.count(12) {
			c.lastKey = string(d.sized())
			c.digests[c.lastKey] = d.u64()
		}
		if d.u8() != 0 {
			c.status, c.watermark = d.u8(), d.u64()
		}
		if err == nil && !d.complete() {
			err = r.invalid()
		}
		if err != nil {
			if s.pollFailures.add(err, time.Now()); err.Kind == ErrUnknownKeyspace {
				f.fatal = err
			}
			return
		}
		f.client.noticeEpoch(c.epoch, r.conn.peer)
		s.position, s.pollFailures = position, failures{}
		onChanges(c)
	})
}

// notify records a notice, unless isKnown says that the key's last accepted read has resolved it already.
func (f *follower) notify(s *stream, key string, n notice, isKnown bool) {
	if isKnown && f.reading[key] == nil {
		delete(s.unread, key)
		return
	}
	f.sequence++
	n.arrived, n.retryAt = f.sequence, s.unread[key].retryAt
	s.unread[key] = n
}

// startReads begins the reads that are due. onState returns false to reject a state, which is then read again.
func (f *follower) startReads(now time.Time, onState func(string, keyState) bool) {
	readsMax := f.memory.readsPerShard(len(f.streams))
	// Replicas whose requests fail come last.
	for _, isFailing := range [...]bool{false, true} {
		for _, s := range f.streams {
			if len(s.unread) == 0 {
				s.readFailures = failures{}
			}
			if s.isFailing() != isFailing {
				continue
			}
			for key, n := range s.unread {
				if s.reads >= readsMax {
					break
				}
				old := f.reading[key]
				if f.isDue(n.retryAt, now) && (old == nil || old.stream != s && f.isDue(old.slowAt, now)) {
					f.startRead(s, key, now, onState)
				}
			}
		}
	}
}

func (f *follower) startRead(s *stream, key string, now time.Time, onState func(string, keyState) bool) {
	f.sequence++
	read := &keyRead{stream: s, began: f.sequence}
	if old := f.reading[key]; old != nil {
		read.replaced = old.replaced + 1
	}
	slowAfter := readSlowAfter
	if f.client.gate.isActive.Load() {
		slowAfter = gateOpenAfter // a replacement would spend quota
	}
	read.slowAt = now.Add(doubled(slowAfter, read.replaced, timeoutMax))
	f.reading[key] = read
	s.reads++
	body := (&operation{op: opGet, key: key}).appendItem(options{}.appendTo(nil, opWatchGet, false), f.keyspace)
	f.start(s, request{op: opWatchGet, body: body, deadline: now.Add(f.timeout)}, func(r reply, err *Error) {
		s.reads--
		var state keyState
		if err == nil {
			state, err = r.keyState()
		}
		isCurrent := f.reading[key] == read
		if isCurrent {
			delete(f.reading, key)
			if err == nil && !onState(key, state) {
				err = refusal(refusalClockSkew, r.conn.peer.address)
			}
		}
		if err == errDropped {
			return
		}
		if err != nil {
			s.readFailures.add(err, time.Now())
			if n, ok := s.unread[key]; ok {
				n.retryAt = s.readFailures.retryAt
				s.unread[key] = n
			}
		} else if isCurrent {
			s.readFailures = failures{}
			for _, other := range f.streams {
				n, ok := other.unread[key]
				if ok && (n.isAny || n.digest == state.digest || other == s && n.arrived < read.began) {
					delete(other.unread, key)
				}
			}
		}
	})
}

func (r reply) keyState() (keyState, *Error) {
	d := decoder{rest: r.body}
	state := keyState{digest: d.u64(), liveDigest: d.u64(), expiredUntil: d.u64()}
	state.expiresIn = time.Duration(d.u32()) * time.Millisecond
	a := d.answer(opGet, r.conn.peer.address)
	if !d.complete() {
		return state, r.invalid()
	}
	state.entry = a.Entry
	return state, a.err
}

// start sends a request to exactly the shard of a stream.
func (f *follower) start(s *stream, r request, onReply func(reply, *Error)) {
	p, name, rank := f.routed.peers[s.member], f.routed.members[s.member].name, fresh
	if s.readFailures.err.isRateRefusal() {
		rank = resumed
	}
	go func() {
		answer, err := f.ask(p, s.shard, name, rank, r)
		if err != nil && err.Kind != ErrBusy && !err.isShortage && f.ctx.Err() == nil {
			if err.Kind != ErrEpochTooOld {
				p = nil
			}
			f.client.refreshSoon(p)
		}
		// The replies to polls have bounds of their own.
		bytes := len(answer.body)
		if r.op == opWatchGet && !f.memory.reserve(bytes) {
			answer.body, err = nil, errDropped
		}
		select {
		case <-f.ctx.Done():
		case f.ended <- func() {
			if r.op == opWatchGet {
				f.memory.onHandled(bytes, err != errDropped)
			}
			if !s.isDropped && !f.stay.hasEnded() {
				onReply(answer, err)
			}
		}:
		}
	}()
}

// ask takes the peer of the member with that name, or nil. It uses no state of the iterating goroutine.
func (f *follower) ask(p *peer, shard uint16, name string, rank priority, r request) (reply, *Error) {
	if p == nil {
		return reply{}, failure(ErrUnreachable, "the address of node %s is not known yet", name)
	}
	to := aim{route: []*peer{p}, vnode: int(shard), isExact: true}
	if r.op == opChanges {
		answer := f.client.exchange(f.ctx, r, to)
		return answer, answer.refusal()
	}
	return f.client.askPaced(f.ctx, rank, time.Now(), r, func() aim { return to })
}

// wait handles the requests that end next, or returns when something else is due. All earlier events must have been
// delivered.
func (f *follower) wait() {
	f.memory.onDelivered()
	var due <-chan time.Time
	if !f.wake.IsZero() {
		timer := time.NewTimer(time.Until(f.wake))
		defer timer.Stop()
		due, f.wake = timer.C, time.Time{}
	}
	select {
	case handle := <-f.ended:
		handle()
	case <-due:
	case <-f.stay.ended:
	case <-f.ctx.Done():
	case <-f.client.life.Done():
		f.fatal = errClosed()
	}
	for f.fatal == nil {
		select {
		case handle := <-f.ended:
			handle()
		default:
			return
		}
	}
}

func (s *stream) isFailing() bool { return s.pollFailures.count+s.readFailures.count > 0 }

func (s *stream) isEpochRefused() bool {
	return s.pollFailures.count > 0 && s.pollFailures.err.Kind == ErrEpochTooOld
}

// downBy returns the error of a stream that has been failing for the timeout, or in a way that will last.
func (f *follower) downBy(s *stream, now time.Time) *Error {
	for _, failed := range [...]failures{s.pollFailures, s.readFailures} {
		if failed.count == 0 {
			continue
		}
		if isLasting := failed.err.Kind == ErrRejected && !failed.err.awaitsPrimary; isLasting ||
			now.Sub(failed.since) >= f.timeout {
			return failed.err
		}
	}
	return nil
}

// stall returns the error to yield when too many replicas are down, at most once per timeout. An error that a retry
// cannot cure ends the sequence.
func (f *follower) stall(err *Error, now time.Time) *Error {
	if err == nil || now.Sub(f.stalledAt) < f.timeout {
		return nil
	}
	if err.isStranger && f.client.refresh(f.ctx, nil, now.Add(connectTimeout)) == nil {
		// The client's own cluster still answers, so the missing replicas may return.
		err = &Error{Kind: ErrUnreachable, Address: err.Address, message: "another cluster has the replica's address"}
	}
	if f.stalledAt = now; err.retry() == never {
		f.fatal = err
		return nil
	}
	if slices.ContainsFunc(f.streams, (*stream).isEpochRefused) {
		f.client.survey(f.ctx)
	}
	return err
}

// end returns the error that ends the sequence, or nil.
func (f *follower) end() error {
	if err := f.ctx.Err(); err != nil {
		return err
	}
	return f.fatal.orNil()
}
