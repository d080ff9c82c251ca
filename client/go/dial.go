package rondo

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"
)

const (
	protocolVersionMax = 5
	clientName         = "rondo-go/0.6.0"
)

// onlyAsPrimary follows the login of a HELLO. A cluster that is not the primary then refuses reads too.
const onlyAsPrimary = 1

// Codes of ERROR frames.
const (
	codeDamaged            = 2
	codeTooManyConnections = 8
	codeStopping           = 9
	codeTooOld             = 10
)

// standbyRefusal begins the message by which the refusal of a standby differs from other errors with codeTooOld.
const standbyRefusal = "this cluster is a standby"

const tooOld = "the cluster has a node that is too old for this client: upgrade the cluster to 0.6.0 first"

var errNoHandshake = fmt.Errorf("no handshake within %v", connectTimeout)

// dialing is one attempt to connect to a shard, at all IP addresses of its node.
type dialing struct {
	client *Client
	slot   *slot
	shard  uint16
	host   string
	credentials
}

// greeting is a connection with what its HELLO_REPLY states, or the failure to get one.
type greeting struct {
	conn      *conn
	clusterID uint64
	shards    uint16
	topology  *topology
	err       error
}

// dial opens a connection to a shard: TCP, TLS and HELLO. It adopts the topology of the reply.
func dial(s *slot, shard uint16) (*conn, *Error) {
	d := dialing{client: s.peer.client, slot: s, shard: shard}
	d.host, _, _ = net.SplitHostPort(s.peer.address)
	addresses, err := d.resolve()
	if err == nil {
		d.credentials, err = d.client.credentialsFor(d.host)
	}
	if err != nil {
		return nil, d.failure(shortageOr(err))
	}
	return d.first(addresses)
}

func (d *dialing) resolve() ([]string, error) {
	address := d.slot.peer.address
	if _, err := netip.ParseAddr(d.host); err == nil || d.client.dialer != nil {
		return []string{address}, nil
	}
	ctx, cancel := context.WithTimeout(d.client.life, lookupTimeout)
	defer cancel()
	lookUp := func() ([]net.IPAddr, error) { return d.client.resolve(ctx, d.host) }
	ips, err := supervise(ctx, &d.client.supervisors.resolver, lookUp, nil)
	if err != nil || len(ips) == 0 {
		return nil, fmt.Errorf("cannot resolve the name: %w", cmp.Or(err, errors.New("it has no address")))
	}
	_, port, _ := net.SplitHostPort(address)
	var addresses []string
	for _, ip := range ips[:min(len(ips), addressesMax)] {
		addresses = append(addresses, net.JoinHostPort(ip.String(), port))
	}
	return addresses, nil
}

// first returns the first connection to the client's cluster. It begins the next address when one has failed, or after
// addressStagger. The race covers the whole handshake, because a hung node still accepts connections.
func (d *dialing) first(addresses []string) (*conn, *Error) {
	ctx, cancel := context.WithCancel(d.client.life)
	defer cancel()
	greetings, stagger := make(chan greeting), time.NewTimer(addressStagger)
	defer stagger.Stop()
	var failure *Error
	for open := 0; open > 0 || len(addresses) > 0; {
		if len(addresses) > 0 {
			address := addresses[0]
			d.client.spawn(func() { d.offer(ctx, address, greetings) })
			addresses, open = addresses[1:], open+1
			stagger.Reset(addressStagger)
		}
		select {
		case g := <-greetings:
			if open--; g.err == nil {
				g.err = d.accept(g)
			}
			if g.err == nil {
				return g.conn, nil
			}
			if err := d.failure(g.err); failure == nil || failure.Kind != ErrRejected || err.isRefusedLogin() {
				failure = err
			}
		case <-stagger.C:
		case <-ctx.Done():
			return nil, errClosed()
		}
	}
	return nil, failure
}

func (d *dialing) offer(ctx context.Context, address string, greetings chan<- greeting) {
	g := d.open(ctx, address)
	select {
	case greetings <- g:
	case <-ctx.Done():
		if g.err == nil {
			closeSocket(g.conn.raw)
		}
	}
}

func (d *dialing) open(ctx context.Context, address string) greeting {
	var raw net.Conn
	var err error
	if d.client.dialer != nil {
		raw, err = d.openWithDialer(ctx, address)
	}
	ctx, cancel := context.WithTimeoutCause(ctx, connectTimeout, errNoHandshake)
	defer cancel()
	if d.client.dialer == nil {
		raw, err = new(net.Dialer).DialContext(ctx, "tcp", address)
	}
	if err != nil {
		return greeting{err: err}
	}
	// The configuration of TLS may have callbacks.
	g, err := supervise(ctx, &d.client.supervisors.handshake, func() (greeting, error) { return d.greet(raw) }, nil)
	if g.err = err; err != nil {
		closeSocket(raw)
	}
	return g
}

