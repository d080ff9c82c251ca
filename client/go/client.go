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

// Client holds the connections to a cluster. Create one per process, and share it among goroutines.
//
// It belongs to the cluster that answered first. A node of another cluster counts as down, also at a configured
// address. If only such nodes answer, calls fail with [ErrRejected], and the program must make a new client.
// Only a client from [ConnectSites] moves to another cluster.
type Client struct {
	settings
	// firstAddress names the client.
	firstAddress string
	// sites is nil for a client of one site.
	sites    *sites
	topology atomic.Pointer[topology]
	limits   atomic.Pointer[nodeLimits]
	budget   retryBudget
	// besideSilent pays for hedges beside silent nodes, so that useless ones cannot empty the budget of retries.
	besideSilent retryBudget
	backlog      backlog
	sockets      socketBudget
	gate         gate
	hedging      hedgePolicy
	slowNodes    slowNodes
	changers     changerPool
	supervisors  supervisors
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

	mu    sync.Mutex
	stay  *stay
	peers map[string]*peer
}

// Connect learns the topology from the first of addresses that answers. An address is HOST or HOST:PORT of any node;
// the default port is 7600. All IP addresses of a name are tried. The context limits only this call.
//
// It fails with [ErrUnreachable] if no node answers, and with [ErrRejected] if a login or certificate is refused.
func Connect(ctx context.Context, addresses []string, options ...ClientOption) (*Client, error) {
	return ConnectSites(ctx, [][]string{addresses}, options...)
}

// ConnectSites is [Connect] for a primary and its standbys: 1 to 9 sites, each with the addresses of some of its nodes.
// The client sends all requests to the one that is the primary, also after a planned switch or a promotion. It never
// promotes a site, and uses no cluster that is unrelated to the first site that answers.
//
// During a switch calls wait within their [Timeout], and else fail with [ErrStandby]. A change of a register is applied
// at most once. After a move to another site, a [Lock] is renewed there or lost, a watch yields the state of each key
// again, and a feed begins again with [FeedReset]. After a promotion the latest writes may be missing.
//
// If no site can be used, it fails with the error of the first.
func ConnectSites(ctx context.Context, sites [][]string, options ...ClientOption) (*Client, error) {
	c := &Client{
		settings: settings{
			log: slog.Default(), timeout: timeoutDefault, attempts: math.MaxInt,
			resolve: net.DefaultResolver.LookupIPAddr,
		},
		budget:       retryBudget{retries: retriesSavedMax / 4, filledAt: time.Now()},
		besideSilent: retryBudget{retries: retriesSavedMax / 4, filledAt: time.Now()},
		refreshes:    make(chan *peer, 1),
	}
	for _, option := range options {
		if err := option(&c.settings); err != nil {
			return nil, err
		}
	}
	c.sockets.files, c.sockets.chosen = openFilesLimit(), int64(c.maxConnections)
	c.log = slog.New(shieldedHandler{c.log.Handler()})
	sites, err := checkSites(sites)
	if err != nil {
		return nil, err
	}
	c.firstAddress = sites[0][0]
	c.life, c.end = context.WithCancel(context.Background())
	c.accepting, c.stopAccepting = context.WithCancel(c.life)
	c.calls.drained = make(chan struct{}, 1)
	if len(sites) == 1 {
		only := c.newStay(sites[0])
		c.begin(only)
		err = c.hello(ctx, only).err
	} else {
		c.sites = newSites(c, sites)
		err = c.sites.start(ctx)
	}
	if err != nil {
		_ = c.Close()
		return nil, err
	}
	isNear := func(m member) bool { return m.rack == c.rack }
	if c.rack != "" && !slices.ContainsFunc(c.topology.Load().members, isNear) {
		c.log.Warn("rondo: no node is in the client's rack", "rack", c.rack)
	}
	c.spawn(c.refreshWhenAsked)
	return c, nil
}

// hello waits for the first connection to a seed. Each attempt to connect ends by itself.
func (c *Client) hello(ctx context.Context, at *stay) reply {
	return c.exchange(ctx, request{op: opHello, deadline: time.Now().Add(timeoutMax)}, aim{route: at.seeds})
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

// learn adopts a topology that supersedes the current one. It returns false for one of another cluster than that of
// the stay.
func (c *Client) learn(from *stay, clusterID uint64, t *topology) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	old := c.topology.Load()
	if old == nil {
		from.clusterID = clusterID
	}
	if clusterID == from.clusterID && from == c.stay && (old == nil || t.supersedes(old)) {
		c.adopt(t)
	}
	return clusterID == from.clusterID
}

// adopt needs mu.
func (c *Client) adopt(t *topology) {
	t.peers, t.routes = make([]*peer, len(t.members)), make([]atomic.Pointer[routes], len(t.owners))
	t.shards = 0
	for i, m := range t.members {
		if t.shards += int64(max(m.shards, 1)); m.address == "" {
			continue
		}
		if c.peers[m.address] == nil {
			c.peers[m.address] = &peer{client: c, stay: c.stay, address: m.address}
		}
		t.peers[i] = c.peers[m.address]
		t.peers[i].shards.Store(uint32(m.shards))
	}
	t.stay, t.rack = c.stay, c.rack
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
	if t := c.topology.Load(); epoch > t.epoch && from.stay == t.stay {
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
	if first != nil && first.stay == t.stay {
		route = withFirst(route, first)
	}
	var r reply
	for attempt := 0; attempt == 0 || r.err != nil; attempt++ {
		if attempt > 0 && (r.conn == nil || attempt == len(route)) {
			return r.err
		}
		to := aim{route: c.order(route, preference{failedAt: r.peer()})}
		r = c.exchange(ctx, request{op: opTopology, deadline: deadline, reads: 1}, to)
		if t.stay.hasEnded() {
			return c.refresh(ctx, nil, deadline)
		}
	}
	d := decoder{rest: r.body}
	learnt := d.topology()
	if !d.complete() {
		return r.invalid()
	}
	c.learn(t.stay, t.stay.clusterID, learnt)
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
	return c.sleepUnless(ctx, nil, duration)
}

// sleepUnless is like sleep, but also returns true after a receive from wake.
func (c *Client) sleepUnless(ctx context.Context, wake <-chan struct{}, duration time.Duration) bool {
	timer := time.NewTimer(duration)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-wake:
		return true
	case <-ctx.Done():
	case <-c.life.Done():
	}
	return false
}

// checkSites returns the distinct addresses of each site, with their ports.
func checkSites(sites [][]string) (checked [][]string, err *Error) {
	if len(sites) == 0 || len(sites) > sitesMax {
		return nil, failure(ErrBadInput, "a client has 1 to %d sites, not %d", sitesMax, len(sites))
	}
	for index, addresses := range sites {
		var site []string
		for _, text := range addresses {
			address, err := withPort(text)
			if err != nil {
				return nil, err
			}
			if !slices.Contains(site, address) && len(site) < routeMax {
				site = append(site, address)
			}
		}
		if len(site) == 0 && len(sites) == 1 {
			return nil, failure(ErrBadInput, "the client needs the address of at least one node")
		} else if len(site) == 0 {
			return nil, failure(ErrBadInput, "site %d needs the address of at least one node", index+1)
		}
		checked = append(checked, site)
	}
	return checked, nil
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
