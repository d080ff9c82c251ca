package rondo

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"
)

// conn pipelines requests on one connection.
//
// Callers append frames to a buffer. One goroutine writes whatever has gathered, one reads replies, and one checks
// liveness. Invariants:
//
//  1. A request stays in unanswered until its reply arrives or the connection fails, also if its caller has left.
//  2. Each request gets at most one reply, sent under mu to a channel that has capacity for it. So the reader never
//     blocks, and nothing is sent after abandon has returned.
type conn struct {
	peer   *peer
	slot   *slot
	raw    net.Conn
	socket net.Conn // raw, or TLS on top of it
	in     *bufio.Reader
	limits nodeLimits
	report *siteReport // only of a probe
	wake   chan struct{}
	closed chan struct{}

	mu         sync.Mutex
	out        []byte
	lastID     uint32
	unanswered map[uint32]unanswered
	// progress is closed when a full connection may have capacity again. It is nil while no caller waits.
	progress          chan struct{}
	clock             nodeClock
	heardAt, pingedAt time.Time
	err               *Error
	// closeAt is zero unless the node has stopped answering.
	closeAt time.Time
	// usedAt is when the last reply other than a pong has arrived.
	usedAt time.Time
}

// errIdle ends a connection for long polls that no watch or feed uses.
var errIdle = errors.New("the connection is idle")

type request struct {
	op       opcode
	body     []byte
	deadline time.Time
	// reads is the number of keys of a request that may be hedged, and 0 for any other.
	reads int
	// changes is the number of changes of a request that may be repeated at other nodes, and 0 for any other. Only then
	// attempt, which counts from 1, is used.
	changes, attempt int
}

type unanswered struct {
	op       opcode
	deadline time.Time
	replies  chan<- reply // nil if no caller waits
}

// reply is a frame, or the error that took its place, or the end of an attempt to connect.
type reply struct {
	slot *slot
	conn *conn // nil if the request was not sent
	op   opcode
	body []byte
	err  *Error
	// repeats is the number of further copies of a change. If one of them may take effect, doubt is the error to report
	// in place of a refusal.
	repeats int
	doubt   *Error
}

// send queues a request, and may wait while the connection is full. After an error nothing was sent.
//
// The wait leaves a reserve for the answer. In a long queue each write would otherwise end as unknown.
func (c *conn) send(ctx context.Context, r request, replies chan<- reply, mayWait bool) (uint32, *Error) {
	now := time.Now()
	sendBy := r.deadline.Add(-reserveOf(r.deadline.Sub(now)))
	for ; now.Before(sendBy); now = time.Now() {
		id, progress, err := c.trySend(r, replies, now)
		if progress == nil {
			return id, err
		}
		if !mayWait {
			return 0, c.failure(ErrUnreachable, "the connection is full", nil)
		}
		timer := time.NewTimer(sendBy.Sub(now))
		select {
		case <-progress:
			timer.Stop()
			continue
		case <-c.peer.stay.ended:
		case <-timer.C:
		case <-ctx.Done():
		}
		timer.Stop()
		break
	}
	return 0, notSent(ctx)
}

// trySend queues a request, unless it returns an error or a channel on which to wait for capacity.
func (c *conn) trySend(r request, replies chan<- reply, now time.Time) (uint32, <-chan struct{}, *Error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil {
		return 0, nil, c.failure(ErrUnreachable, "the connection has ended", nil)
	}
	if c.peer.stay.hasEnded() {
		return 0, nil, errMoved()
	}
	if c.isFull() {
		if c.progress == nil {
			c.progress = make(chan struct{})
		}
		return 0, c.progress, nil
	}
	return c.queue(r, replies, now), nil, nil
}

// queue needs mu.
func (c *conn) queue(r request, replies chan<- reply, now time.Time) uint32 {
	for isTaken := true; isTaken; {
		c.lastID++
		_, isTaken = c.unanswered[c.lastID]
	}
	if len(c.out) == 0 {
		select {
		case c.wake <- struct{}{}:
		default:
		}
	}
	c.out = appendFrame(c.out, r.op, c.lastID, max(uint32(c.clock.read(r.deadline)), 1), r.body)
	c.unanswered[c.lastID] = unanswered{r.op, r.deadline, replies}
	c.peer.health.onRequest(r.op, now)
	return c.lastID
}

