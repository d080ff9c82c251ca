package rondo

import (
	"bufio"
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"
)

// fakeNode is a node on the loopback interface. It keeps registers without expiry, and answers as a test tells it.
// By default it rejects the requests of watches.
type fakeNode struct {
	address string

	mu sync.Mutex
	// members has the addresses that the topology names.
	members    []string
	cluster    uint64
	unanswered uint32
	tls        *tls.Config
	epoch      uint64
	// helloEnd follows the topology in a HELLO_REPLY.
	helloEnd []byte
	// script returns false to have the request answered normally.
	script   func(*fakeRequest) bool
	requests []*fakeRequest
	values   map[string][]byte
	sockets  []net.Conn
}

type fakeRequest struct {
	node   *fakeNode
	socket net.Conn
	op     opcode
	id     uint32
	body   []byte
}

// fakeItem is a decoded item of a data request.
type fakeItem struct {
	key                      string
	context, expected, value []byte
	condition, action        byte
	changer                  changer
	since                    uint64
}

var quiet = WithLogger(slog.New(slog.NewTextHandler(io.Discard, nil)))

func startFakeNode(t *testing.T) *fakeNode {
	return fakeNodeAt(t, must(net.Listen("tcp", "127.0.0.1:0")))
}

func fakeNodeAt(t *testing.T, listener net.Listener) *fakeNode {
	n := &fakeNode{address: listener.Addr().String(), cluster: 7, unanswered: 1024, values: map[string][]byte{}}
	n.members, n.epoch = []string{n.address}, 1
	n.helloEnd = fakeHelloEnd(rolePrimary, 0)
	t.Cleanup(func() {
		listener.Close()
		n.disconnect()
	})
	go func() {
		for socket, err := listener.Accept(); err == nil; socket, err = listener.Accept() {
			go n.serve(socket)
		}
	}()
	return n
}

func startFakeCluster(t *testing.T, size int) (nodes []*fakeNode, addresses []string) {
	for range size {
		n := startFakeNode(t)
		nodes, addresses = append(nodes, n), append(addresses, n.address)
	}
	for _, n := range nodes {
		n.locked(func() { n.members = addresses })
	}
	return nodes, addresses
}

func connectTo(t *testing.T, addresses []string, options ...ClientOption) *Client {
	t.Helper()
	var client *Client
	eventually(t, "connected", func() bool {
		client, _ = Connect(ctx, addresses, append([]ClientOption{quiet}, options...)...)
		return client != nil
	})
	t.Cleanup(func() { client.Close() })
	return client
}

// keyspace connects a new client, whose calls have the longest timeout.
func (n *fakeNode) keyspace(t *testing.T, name string, options ...ClientOption) *Keyspace {
	t.Helper()
	return connectTo(t, []string{n.address}, options...).Keyspace(name, Timeout(time.Minute))
}

func (n *fakeNode) locked(change func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	change()
}

func (n *fakeNode) play(script func(*fakeRequest) bool) { n.locked(func() { n.script = script }) }

// ignore leaves the requests of these kinds without a reply.
func (n *fakeNode) ignore(ops ...opcode) {
	n.play(func(r *fakeRequest) bool { return slices.Contains(ops, r.op) })
}

func (n *fakeNode) disconnect() {
	var sockets []net.Conn
	n.locked(func() { sockets, n.sockets = n.sockets, nil })
	for _, socket := range sockets {
		socket.Close()
	}
}

func (n *fakeNode) received(op opcode) (requests []*fakeRequest) {
	n.locked(func() { requests = slices.Clone(n.requests) })
	return slices.DeleteFunc(requests, func(r *fakeRequest) bool { return r.op != op })
}

func (n *fakeNode) await(t *testing.T, op opcode, count int) []*fakeRequest {
	t.Helper()
	eventually(t, "received", func() bool { return len(n.received(op)) >= count })
	return n.received(op)
}

func (n *fakeNode) value(key string) (value []byte) {
	n.locked(func() { value = n.values[key] })
	return value
}

func (n *fakeNode) serve(socket net.Conn) {
	n.locked(func() {
		if n.sockets = append(n.sockets, socket); n.tls != nil {
			socket = tls.Server(socket, n.tls)
		}
	})
	for in := bufio.NewReader(socket); ; {
		op, id, body, err := readFrame(in, 8<<20)
		if err != nil {
			return
		}
		r := &fakeRequest{n, socket, op, id, body}
		var script func(*fakeRequest) bool
		n.locked(func() { n.requests, script = append(n.requests, r), n.script })
		if script == nil || !script(r) {
			r.answer()
		}
	}
}

func (r *fakeRequest) reply(op opcode, body []byte) {
	frame := appendFrame(nil, opHello, r.id, 0, body)
	frame[3] = byte(op)
	le.PutUint32(frame[16:], frameChecksum(frame))
	_, _ = r.socket.Write(frame)
}

func (r *fakeRequest) refuse(code uint16, delay time.Duration) {
	r.reply(opDataReply, fakeRefusal(code, delay))
}

// reject sends an ERROR that leaves the connection open.
func (r *fakeRequest) reject(code uint16, message string) {
	r.reply(opError, append(le.AppendUint16(le.AppendUint32(nil, uint32(code)), uint16(len(message))), message...))
}

func (r *fakeRequest) answer() { r.answerFirst(1<<20, nil) }

