package rondo

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// nodesOfOneName starts nodes that have the same port, and advertise one name. The option resolves it to all of them.
func nodesOfOneName(t *testing.T, count int, delay time.Duration) (nodes []*fakeNode, name string, _ ClientOption) {
	var ips []net.IPAddr
	port := "0"
	for i := range count {
		ip := net.IPv4(127, 0, 67, byte(1+i))
		listener, err := net.Listen("tcp", net.JoinHostPort(ip.String(), port))
		if err != nil {
			t.Skip("needs several loopback addresses:", err)
		}
		_, port, _ = net.SplitHostPort(listener.Addr().String())
		node := fakeNodeAt(t, listener)
		node.locked(func() { node.members = []string{"store.test:" + port} })
		nodes, ips = append(nodes, node), append(ips, net.IPAddr{IP: ip})
	}
	return nodes, "store.test:" + port, func(s *settings) *Error {
		s.resolve = func(context.Context, string) ([]net.IPAddr, error) {
			time.Sleep(delay)
			return ips, nil
		}
		return nil
	}
}

func TestANameLeadsPastSilentAddressesAndOtherClusters(t *testing.T) {
	nodes, name, resolver := nodesOfOneName(t, 3, 0)
	nodes[0].ignore(opHello)
	nodes[1].ignore(opHello)
	keys := connectTo(t, []string{name}, resolver).Keyspace("default", Timeout(time.Minute))
	nodes[1].join(8)
	nodes[1].play(nil)
	nodes[2].disconnect()
	must(keys.Put(ctx, "a", []byte("1"), Repeatable()))
	if nodes[2].value("a") == nil {
		t.Error("the put went to another node")
	}
}

func TestASlowResolverLeavesTheTimeForConnecting(t *testing.T) {
	_, name, resolver := nodesOfOneName(t, 1, connectTimeout+100*time.Millisecond)
	must(connectTo(t, []string{name}, resolver).Keyspace("default").Get(ctx, "a", Timeout(time.Minute)))
}

func TestAStuckResolverBlocksNeitherOtherAddressesNorClose(t *testing.T) {
	node, stuck := startFakeNode(t), make(chan struct{})
	defer close(stuck)
	client := connectTo(t, []string{"store.test", node.address}, func(s *settings) *Error {
		s.resolve = func(context.Context, string) ([]net.IPAddr, error) { <-stuck; return nil, nil }
		return nil
	})
	must(client.Keyspace("default").Get(ctx, "a", Timeout(time.Minute)))
	must(0, early(t, inBackground(client.Close)))
}

// pipeTo is a dialer whose connections have neither an IP address nor a buffer.
func (n *fakeNode) pipeTo(context.Context, string, string) (net.Conn, error) {
	own, other := net.Pipe()
	go n.serve(other)
	return own, nil
}

func TestTheDialerGetsUnresolvedNames(t *testing.T) {
	node := startFakeNode(t)
	node.locked(func() { node.members = []string{"advertised.test:1"} })
	var last atomic.Value
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		if strings.HasPrefix(address, "advertised") {
			last.Store(network + " " + address)
		}
		return node.pipeTo(ctx, network, address)
	}
	keys := connectTo(t, []string{"seed.test"}, WithDialer(dial)).Keyspace("default", Timeout(time.Minute))
	eventually(t, "dialled", func() bool {
		must(keys.Put(ctx, "a", nil))
		return last.Load() == "tcp advertised.test:1"
	})
}

func TestAFailureOfTheDialerIsInTheError(t *testing.T) {
	own := errors.New("the tunnel is down")
	for words, dial := range map[string]func(context.Context, string, string) (net.Conn, error){
		own.Error():     func(context.Context, string, string) (net.Conn, error) { return nil, own },
		"no connection": func(context.Context, string, string) (net.Conn, error) { return nil, nil },
		"panic: broken": func(context.Context, string, string) (net.Conn, error) { panic("broken") },
	} {
		_, err := Connect(ctx, []string{"seed.test"}, quiet, WithDialer(dial))
		if !errors.Is(err, ErrUnreachable) || !strings.Contains(err.Error(), words) ||
			errors.Is(err, own) != (words == own.Error()) {
			t.Error(err)
		}
	}
}

func TestAProxyOnThisMachineGetsNoPlainPasswordForAnother(t *testing.T) {
	node := startFakeNode(t)
	proxy := WithDialer(func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, node.address)
	})
	_, err := Connect(ctx, []string{"far.test"}, quiet, proxy, WithLogin("shop", "secret"))
	if !errors.Is(err, ErrRejected) || len(node.received(opHello)) > 0 {
		t.Error(err)
	}
	connectTo(t, []string{"localhost"}, WithDialer(node.pipeTo), WithLogin("shop", "secret"))
}

func TestAClusterThatIsTooOldIsRejected(t *testing.T) {
	end := fakeHelloEnd(rolePrimary, 0)
	withoutOffset := fakeHelloEnd(rolePrimary, 0)
	clear(withoutOffset[len(end)-(8+4+8+1+1):])
	for _, helloEnd := range [][]byte{nil, end[:len(end)-(8+1+1)], withoutOffset} {
		node := startFakeNode(t)
		node.locked(func() { node.helloEnd = helloEnd })
		eventually(t, "rejected", func() bool {
			_, err := Connect(ctx, []string{node.address}, quiet)
			return errors.Is(err, ErrRejected) && strings.Contains(err.Error(), "upgrade the cluster to 0.6.0")
		})
	}
}