// withdraw removes a request that the writer has not taken yet, and returns whether it has.
func (c *conn) withdraw(id uint32) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for at, end := 0, 0; at < len(c.out); at = end {
		end = at + headerBytes + int(le.Uint32(c.out[at+4:]))
		if le.Uint32(c.out[at+8:]) == id {
			c.out = slices.Delete(c.out, at, end)
			c.peer.health.onWithdrawn(c.unanswered[id].op)
			delete(c.unanswered, id)
			c.notifyProgress()
			return true
		}
	}
	return false
}

// abandon discards the reply to a request.
func (c *conn) abandon(id uint32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if u, ok := c.unanswered[id]; ok {
		u.replies = nil
		c.unanswered[id] = u
	}
}

// serve runs the connection until it fails, and returns why.
func (c *conn) serve() *Error {
	client := c.peer.client
	c.reportState(true)
	defer c.reportState(false)
	client.spawn(func() { c.pump(c.write) })
	client.spawn(func() { c.pump(c.read) })
	ticker := time.NewTicker(silenceMax / 4)
	defer ticker.Stop()
	for {
		select {
		case <-c.closed:
			return c.err
		case <-client.life.Done():
			c.fail(errClosed().withOutcomeUnknown(true))
		case <-ticker.C:
			if err := c.checkLiveness(time.Now()); err != nil {
				c.fail(c.lost(err))
			}
		}
	}
}

func (c *conn) reportState(isOpen bool) {
	client := c.peer.client
	if hook := client.hooks.Connection; hook != nil {
		ctx, cancel := context.WithTimeout(context.Background(), connectionHookWait)
		defer cancel()
		_, _ = supervise(ctx, &client.supervisors.hook, func() (any, error) {
			client.shield(func() { hook(c.peer.address, isOpen) })
			return nil, nil
		}, nil)
	}
}

// pump runs one direction. The socket may be of the program's dialer, so a panic ends only this connection.
func (c *conn) pump(direction func()) {
	defer func() {
		if value := recover(); value != nil {
			c.fail(c.lost(fmt.Errorf("panic: %v", value)))
		}
	}()
	direction()
}

func (c *conn) write() {
	var batch []byte
	for {
		select {
		case <-c.closed:
			return
		case <-c.wake:
		}
		if c.load() > 1 {
			// Other callers are active. Yielding lets them add their frames, which saves system calls.
			runtime.Gosched()
		}
		c.mu.Lock()
		batch, c.out = c.out, batch[:0]
		c.notifyProgress()
		c.mu.Unlock()
		if _, err := c.socket.Write(batch); err != nil {
			// The reader ends the connection, after the replies and the ERROR frame that may still be unread.
			if c.raw.SetReadDeadline(time.Now().Add(answerGrace)) != nil {
				c.fail(c.lost(err))
			}
			return
		}
		if cap(batch) > bufferBytes && len(batch) < cap(batch)/8 {
			batch = nil
		}
	}
}

func (c *conn) read() {
	for {
		op, id, body, err := readFrame(c.in, c.limits.frameBodyBytes)
		if err != nil {
			c.fail(c.lost(err))
			return
		}
		if err := c.onFrame(op, id, body); err != nil {
			c.fail(err)
			return
		}
	}
}

// onFrame passes a reply to its caller, or returns the error that ends the connection.
func (c *conn) onFrame(op opcode, id uint32, body []byte) *Error {
	r, d := reply{slot: c.slot, conn: c, op: op, body: body}, decoder{rest: body}
	if op == opError {
		switch code, closes, message := d.errorReply(); {
		case d.invalid:
			return c.lost(fmt.Errorf("%w: a malformed ERROR", errInvalid))
		case code == codeStopping:
			return refusal(refusalStopping, c.peer.address)
		case closes:
			return c.failure(ErrRejected, "the node ended the connection: "+message, nil).withOutcomeUnknown(true)
		default:
			r.err = c.rejection(code, message)
		}
	}
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	u, ok := c.unanswered[id]
	if !ok || op != u.op.reply() && op != opError && (op != opDataReply || u.op < opGet) {
		return c.lost(fmt.Errorf("%w: opcode %#x with id %d matches no request", errInvalid, op, id))
	}
	delete(c.unanswered, id)
	c.heardAt, c.closeAt = now, time.Time{}
	c.peer.health.onAnswer(u.op, now)
	c.notifyProgress()
	if op == opPing.reply() {
		c.clock.update(d.u64(), now)
	} else {
		c.usedAt = now
	}
	if u.replies != nil {
		u.replies <- r
	}
	return nil
}