// answerFirst answers that many items of a batch, and refuses the others.
func (r *fakeRequest) answerFirst(count int, refusal []byte) {
	if r.op == opChanges || r.op == opWatchGet {
		r.reject(4, "unknown opcode")
		return
	}
	n := r.node
	var body []byte
	n.locked(func() {
		switch r.op {
		case opHello:
			body = le.AppendUint64([]byte{protocolVersionMax, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0}, n.cluster)
			body = le.AppendUint64(body, 1000)
			for _, limit := range []uint32{8 << 20, 4096, 1 << 20, 16448, 1024, n.unanswered, 60000} {
				body = le.AppendUint32(body, limit)
			}
			body = append(n.appendTopology(append(body, 0)), n.helloEnd...)
		case opTopology:
			body = n.appendTopology(nil)
		case opPing:
			body = le.AppendUint64(nil, 1000)
		case opKeys:
			body = make([]byte, 28)
		default:
			items := r.items()
			if r.op&opBatch != 0 {
				body = le.AppendUint32(nil, uint32(len(items)))
			}
			for i, item := range items {
				if i < count {
					body = append(body, n.apply(r.op&^opBatch, item)...)
				} else {
					body = append(body, refusal...)
				}
			}
		}
	})
	r.reply(r.op.reply(), body)
}

func (r *fakeRequest) items() (items []fakeItem) {
	d := decoder{rest: r.body}
	d.take(8 + 8*min(int(r.body[2]), 1))
	if r.op&opBatch != 0 {
		d.u32()
	}
	for len(d.rest) > 0 {
		var item fakeItem
		var routed []byte
		switch r.op &^ opBatch {
		case opPut:
			key, context, value := int(d.u32()), int(d.u32()), int(d.u32())
			routed, item.context, item.value = d.take(key), d.take(context), d.take(value)
		case opDelete:
			key, context := int(d.u32()), int(d.u32())
			routed, item.context = d.take(key), d.take(context)
		case opChange:
			routed, item.changer, item.since = d.sized(), changer{d.u64(), d.u64()}, d.u64()
			item.context, item.condition = d.sized(), d.u8()
			if item.condition == ifValue {
				item.expected = d.sized()
			}
			if item.action = d.u8(); item.action == actionPut {
				item.value = d.sized()
			} else if item.action == actionAdd {
				d.u64()
			}
		default:
			routed = d.sized()
		}
		item.key = string(routed[2+le.Uint16(routed):])
		items = append(items, item)
	}
	return items
}

// apply needs mu. An addition always adds 1, and ifUnchanged holds only for an absent key.
func (n *fakeNode) apply(op opcode, item fakeItem) []byte {
	old := n.values[item.key]
	switch {
	case op == opGet && old == nil:
		return fakeAnswer(statusNotFound, nil)
	case op == opGet:
		return fakeAnswer(statusFound, old)
	case op != opChange:
		n.values[item.key] = item.value
		return fakeAnswer(statusStored, nil)
	case item.condition != always && string(old) != string(item.expected):
		return fakeAnswer(statusConflict, old)
	case item.action == actionAdd:
		count, _ := strconv.Atoi(string(old))
		n.values[item.key] = []byte(strconv.Itoa(count + 1))
		return fakeAnswer(statusChanged, n.values[item.key])
	}
	n.values[item.key] = item.value
	return fakeAnswer(statusChanged, nil)
}

// appendTopology needs mu. The ring has 16 vnodes.
func (n *fakeNode) appendTopology(out []byte) []byte {
	text := func(text string) { out = append(append(out, byte(len(text))), text...) }
	out = le.AppendUint16(le.AppendUint16(le.AppendUint16(le.AppendUint64(out, n.epoch), 4), uint16(len(n.members))), 3)
	out = append(out, make([]byte, 18)...)
	for i, address := range n.members {
		out = append(out, byte(i), 0, 0, 0, 1, 0, 1, 0)
		text(strconv.Itoa(i))
		text(strconv.Itoa(i))
		text(address)
	}
	for i, name := range []string{"default", "carts", "registers"} {
		out = append(out, byte(len(n.members)), 254, 254, 1, byte(i+1))
		text(name)
		out = append(out, make([]byte, 16)...)
	}
	for vnode := range 16 {
		out = le.AppendUint16(out, uint16(vnode%len(n.members)))
	}
	return out
}

func fakeAnswer(s status, value []byte) []byte {
	out := append([]byte{byte(s)}, make([]byte, 27)...)
	if value == nil {
		return le.AppendUint32(out, 0)
	}
	return appendSized(le.AppendUint32(out, 1), value)
}

func fakeRefusal(code uint16, delay time.Duration) []byte {
	out := le.AppendUint16([]byte{byte(statusRefused), 0}, code)
	return append(le.AppendUint32(out, uint32(delay.Milliseconds())), make([]byte, 24)...)
}

// inBackground runs a call in a goroutine.
func inBackground(call func() error) <-chan error {
	result := make(chan error, 1)
	go func() { result <- call() }()
	return result
}

// early returns the result of a call that must not take the longest timeout.
func early(t *testing.T, result <-chan error) error {
	t.Helper()
	select {
	case err := <-result:
		return err
	case <-time.After(timeoutMax / 2):
		t.Fatal("the call has not returned")
		return nil
	}
}

func errorOf[T any](_ T, err error) error { return err }
