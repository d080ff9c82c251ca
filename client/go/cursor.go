package rondo

import (
	"cmp"
	"encoding/hex"
	"slices"
	"strings"

	"rondo.example/rondo.git/client/go/internal/xxh3"
)

// feedCursor is where a feed resumes. All clients share its text form ("Feed cursors" in docs/spec/wire.md).
type feedCursor struct {
	clusterID, selection uint64
	floor                watermark
	// time applies to all members that are not in behind.
	time   uint64
	behind []memberTime
	// latest is the latest watermark of any shard, or 0. Its shard can tell whether a restore has undone it.
	latest uint64
	// listed is the upper half of the token at which a listing continues.
	listed    uint64
	isListing bool
}

// latestEntry takes the place of a node's number in the entry for the latest watermark.
const latestEntry = 1<<32 - 1

// watermark says that a shard has reported all that it stored up to a time. The zero value is none.
type watermark struct{ epoch, time uint64 }

type memberTime struct {
	id   uint32
	time uint64
}

// setTimes gives a few lagging members entries of their own, so that they do not hold the others back.
func (c *feedCursor) setTimes(times []memberTime) {
	slices.SortFunc(times, func(a, b memberTime) int { return cmp.Compare(a.time, b.time) })
	behind := 0
	for behind < cursorBehindMax && times[behind].time+cursorLag < times[len(times)-1].time {
		behind++
	}
	c.time, c.behind = times[behind].time, times[:behind]
}

func (c *feedCursor) watermarkOf(id uint32) watermark {
	for _, m := range c.behind {
		if m.id == id {
			return watermark{c.floor.epoch, m.time}
		}
	}
	return watermark{c.floor.epoch, c.time}
}

func (c *feedCursor) String() string {
	out, entries := []byte{1}, c.behind
	if c.latest != 0 {
		entries = append(slices.Clip(entries), memberTime{latestEntry, c.latest})
	}
	for _, field := range [...]uint64{c.clusterID, c.selection, c.floor.epoch, c.floor.time, c.time} {
		out = le.AppendUint64(out, field)
	}
	out = le.AppendUint32(out, uint32(len(entries)))
	for _, m := range entries {
		out = le.AppendUint64(le.AppendUint32(out, m.id), m.time)
	}
	if c.isListing {
		out[0] = 2
		out = le.AppendUint64(le.AppendUint64(out, 0), c.listed)
	}
	return hex.EncodeToString(le.AppendUint32(out, uint32(xxh3.Sum64(out))))
}

func parseCursor(text string) (*feedCursor, *Error) {
	in, err := hex.DecodeString(strings.TrimSpace(text))
	d := decoder{rest: in}
	version := d.u8()
	d.require(err == nil && (version == 1 || version == 2))
	c := &feedCursor{clusterID: d.u64(), selection: d.u64(), floor: watermark{d.u64(), d.u64()}, time: d.u64()}
	for range d.count(12) {
		if m := (memberTime{d.u32(), d.u64()}); m.id == latestEntry {
			c.latest = m.time
		} else {
			c.behind = append(c.behind, m)
		}
	}
	if c.isListing = version == 2; c.isListing {
		_, c.listed = d.u64(), d.u64()
	}
	if sum := d.u32(); !d.complete() || sum != uint32(xxh3.Sum64(in[:len(in)-4])) {
		return nil, failure(ErrBadInput, "the cursor is damaged or does not come from a feed: start without a cursor")
	}
	return c, nil
}

// handedOver returns the cursor with which a feed continues at a site that has taken over by a switch, or nil. A change
// that the feed has not reported reached the former primary after the floor, and its standby later still.
func (c *feedCursor) handedOver(to *stay) *feedCursor {
	h := to.feeds
	if c == nil || h == nil || c.clusterID != h.former || c.floor.epoch < h.epochMin || c.floor.time < h.timeMin {
		return nil
	}
	time := c.floor.time - min(c.floor.time, handoverMargin)
	return &feedCursor{
		clusterID: to.clusterID, selection: c.selection, floor: watermark{epoch: h.epoch, time: time}, time: time,
		listed: c.listed, isListing: c.isListing,
	}
}

// handoverMargin is half a second, by which the clocks of a site's nodes may differ.
const handoverMargin = 500 << 16
