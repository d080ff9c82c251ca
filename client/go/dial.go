package rondo

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"time"
)

const (
	protocolVersionMax = 5
	clientName         = "rondo-go/0.3.0"
)

// Codes of ERROR frames.
const (
	codeDamaged            = 2
	codeTooManyConnections = 8
	codeStopping           = 9
)

// dial opens a connection to a shard: TCP, TLS and HELLO. It adopts the topology of the reply.
func dial(s *slot, shard uint16) (*conn, *Error) {
	p := s.peer
	ctx, cancel := context.WithTimeout(p.client.life, connectTimeout)
	defer cancel()
	raw, err := new(net.Dialer).DialContext(ctx, "tcp", p.address)
	if err != nil {
		return nil, dialError(p, err)
	}
	keep := context.AfterFunc(ctx, func() { _ = raw.Close() })
	c := &conn{peer: p, slot: s, raw: raw, socket: raw, unanswered: map[uint32]unanswered{}}
	c.wake, c.closed = make(chan struct{}, 1), make(chan struct{})
	err = c.greet(shard)
	if !keep() {
		err = fmt.Errorf("no handshake within %v", connectTimeout)
	}
	if err != nil {
		_ = raw.Close()
		return nil, dialError(p, err)
	}
	return c, nil
}

func (c *conn) greet(shard uint16) error {
	client := c.peer.client
	if client.tls != nil {
		config := client.tls.Clone()
		if config.ServerName == "" {
			config.ServerName, _, _ = net.SplitHostPort(c.peer.address)
		}
		c.socket = tls.Client(c.raw, config)
	} else if client.login != "" && !isSameMachine(c.raw.LocalAddr(), c.raw.RemoteAddr()) {
		return failure(ErrRejected, "the password is not sent to another machine without TLS: use WithCAFile")
	}
	hello := le.AppendUint16([]byte{1, protocolVersionMax}, shard)
	hello = append(hello, byte(min(len(client.login), 1)), byte(len(clientName)))
	hello = append(le.AppendUint16(hello, uint16(len(client.login))), clientName+client.login...)
	if _, err := c.socket.Write(appendFrame(nil, opHello, 0, 0, hello)); err != nil {
		return err
	}
	c.in = bufio.NewReaderSize(c.socket, bufferBytes)
	op, _, body, err := readFrame(c.in, helloReplyBytesMax)
	if err != nil {
		return err
	}
	d := decoder{rest: body}
	if op == opError {
		code, _, message := d.errorReply()
		if code == codeDamaged || code == codeTooManyConnections || code == codeStopping {
			return errors.New(message)
		}
		return failure(ErrRejected, "connection refused: %s", message)
	}
	version, _, shards, _ := d.u8(), d.take(3), d.u16(), d.take(6)
	clusterID, clock, limits, _ := d.u64(), d.u64(), d.nodeLimits(), d.text()
	t := d.topology()
	if op != opHello.reply() || d.invalid || version < 1 || version > protocolVersionMax {
		return fmt.Errorf("%w to HELLO", errInvalid)
	}
	if !client.learn(clusterID, t) {
		return errStranger()
	}
	client.learnLimits(c.peer, limits)
	c.peer.shards.Store(uint32(shards))
	c.version, c.limits, c.heardAt = version, limits, time.Now()
	c.clock = nodeClock{millis: clock, at: c.heardAt}
	c.pingedAt = c.heardAt
	return nil
}

func (d *decoder) errorReply() (code uint16, closes bool, message string) {
	code, closes = d.u16(), d.u16()&1 != 0
	return code, closes, string(d.take(int(d.u16())))
}

func dialError(p *peer, err error) *Error {
	var (
		own         *Error
		certificate *tls.CertificateVerificationError
		notTLS      tls.RecordHeaderError
	)
	switch {
	case p.client.life.Err() != nil:
		return errClosed()
	case errors.As(err, &own):
	case errors.As(err, &certificate), errors.As(err, &notTLS):
		own = &Error{Kind: ErrRejected, message: "cannot verify the node with the CA file", cause: err}
	default:
		own = &Error{Kind: ErrUnreachable, message: "cannot connect", cause: err}
	}
	own.Address = p.address
	return own
}

func isSameMachine(local, remote net.Addr) bool {
	ip := remote.(*net.TCPAddr).IP
	return ip.IsLoopback() || ip.Equal(local.(*net.TCPAddr).IP)
}

// nodeClock is a lower bound of a node's clock, in which deadlines are sent.
type nodeClock struct {
	millis uint64
	at     time.Time
}

func (c nodeClock) read(at time.Time) uint64 { return c.millis + uint64(at.Sub(c.at).Milliseconds()) }

// update keeps the better bound. The old one loses a millisecond a second to drift.
func (c *nodeClock) update(millis uint64, now time.Time) {
	c.millis, c.at = max(millis, c.read(now)-uint64(now.Sub(c.at)/time.Second)), now
}
