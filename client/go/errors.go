package rondo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"
)

// Kind classifies an [Error]. Test for one with [errors.Is]. Its text is stable, and fits logs and metric labels.
type Kind string

// Error returns the identifier.
func (k Kind) Error() string { return string(k) }

// Refusals by a node. The refused request has changed nothing.
const (
	ErrNotEnoughReplicas Kind = "not_enough_replicas"
	ErrBusy              Kind = "busy"
	ErrDeadlinePassed    Kind = "deadline_passed"
	ErrUnknownKeyspace   Kind = "unknown_keyspace"
	ErrBadKey            Kind = "bad_key"
	ErrValueTooLarge     Kind = "value_too_large"
	ErrBadContext        Kind = "bad_context"
	ErrContextFromFuture Kind = "context_from_future"
	ErrBadQuorum         Kind = "bad_quorum"
	ErrTooManySiblings   Kind = "too_many_siblings"
	ErrClockSkew         Kind = "clock_skew"
	ErrDiskFailed        Kind = "disk_failed"
	ErrUnreadable        Kind = "unreadable"
	ErrStopping          Kind = "stopping"
	ErrBadRequest        Kind = "bad_request"
	ErrReplyFull         Kind = "reply_full"
	ErrDiskFull          Kind = "disk_full"
	ErrEpochTooOld       Kind = "epoch_too_old"
	ErrHintsFull         Kind = "hints_full"
	ErrOtherPolicy       Kind = "other_policy"
	ErrNotRemembered     Kind = "not_remembered"
	ErrBadTTL            Kind = "bad_ttl"
)

// Other failures.
const (
	ErrUnacknowledged Kind = "unknown"         // too few replicas acknowledged a write in time
	ErrNoAnswer       Kind = "no_answer"       // the request was sent, and the caller stopped waiting
	ErrConnectionLost Kind = "connection_lost" // the connection ended before the reply
	ErrUnreachable    Kind = "unreachable"     // no node accepted a connection
	ErrNotSent        Kind = "not_sent"        // the timeout or the context ended before the request was sent
	ErrProtocol       Kind = "protocol"        // a node sent bytes that break the protocol
	ErrRejected       Kind = "rejected"        // login, certificate, version, keyspace or cursor do not fit the call
	ErrBadInput       Kind = "bad_input"       // an argument is invalid
	ErrConflict       Kind = "conflict"        // Add found no number, the sum overflows, or Entry.Value met siblings
	ErrLockHeld       Kind = "lock_held"       // another client holds the lock
	ErrLockLost       Kind = "lock_lost"       // the lease may have ended
	ErrClosed         Kind = "closed"          // the client was closed
)

// ErrOutcomeUnknown matches each error, of any [Kind], after which a write may have happened or may still happen.
// After all other errors nothing has changed.
var ErrOutcomeUnknown = errors.New("rondo: the write may have happened")

// ErrStandby matches the refusal of a cluster that is not the primary. Its [Kind] is [ErrRejected]. It is retryable
// only for a client of several sites, which returns it if none of them has become the primary within the timeout.
var ErrStandby = errors.New("rondo: the cluster is a standby")

// Error is the type of the errors of this package.
type Error struct {
	Kind Kind
	// Address is that of the node, or empty.
	Address string
	// RetryAfter is the delay that the node asked for, or 0.
	RetryAfter time.Duration

	message        string
	outcomeUnknown bool
	cause          error
	// isStranger marks the rejection of a node that belongs to another cluster.
	isStranger bool
	isStandby  bool
	// isShortage marks a connection that has got no socket. Its node may be well.
	isShortage bool
	// awaitsPrimary marks the failure of an attempt at a site that is not the primary, by a client that has others.
	// Nothing has changed, and the retry counts neither as an attempt nor against the budget.
	awaitsPrimary bool
}

// Error says what went wrong, and whether a write may have happened.
func (e *Error) Error() string {
	text := "rondo: "
	if e.Address != "" {
		text += e.Address + ": "
	}
	text += cmp.Or(e.message, string(e.Kind))
	if e.cause != nil {
		text += ": " + e.cause.Error()
	}
	if e.outcomeUnknown {
		text += "; the write may have happened"
	}
	return text
}

// Is matches the error's [Kind], [ErrOutcomeUnknown] and [ErrStandby].
func (e *Error) Is(target error) bool {
	return target == error(e.Kind) || target == ErrOutcomeUnknown && e.outcomeUnknown ||
		target == ErrStandby && e.isStandby
}

// Unwrap returns the error of the network or the context, or nil.
func (e *Error) Unwrap() error { return e.cause }

// IsRetryable reports whether the same call may succeed later. After [ErrOutcomeUnknown] a retry may write twice.
func IsRetryable(err error) bool {
	var e *Error
	return errors.As(err, &e) && e.retry() != never
}

type retryClass int

const (
	never retryClass = iota
	later
	elsewhere // the failure is specific to one node, so the first retry is immediate
)

func (e *Error) retry() retryClass {
	if e.awaitsPrimary {
		return later
	}
	return e.Kind.retry()
}