func (d *dialing) openWithDialer(ctx context.Context, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	open := func() (net.Conn, error) { return d.client.dialer(ctx, "tcp", address) }
	raw, err := supervise(ctx, &d.client.supervisors.dialer, open, closeSocket)
	if err != nil || raw == nil {
		return nil, fmt.Errorf("the dialer has failed: %w", cmp.Or(err, errors.New("it returned no connection")))
	}
	return raw, nil
}

// greet changes nothing in the client, because its result may come too late.
func (d *dialing) greet(raw net.Conn) (g greeting, err error) {
	c := &conn{peer: d.slot.peer, slot: d.slot, raw: raw, socket: raw, unanswered: map[uint32]unanswered{}}
	c.wake, c.closed = make(chan struct{}, 1), make(chan struct{})
	if d.tls != nil {
		c.socket = tls.Client(raw, d.tls)
	} else if d.login != "" && !d.client.mayGetPlainPassword(d.host, raw) {
		return g, failure(ErrRejected, "the password is not sent to another machine without TLS: use WithCAFile")
	}
	// With the lowest version any node replies, so that the error can name the step if the node is too old.
	hello := le.AppendUint16([]byte{1, protocolVersionMax}, d.shard)
	hello = append(hello, byte(min(len(d.login), 1)), byte(len(clientName)))
	hello = append(le.AppendUint16(hello, uint16(len(d.login))), clientName+d.login...)
	if d.client.sites != nil {
		hello = append(hello, onlyAsPrimary)
	}
	if _, err := c.socket.Write(appendFrame(nil, opHello, 0, 0, hello)); err != nil {
		return g, handshakeError(err)
	}
	c.in = bufio.NewReaderSize(c.socket, bufferBytes)
	op, _, body, err := readFrame(c.in, helloReplyBytesMax)
	if err != nil {
		return g, err
	}
	in := decoder{rest: body}
	if op == opError {
		code, _, message := in.errorReply()
		if code == codeDamaged || code == codeTooManyConnections || code == codeStopping {
			return g, errors.New(message)
		}
		return g, failure(ErrRejected, "connection refused: %s", message)
	}
	version, _, shards, _ := in.u8(), in.take(3), in.u16(), in.take(6)
	clusterID, clock, limits, _ := in.u64(), in.u64(), in.nodeLimits(), in.text()
	t := in.topology()
	if op != opHello.reply() || in.invalid || version < 1 || version > protocolVersionMax {
		return g, fmt.Errorf("%w to HELLO", errInvalid)
	}
	site := in.siteFields()
	if len(site.related) > relatedClustersMax {
		return g, fmt.Errorf("%w to HELLO", errInvalid)
	}
	// The reply of a node before 0.6.0 ends early. A node of 0.6.0 reports a member of 0.4.0 or earlier by an offset of 0.
	if in.invalid || site.sinceOffset&validAtAllSites == 0 {
		return g, failure(ErrRejected, tooOld)
	}
	if c.peer.stay.isProbe {
		c.report = &siteReport{clusterID, t, limits, site}
	}
	c.limits, c.heardAt = limits, time.Now()
	c.clock, c.pingedAt, c.usedAt = nodeClock{millis: clock, at: c.heardAt}, c.heardAt, c.heardAt
	return greeting{conn: c, clusterID: clusterID, shards: shards, topology: t}, nil
}

func handshakeError(err error) error {
	if errors.As(err, new(*tls.CertificateVerificationError)) || errors.As(err, new(tls.RecordHeaderError)) {
		return &Error{Kind: ErrRejected, message: "cannot verify the node with the CA file", cause: err}
	}
	return fmt.Errorf("cannot send HELLO: %w", err)
}

// accept adopts what a node has stated, or closes the connection.
func (d *dialing) accept(g greeting) error {
	from := d.slot.peer.stay
	if from.isProbe {
		closeSocket(g.conn.raw)
		return nil
	}
	if !d.client.learn(from, g.clusterID, g.topology) {
		closeSocket(g.conn.raw)
		return errStranger()
	}
	d.client.learnLimits(d.slot.peer, g.conn.limits)
	d.slot.peer.shards.Store(uint32(g.shards))
	return nil
}

func (d *decoder) errorReply() (code uint16, closes bool, message string) {
	code, closes = d.u16(), d.u16()&1 != 0
	return code, closes, string(d.take(int(d.u16())))
}

func (d *dialing) failure(err error) *Error {
	// An error of the program's callbacks is always wrapped, so its kind does not count.
	own, isOwn := err.(*Error)
	if d.client.life.Err() != nil {
		return errClosed()
	}
	if !isOwn && isShortage(err) {
		own = &Error{Kind: ErrUnreachable, message: "no socket is available", cause: err, isShortage: true}
	} else if !isOwn {
		own = &Error{Kind: ErrUnreachable, message: "cannot connect", cause: err}
	}
	own.Address = d.slot.peer.address
	return own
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
