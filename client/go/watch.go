package rondo

import (
	"context"
	"iter"
	"slices"
	"time"
)

// KeyState is a state of a watched key.
type KeyState struct {
	Key string
	Entry
}

// Watch yields the current state of 1 to 1,024 keys, and then their later states, including deletes and expiry. States
// in between may be skipped, but a key never returns to an older one. After a move to another site ([ConnectSites]) it
// yields the state of each key again, which after a promotion may be an older one.
//
// While too few replicas answer, it yields an error for which [IsRetryable] is true, once per [Timeout]. If the loop
// continues, so does the watch, without a gap. Any other error ends the sequence; that of an ended context is
// ctx.Err().
func (k *Keyspace) Watch(ctx context.Context, keys []string, options ...Option) iter.Seq2[KeyState, error] {
	return k.watch(ctx, keys, pollWait, options)
}

func (k *Keyspace) watch(
	ctx context.Context, keys []string, wait time.Duration, options []Option,
) iter.Seq2[KeyState, error] {
	keys = slices.Compact(slices.Sorted(slices.Values(keys)))
	return func(yield func(KeyState, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		w := watch{follower: newFollower(ctx, k.begin(ctx, options)), keys: map[string]*watchedKey{}, pollWait: wait}
		w.fatal = w.init(keys)
		for w.end() == nil {
			if err := w.turn(time.Now()); err != nil && !yield(KeyState{}, err) {
				return
			}
			if w.end() == nil {
				w.wait()
			}
			for _, event := range w.events {
				if !yield(event, nil) {
					return
				}
			}
			w.events = nil
		}
		yield(KeyState{}, w.end())
	}
}

type watch struct {
	follower
	keys     map[string]*watchedKey
	pollWait time.Duration
	events   []KeyState
}

type watchedKey struct {
	replicas           []*stream
	isRead             bool
	digest, liveDigest uint64
	// expiredUntil is the latest expiry among the values that a read has left out.
	expiredUntil uint64
	// expiresAt is when to read the key again, because replicas do not report an expiry.
	expiresAt time.Time
}

func (w *watch) init(keys []string) *Error {
	size := 0
	for _, key := range keys {
		if err := w.client.limits.Load().checkKey(key); err != nil {
			return err
		}
		w.keys[key], size = &watchedKey{}, size+len(key)
	}
	if len(keys) == 0 || len(keys) > watchKeysMax || size > watchKeysBytesMax {
		return failure(ErrBadInput, "a watch has 1 to 1024 keys, 256 KiB in all, not %d of %d bytes", len(keys), size)
	}
	if err := w.check(w.keyspace); err != nil {
		return err
	}
	_, err := w.client.keyspaceInfo(w.ctx, w.keyspace, w.deadline)
	return err
}

// turn sends the requests that are due, and returns the error of a stall.
func (w *watch) turn(now time.Time) *Error {
	t := w.client.topology.Load()
	if w.moveTo(t) {
		for key := range w.keys {
			w.keys[key] = &watchedKey{}
		}
	}
	if w.reroute(t) {
		w.createStreams()
	}
	var stalled *Error
	for key, watched := range w.keys {
		isExpired := !watched.expiresAt.IsZero() && w.isDue(watched.expiresAt, now)
		up := len(watched.replicas)
		for _, s := range watched.replicas {
			if _, isUnread := s.unread[key]; isExpired && !isUnread {
				w.notify(s, key, notice{isAny: true}, false)
			}
			if err := w.downBy(s, now); err != nil {
				if up--; up <= len(watched.replicas)/2 {
					stalled = err
				}
			}
		}
	}
	for _, s := range w.streams {
		if s.isPolling || !w.isDue(s.pollFailures.retryAt, now) {
			continue
		}
		filter := le.AppendUint32(appendSized([]byte{1}, w.keyspace), uint32(len(s.keys)))
		for _, key := range s.keys {
			filter = appendSized(filter, key)
		}
		w.poll(s, w.pollWait, filter, func(c changes) {
			for key, digest := range c.digests {
				if watched := w.keys[key]; watched != nil {
					w.notify(s, key, notice{digest: digest}, watched.isRead && watched.digest == digest)
				}
			}
		})
	}
	w.startReads(now, w.onState)
	return w.stall(stalled, now)
}

// createStreams begins anew at each replica. Without a position, its first reply names all keys.
func (w *watch) createStreams() {
	w.dropStreams(everyStream)
	streams := map[[2]int]*stream{}
	for key, watched := range w.keys {
		vnode := w.routed.vnode(tokenOf(w.keyspace, key))
		watched.replicas = nil
		for _, member := range w.routed.preferenceList(vnode)[:w.copies] {
			id := [2]int{member, (vnode >> w.routed.split) % int(w.shardsOf(member))}
			if streams[id] == nil {
				streams[id] = w.addStream(member, uint16(id[1]))
			}
			streams[id].keys = append(streams[id].keys, key)
			watched.replicas = append(watched.replicas, streams[id])
		}
	}
}

func (w *watch) onState(key string, state keyState) bool {
	watched := w.keys[key]
	// A node whose clock is behind would bring an expired value back.
	if at := state.entry.ExpiresAt; !at.IsZero() && uint64(at.UnixMilli())<<16 <= watched.expiredUntil {
		return false
	}
	if !watched.isRead || watched.liveDigest != state.liveDigest {
		w.events = append(w.events, KeyState{key, state.entry})
	}
	watched.isRead, watched.digest, watched.liveDigest = true, state.digest, state.liveDigest
	watched.expiredUntil, watched.expiresAt = max(watched.expiredUntil, state.expiredUntil), time.Time{}
	if state.expiresIn > 0 {
		watched.expiresAt = time.Now().Add(min(state.expiresIn, expiryReadWithin))
	}
	return true
}
