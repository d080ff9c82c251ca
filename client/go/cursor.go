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
}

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
	out := []byte{1}
	for _, field := range [...]uint64{c.clusterID, c.selection, c.floor.epoch, c.floor.time, c.time} {
		out = le.AppendUint64(out, field)
	}
	out = le.AppendUint32(out, uint32(len(c.behind)))
	for _, m := range c.behind {
		out = le.AppendUint64(le.AppendUint32(out, m.id), m.time)
	}
	return hex.EncodeToString(le.AppendUint32(out, uint32(xxh3.Sum64(out))))
}

func parseCursor(text string) (*feedCursor, *Error) {
	in, err := hex.DecodeString(strings.TrimSpace(text))
	d := decoder{rest: in}
	d.require(err == nil && d.u8() == 1)
	c := &feedCursor{clusterID: d.u64(), selection: d.u64(), floor: watermark{d.u64(), d.u64()}, time: d.u64()}
	for range d.count(12) {
		c.behind = append(c.behind, memberTime{d.u32(), d.u64()})
	}
	if sum := d.u32(); !d.complete() || sum != uint32(xxh3.Sum64(in[:len(in)-4])) {
		return nil, failure(ErrBadInput, "the cursor is damaged or does not come from a feed: start without a cursor")
	}
	return c, nil
}
