package rondo

import (
	"context"
	"math"
	"time"
)

// Option modifies the requests of a [Keyspace], or one call.
type Option func(options) options

// options is passed by value, which keeps it off the heap.
type options struct {
	read, write Level
	quorum      byte
	timeout     time.Duration
	ttl         time.Duration
	hasTTL      bool
	keepsExpiry bool
	// expiresAt replaces ttl unless it is 0. It has milliseconds since 1970.
	expiresAt  uint64
	version    Version
	repeatable bool
}

// Level is the number of replicas that must answer: 1 to 250, or one of the constants. 0 is the keyspace's default.
type Level uint8

// Levels that do not depend on N.
const (
	One    Level = 253
	Quorum Level = 254
	All    Level = 255
)

// The kinds of expiry in the options of a request.
const (
	expiryTTL  = 1
	expiryTime = 2
)

// Forever is the [TTL] of a value that does not expire, even if its keyspace has a default TTL.
const Forever time.Duration = math.MaxInt64

// R sets the level of gets and listings. Registers always use a majority.
func R(level Level) Option {
	return func(o options) options { o.read = level; return o }
}

// W sets the level of puts and deletes. Registers always use a majority.
func W(level Level) Option {
	return func(o options) options { o.write = level; return o }
}

// Strict counts only the key's own replicas.
func Strict() Option {
	return func(o options) options { o.quorum = 1; return o }
}

// Sloppy lets other nodes count in place of unreachable replicas.
func Sloppy() Option {
	return func(o options) options { o.quorum = 2; return o }
}

// Timeout limits a call with all its retries: at most a minute, by default 5 s. An earlier deadline of the context
// takes precedence. No node starts work on the request afterwards.
func Timeout(timeout time.Duration) Option {
	return func(o options) options { o.timeout = timeout; return o }
}

// TTL makes the written value expire, within half a second of this time. It is rounded up to milliseconds.
func TTL(ttl time.Duration) Option {
	return func(o options) options { o.ttl, o.hasTTL = ttl, true; return o }
}

// KeepExpiry gives the value of [Keyspace.Update] or [Keyspace.PutIf] the expiry time of the one that it replaces, or
// none if that has none. A [TTL] then applies only if the key is absent. Other calls ignore the option.
//
// It costs PutIf a read.
func KeepExpiry() Option {
	return func(o options) options { o.keepsExpiry = true; return o }
}

// Replacing makes a put or delete replace exactly the values that version covers. If a register has changed since,
// the write fails with [ErrBadContext]. Where the last write wins, the version only orders the write after the read.
//
// Outside registers, a delete with the version of an absent key may send no request. Its [Receipt] is then zero.
func Replacing(version Version) Option {
	return func(o options) options { o.version = version; return o }
}

// Repeatable lets the client repeat a put or delete whose outcome is unknown. The repetition can overwrite another
// client's later write, or add a sibling.
func Repeatable() Option {
	return func(o options) options { o.repeatable = true; return o }
}

func (o options) with(more []Option) options {
	for _, option := range more {
		o = option(o)
	}
	return o
}

// replacing returns the options for a write in place of what was read.
func (o options) replacing(read Entry) options {
	if o.keepsExpiry && read.Found() {
		if o.hasTTL, o.ttl, o.expiresAt = true, Forever, math.MaxUint64; !read.ExpiresAt.IsZero() {
			o.expiresAt = uint64(read.ExpiresAt.UnixMilli())
		}
	}
	return o
}

func (o options) check(keyspace string) *Error {
	switch {
	case keyspace == "" || len(keyspace) > keyspaceBytesMax:
		return failure(ErrBadInput, "a keyspace name must have 1 to 64 bytes, this one has %d", len(keyspace))
	case o.hasTTL && o.ttl <= 0:
		return failure(ErrBadInput, "the TTL must be greater than 0, this one is %v", o.ttl)
	}
	return checkTimeout(o.timeout)
}

func checkTimeout(timeout time.Duration) *Error {
	if timeout <= 0 || timeout > timeoutMax {
		return failure(ErrBadInput, "the timeout must be greater than 0 and at most 60 s, this one is %v", timeout)
	}
	return nil
}

func (o options) deadline(ctx context.Context, now time.Time) time.Time {
	deadline := now.Add(o.timeout)
	if earlier, ok := ctx.Deadline(); ok && earlier.Before(deadline) {
		return earlier
	}
	return deadline
}

// appendTo appends the options of a request. The connection fills in the deadline.
func (o options) appendTo(out []byte, op opcode, hasTTL bool) []byte {
	level := o.read
	if op.isWrite() {
		level = o.write
	}
	if !hasTTL {
		return append(out, byte(level), o.quorum, 0, 0, 0, 0, 0, 0)
	}
	if o.expiresAt != 0 {
		return le.AppendUint64(append(out, byte(level), o.quorum, expiryTime, 0, 0, 0, 0, 0), o.expiresAt)
	}
	millis := uint64((o.ttl-1)/time.Millisecond + 1)
	if o.ttl == Forever {
		millis = math.MaxUint64
	}
	return le.AppendUint64(append(out, byte(level), o.quorum, expiryTTL, 0, 0, 0, 0, 0), millis)
}