// rejection is the error of an ERROR frame that leaves the connection open.
func (c *conn) rejection(code uint16, message string) *Error {
	err := c.failure(ErrRejected, "refused: "+message, nil)
	err.isStandby = code == codeTooOld && strings.HasPrefix(message, standbyRefusal)
	if sites := c.peer.client.sites; err.isStandby && sites != nil {
		err.awaitsPrimary = true
		err.message += sites.onRefusal(c.peer.stay)
	}
	return err
}

// checkLiveness returns why the connection must end, or else sends a ping if one is due.
func (c *conn) checkLiveness(now time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil {
		return nil
	}
	if len(c.unanswered) == 0 && c.peer.isRetired.Load() {
		return errors.New("the address has left the topology")
	}
	if len(c.unanswered) == 0 && c.slot.purpose == forPolls && now.Sub(c.usedAt) > pollIdleMax {
		return errIdle
	}
	if now.Sub(c.heardAt) > silenceMax && c.hasStopped(now) {
		return errors.New("the node has stopped answering")
	}
	if now.Sub(c.pingedAt) >= clockAgeMax {
		c.pingedAt = now
		c.queue(request{op: opPing, deadline: now.Add(connectTimeout)}, nil, now)
	}
	return nil
}

// hasStopped reports whether a silent connection must end. That would leave the outcome of its puts and deletes
// unknown, so their deadlines postpone it, but only once. It needs mu.
func (c *conn) hasStopped(now time.Time) bool {
	isOverdue, awaitedUntil := false, now
	for _, u := range c.unanswered {
		isOverdue = isOverdue || now.Sub(u.deadline) > silenceMax
		if u.replies != nil && u.op.isWrite() && u.op&^opBatch != opChange && u.deadline.After(awaitedUntil) {
			awaitedUntil = u.deadline
		}
	}
	if isOverdue && (c.closeAt.IsZero() || awaitedUntil.Before(c.closeAt)) {
		c.closeAt = awaitedUntil
	}
	return isOverdue && !now.Before(c.closeAt)
}

// fail closes the connection, and gives err to all unanswered requests.
func (c *conn) fail(err *Error) {
	c.mu.Lock()
	if c.err == nil {
		c.err = err.withOutcomeUnknown(false)
		close(c.closed)
		for _, u := range c.unanswered {
			c.peer.health.onLoss(u.op, time.Now())
			if u.replies != nil {
				isUnknown := err.outcomeUnknown && u.op.isWrite()
				u.replies <- reply{slot: c.slot, conn: c, err: err.withOutcomeUnknown(isUnknown)}
			}
		}
		c.unanswered, c.out = nil, nil
		c.notifyProgress()
	}
	c.mu.Unlock()
	closeSocket(c.raw)
}

// notifyProgress needs mu.
func (c *conn) notifyProgress() {
	if c.progress != nil {
		close(c.progress)
		c.progress = nil
	}
}

func (c *conn) isOpen() bool {
	select {
	case <-c.closed:
		return false
	default:
		return true
	}
}

// isFull needs mu.
func (c *conn) isFull() bool {
	return len(c.unanswered) >= c.limits.unanswered || len(c.out) >= unwrittenBytesMax
}

func (c *conn) hasCapacity() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.isFull()
}

func (c *conn) load() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.unanswered)
}

func (c *conn) failure(kind Kind, message string, cause error) *Error {
	return &Error{Kind: kind, Address: c.peer.address, message: message, cause: cause}
}

// lost is the error for the requests that were sent on a connection that ends because of cause.
func (c *conn) lost(cause error) *Error {
	if errors.Is(cause, errInvalid) {
		return c.failure(ErrProtocol, "protocol error", cause).withOutcomeUnknown(true)
	}
	return c.failure(ErrConnectionLost, "the connection ended before the reply", cause).withOutcomeUnknown(true)
}

// peer returns the node that the request was sent to, or nil.
func (r reply) peer() *peer {
	if r.conn == nil {
		return nil
	}
	return r.conn.peer
}

// invalid closes the connection of a reply whose body cannot be decoded.
func (r reply) invalid() *Error {
	err := r.conn.lost(fmt.Errorf("%w: a malformed body with opcode %#x", errInvalid, r.op))
	r.conn.fail(err)
	return err.withOutcomeUnknown(false)
}

// refusal returns the error of a request that has a reply opcode of its own, or nil if that reply has arrived.
func (r reply) refusal() *Error {
	if r.err != nil || r.op != opDataReply {
		return r.err
	}
	d := decoder{rest: r.body}
	if a := d.answer(0, r.conn.peer.address); d.complete() && a.status == statusRefused {
		return a.err
	}
	return r.invalid()
}
