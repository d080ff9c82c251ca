// Package rondo is the client of rondo, a leaderless key-value store.
//
// A [Client] knows the ring, and sends each request to the shard that owns its key. It pipelines the requests of all
// goroutines, passes over late nodes, and retries where that is safe. After a failed write, [ErrOutcomeUnknown] tells
// whether it may have happened.
package rondo

import (
	"context"
	"log/slog"
	"math"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Client holds the connections to one cluster. Create one per process, and share it among goroutines.
//
// It belongs to the cluster that answered first. A node of another cluster counts as down, also at a configured
// address. If only such nodes answer, calls fail with [ErrRejected], and the program must make a new client.
type Client struct {
	settings
	seeds       []*peer
	topology    atomic.Pointer[topology]
	limits      atomic.Pointer[nodeLimits]
	budget      retryBudget
	gate        gate
	hedging     hedgePolicy
	changers    changerPool
	supervisors supervisors
	// refreshes holds the next node to ask for the topology; nil stands for any node.
	refreshes chan *peer

	// life ends with Close, which then waits for tasks.
	life  context.Context
	end   context.CancelFunc
	tasks sync.WaitGroup
	// accepting ends when Shutdown or Close begins.
	accepting     context.Context
	stopAccepting context.CancelFunc
	calls         callCounter
	// spawning orders additions to tasks before the end of life.
	spawning sync.Mutex

	mu        sync.Mutex
	clusterID uint64
	peers     map[string]*peer
}

// Connect learns the topology from the first of addresses that answers. An address is HOST or HOST:PORT of any node;
// the default port is 7600. All IP addresses of a name are tried. The context limits only this call.
//
// It fails with [ErrUnreachable] if no node answers, and with [ErrRejected] if a login or certificate is refused.
func Connect(ctx context.Context, addresses []string, options ...ClientOption) (*Client, error) {
	c := &Client{
		settings: settings{
			log: slog.Default(), timeout: timeoutDefault, attempts: math.MaxInt,
			resolve: net.DefaultResolver.LookupIPAddr,
		},
		budget:    retryBudget{retries: retriesSavedMax / 4, filledAt: time.Now()},
		refreshes: make(chan *peer, 1),
		peers:     map[string]*peer{},
	}
	for _, option := range options {
		if err := option(&c.settings); err != nil {
			return nil, err
		}
	}
	c.log = slog.New(shieldedHandler{c.log.Handler()})
	if len(addresses) == 0 {
		return nil, failure(ErrBadInput, "the client needs the address of at least one node")
	}
	for _, address := range addresses {
		seed, err := withPort(address)
		if err != nil {
			return nil, err
		}
		if c.peers[seed] == nil && len(c.seeds) < routeMax {
			c.peers[seed] = &peer{client: c, address: seed, isSeed: true}
			c.seeds = append(c.seeds, c.peers[seed])
		}
	}
	c.life, c.end = context.WithCancel(context.Background())
	c.accepting, c.stopAccepting = context.WithCancel(c.life)
	c.calls.drained = make(chan struct{}, 1)
	// Each attempt to connect ends by itself.
	hello := request{op: opHello, deadline: time.Now().Add(timeoutMax)}
	if r := c.exchange(ctx, hello, aim{route: c.seeds}); r.err != nil {
		_ = c.Close()
		return nil, r.err
	}
	isNear := func(m member) bool { return m.rack == c.rack }
	if c.rack != "" && !slices.ContainsFunc(c.topology.Load().members, isNear) {
		c.log.Warn("rondo: no node is in the client's rack", "rack", c.rack)
	}
	c.spawn(c.refreshWhenAsked)
	return c, nil
}

// Keyspace returns a handle whose calls have the given options by default. It sends nothing.
func (c *Client) Keyspace(name string, defaults ...Option) *Keyspace {
	return &Keyspace{c, name, options{timeout: c.timeout}.with(defaults)}
}

// Ping asks a node for the topology, and so checks that the cluster is reachable.
func (c *Client) Ping(ctx context.Context) error {
	_, err := serveCall(ctx, c, CallInfo{Operation: "ping"}, func(ctx context.Context) (any, error) {
		return nil, c.refresh(ctx, nil, time.Now().Add(c.timeout)).orNil()
	})
	return err
}

// spawn runs a task that ends soon after c.life. It returns false if the client is closed.
func (c *Client) spawn(task func()) bool {
	c.spawning.Lock()
	defer c.spawning.Unlock()
	if c.life.Err() != nil {
		return false
	}
	c.tasks.Add(1)
	go func() {
		defer c.tasks.Done()
		task()
	}()
	return true
}

// learn adopts a topology that supersedes the current one. It returns false for one of another cluster.
func (c *Client) learn(clusterID uint64, t *topology) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	old := c.topology.Load()
	if old != nil && (clusterID != c.clusterID || !t.supersedes(old)) {
		return clusterID == c.clusterID
	}
	if old == nil {
		c.clusterID = clusterID
	}
	c.adopt(t)
	return true
}