func (k Kind) retry() retryClass {
	switch k {
	case ErrBusy, ErrDeadlinePassed, ErrReplyFull, ErrHintsFull, ErrUnacknowledged, ErrNotSent,
		ErrLockHeld:
		return later
	case ErrNoAnswer, ErrConnectionLost, ErrUnreachable,
		ErrNotEnoughReplicas, ErrClockSkew, ErrDiskFailed, ErrUnreadable, ErrStopping, ErrDiskFull, ErrEpochTooOld:
		return elsewhere
	}
	return never
}

const (
	refusalUnknownKeyspace = 4
	refusalBadContext      = 7
	refusalClockSkew       = 11
	refusalStopping        = 14
	refusalEpochTooOld     = 18
)

// refusals is indexed by the code on the wire.
var refusals = [...]struct {
	kind    Kind
	message string
}{
	1:  {ErrNotEnoughReplicas, "too few replicas are reachable; try later, or lower the consistency level"},
	2:  {ErrBusy, "the node is busy; try later"},
	3:  {ErrDeadlinePassed, "the request timed out before any work was done; use a longer timeout"},
	4:  {ErrUnknownKeyspace, "there is no keyspace of that name, or the user lacks the right for this request"},
	5:  {ErrBadKey, "a key must have 1 to 4096 bytes"},
	6:  {ErrValueTooLarge, "a value must have at most 1048576 bytes"},
	7:  {ErrBadContext, "the version is stale or belongs to another key; get the key again"},
	8:  {ErrContextFromFuture, "the version has a timestamp in the future; check the clocks of the nodes"},
	9:  {ErrBadQuorum, "R and W must be between 1 and N, and cannot be set for registers"},
	10: {ErrTooManySiblings, "the key has too many siblings; merge them with Update"},
	11: {ErrClockSkew, "the node's clock differs too much from its peers"},
	12: {ErrDiskFailed, "the node's disk is failing"},
	13: {ErrUnreadable, "the node cannot read the stored bytes"},
	14: {ErrStopping, "the node is stopping"},
	15: {ErrBadRequest, "the node rejected the request as malformed"},
	16: {ErrReplyFull, "the reply is too large; use a smaller batch"},
	17: {ErrDiskFull, "the node's disk is full: it accepts only deletes"},
	18: {ErrEpochTooOld, "the node and the client have different topologies"},
	19: {ErrHintsFull, "replicas are down, and the space for their missed writes is full; restart them"},
	20: {ErrOtherPolicy, "conditions and counters need a keyspace of registers"},
	21: {ErrNotRemembered, "the register cannot tell whether it has seen this change; get the key first"},
	22: {ErrBadTTL, "the TTL exceeds the keyspace's maximum, which `rondo keyspace list` shows"},
}

func refusal(code uint16, address string) *Error {
	return &Error{Kind: refusals[code].kind, Address: address, message: "refused: " + refusals[code].message}
}

// The delays by which a refusal because of a quota differs from the others.
const (
	quotaDelayMin     = 50 * time.Millisecond
	quotaDelayMax     = time.Second
	quotaDelayLasting = 10 * time.Second
)

const overQuota = "the user has exceeded its quota, which `rondo quota list` shows; try later"

// isRateRefusal accepts nil.
func (e *Error) isRateRefusal() bool {
	return e != nil && e.Kind == ErrBusy && quotaDelayMin <= e.RetryAfter && e.RetryAfter <= quotaDelayMax
}

func refusalWithDelay(code uint16, address string, delay time.Duration) *Error {
	err := refusal(code, address)
	err.RetryAfter = delay
	switch {
	case err.Kind == ErrBusy && delay == quotaDelayLasting:
		err.message = "refused: the user is suspended; an admin ends that with `rondo user resume`"
	case err.Kind == ErrBusy && quotaDelayMin <= delay:
		err.message = "refused: " + overQuota
	case err.Kind == ErrDiskFull && delay == quotaDelayLasting:
		err.message = "refused: the keyspace has reached its quota and accepts only deletes"
	}
	return err
}

func failure(kind Kind, format string, arguments ...any) *Error {
	return &Error{Kind: kind, message: fmt.Sprintf(format, arguments...)}
}

func errClosed() *Error { return failure(ErrClosed, "the client is closed") }

func errMoved() *Error {
	return &Error{Kind: ErrNotSent, message: "not sent: the client has moved to another site", awaitsPrimary: true}
}

func errStranger() *Error {
	const message = "the address belongs to another cluster: make a new client, and start feeds without a cursor"
	return &Error{Kind: ErrRejected, message: message, isStranger: true}
}

// isRefusedLogin reports whether an attempt to connect has failed in a way that other nodes would repeat.
func (e *Error) isRefusedLogin() bool { return e.Kind == ErrRejected && !e.isStranger }

// notSent is the error of a call that timed out or was cancelled before it could send.
func notSent(ctx context.Context) *Error {
	return &Error{Kind: ErrNotSent, message: "the request was not sent", cause: timeoutCause(ctx)}
}

func timeoutCause(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	return context.DeadlineExceeded
}

// withOutcomeUnknown returns a copy, because all requests of a failed connection share one error.
func (e Error) withOutcomeUnknown(unknown bool) *Error {
	e.outcomeUnknown = unknown
	return &e
}

// orNil keeps a nil pointer from becoming a non-nil interface.
func (e *Error) orNil() error {
	if e == nil {
		return nil
	}
	return e
}