// adopt needs mu.
func (c *Client) adopt(t *topology) {
	t.peers, t.routes = make([]*peer, len(t.members)), make([]atomic.Pointer[routes], len(t.owners))
	for i, m := range t.members {
		if m.address == "" {
			continue
		}
		if c.peers[m.address] == nil {
			c.peers[m.address] = &peer{client: c, address: m.address}
		}
		t.peers[i] = c.peers[m.address]
		t.peers[i].shards.Store(uint32(m.shards))
	}
	t.seeds, t.rack = c.seeds, c.rack
	for address, p := range c.peers {
		if !p.isSeed && !slices.Contains(t.peers, p) {
			p.isRetired.Store(true)
			delete(c.peers, address)
		}
	}
	c.topology.Store(t)
	c.log.Debug("rondo: new topology", "epoch", t.epoch, "nodes", len(t.members))
}

// noticeEpoch refreshes the topology if a node has replied with a later epoch.
func (c *Client) noticeEpoch(epoch uint64, from *peer) {
	if epoch > c.topology.Load().epoch {
		c.refreshSoon(from)
	}
}

func (c *Client) refreshSoon(first *peer) {
	select {
	case c.refreshes <- first:
	default:
	}
}

func (c *Client) refreshWhenAsked() {
	for {
		select {
		case <-c.life.Done():
			return
		case first := <-c.refreshes:
			pause := refreshInterval
			if err := c.refresh(c.life, first, time.Now().Add(connectTimeout)); err != nil {
				c.log.Debug("rondo: cannot refresh the topology", "error", err)
				// Its failed connections have asked for the next refresh already.
				pause = reconnectInterval
			}
			c.sleep(c.life, pause)
		}
	}
}

// refresh fetches the topology, from the node first if that is not nil.
func (c *Client) refresh(ctx context.Context, first *peer, deadline time.Time) *Error {
	t := c.topology.Load()
	route := t.route(rand.IntN(len(t.owners)), 0)
	if first != nil {
		route = withFirst(route, first)
	}
	var r reply
	for attempt := 0; attempt == 0 || r.err != nil; attempt++ {
		if attempt > 0 && (r.conn == nil || attempt == len(route)) {
			return r.err
		}
		to := aim{route: c.order(route, preference{failedAt: r.peer()})}
		r = c.exchange(ctx, request{op: opTopology, deadline: deadline, reads: 1}, to)
	}
	d := decoder{rest: r.body}
	if t = d.topology(); !d.complete() {
		return r.invalid()
	}
	c.learn(c.clusterID, t)
	return nil
}

// keyspaceInfo looks up a keyspace, and refreshes the topology if that lacks it.
func (c *Client) keyspaceInfo(ctx context.Context, name string, deadline time.Time) (keyspaceInfo, *Error) {
	if info, ok := c.topology.Load().keyspace(name); ok {
		return info, nil
	}
	for attempt := 1; ; attempt++ {
		err := c.refresh(ctx, nil, deadline)
		if err == nil {
			break
		}
		terms := retryTerms{deadline: deadline, attempt: attempt, isRepeatable: true}
		if delay, again := c.retryAfter(ctx, err, &terms); !again || !c.sleep(ctx, delay) {
			return keyspaceInfo{}, err
		}
	}
	if info, ok := c.topology.Load().keyspace(name); ok {
		return info, nil
	}
	return keyspaceInfo{}, refusal(refusalUnknownKeyspace, "")
}

// sleep returns false if the context or the client has ended first.
func (c *Client) sleep(ctx context.Context, duration time.Duration) bool {
	timer := time.NewTimer(duration)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
	case <-c.life.Done():
	}
	return false
}

func withPort(address string) (string, *Error) {
	if mayHavePassword(address) {
		return "", failure(ErrBadInput, "an address is HOST or HOST:PORT, without a login; use ConnectURL for a URL")
	}
	host, port, err := net.SplitHostPort(strings.TrimSpace(address))
	if err != nil {
		host, port = strings.Trim(address, "[] "), "7600"
	}
	_, err = strconv.ParseUint(port, 10, 16)
	if err != nil || host == "" || strings.ContainsAny(host, "/,") {
		return "", failure(ErrBadInput, "an address is one HOST or HOST:PORT, not %q", address)
	}
	return net.JoinHostPort(host, port), nil
}
