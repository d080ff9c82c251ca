package rondo

import "time"

// Limits of the protocol, besides those that the nodes state.
const (
	keyspaceBytesMax  = 64
	userBytesMax      = 64
	passwordBytesMax  = 256
	replicasMax       = 16
	watchKeysMax      = 1024
	watchKeysBytesMax = 256 << 10
	timeoutMax        = time.Minute
)

// Connections.
const (
	// Largest HELLO_REPLY, and the most that a node may state as a limit. They bound the memory for one reply.
	helloReplyBytesMax = 8 << 20
	statedLimitMax     = 256 << 20
	// Unanswered requests, unless the node allows fewer, and unwritten bytes per connection. Further callers wait.
	unansweredMax     = 2048
	unwrittenBytesMax = 1 << 20
	// Size of the read buffer, and the largest scratch buffer that is kept for reuse.
	bufferBytes = 64 << 10
	// Time for TCP, TLS and HELLO together, at one IP address.
	connectTimeout = 2 * time.Second
	// Time for resolving a name, and for the program's login function or dialer. It outlasts one lost DNS query.
	lookupTimeout = 10 * time.Second
	// IP addresses of one name that are tried, and the delay between two of them.
	addressesMax   = 64
	addressStagger = silentAfter
	// How long a connection waits for the hook that reports it.
	connectionHookWait = time.Second
	// Calls of one callback that ignore their ended contexts. Each keeps a goroutine; further calls fail at once.
	abandonedCallbacksMax = 1024
	// A reply is awaited this long after the deadline, because the node's own timeout reply says more.
	answerGrace = 250 * time.Millisecond
	// A connection is closed when a reply is this late and nothing has arrived for this long. The puts and deletes
	// that callers wait for at that moment keep it open until their deadlines.
	silenceMax = 2 * time.Second
	// Interval of the pings that measure a node's clock, which drifts by up to 5 ms meanwhile.
	clockAgeMax = 5 * time.Second
	// How often a node that is down, or has refused the login, is tried again.
	reconnectInterval = time.Second
	// Nodes that an attempt may try in all, one bit each, and at once.
	routeMax    = 64
	entrantsMax = 8
	// Minimum time between two background refreshes of the topology.
	refreshInterval = 100 * time.Millisecond
	// Connections for long polls per shard: enough for all watches that a shard accepts.
	pollConnectionsMax = 32
	// Time without a long poll after which its connection closes, so that an ended watch or feed returns its sockets.
	pollIdleMax = 10 * time.Second
	// Default bound of the connections for requests, unless a quarter of the open files is less. They take 64 MiB of
	// buffers, and three goroutines each.
	connectionsMax = 1024
	// Connections that a client may open however many the process has. With them it outlives the failure of a node.
	connectionsGranted = 3
	// Handshakes with one node at a time, without those for long polls. Hundreds would delay each other until all time
	// out. Further requests are forwarded meanwhile.
	handshakesPerNodeMax = 8
	// The limit of open files where the system states none. Windows has 16,384 ports for outgoing connections.
	openFilesAssumed = 10240
	// Time after the system has refused a socket in which a client adds no connection to a node that it has one to.
	shortagePause = time.Second
)

// Requests and retries.
const (
	timeoutDefault = 5 * time.Second
	// A change is also sent to another node after this time, if its own is silent. A working node answers within 1 s.
	changeRepeatAfter = time.Second + answerGrace
	// The time that a backoff leaves for its retry. A retry that times out hides the earlier refusal, and makes the
	// outcome of a write unknown. A shorter backoff leaves only its own length, so that short timeouts have retries
	// too.
	lastRetryTimeMin = 100 * time.Millisecond
	// Bounds of the random delay before a retry, which doubles with each attempt.
	backoffFirst = 10 * time.Millisecond
	backoffMax   = time.Second
	// The retry budget: ten successful frames or a tenth of a second earn the retry of one frame. Its capacity is large
	// because a node's failure fails all requests in flight at once.
	successesPerRetry = 10
	retriesPerSecond  = 10
	retriesSavedMax   = 4096
	// Frames of one batch that are in flight at once, each with a goroutine, and their bytes. Further frames are not
	// encoded yet.
	batchFramesMax = 256
	batchBytesMax  = 32 << 20
	// Most bytes of an item of a batch besides its keyspace, key, version and value.
	itemOverheadBytes = 40
	// Items that did not fit into a reply are asked for in frames of as many as did fit, but at least this many.
	unfitItemsMin = 16
	// Keys per page of a listing.
	pageKeys = 1000
	// Bounds of the random delay after an update has lost a conflict. They are short, so that it is not starved.
	conflictBackoffFirst = 2 * time.Millisecond
	conflictBackoffMax   = 64 * time.Millisecond
)

// Several sites, as in docs/spec/sites.md.
const (
	// A primary has at most eight standbys.
	sitesMax = 9
	// Clusters that one report may name, and that a client remembers.
	relatedClustersMax = 16
	familyMax          = 1024
	// Longest and shortest time between the beginnings of two probes of a site.
	siteProbeInterval = 5 * time.Second
	siteProbeGap      = 250 * time.Millisecond
	// After the first eligible report, the start waits this long for the other sites.
	siteStartGrace = time.Second
	// After the refusal of a standby, a call waits this long for a move. The site itself may become the primary too.
	primaryWait = 100 * time.Millisecond
)

// Pacing at a quota.
const (
	// Longest pause after a rate refusal. It is shorter than the time for which a node saves unused quota.
	gatePauseMax = 100 * time.Millisecond
	// A request that has waited is not sent in this last part of its time, at most half. It outlasts a slow sync.
	gateReserveMax = time.Second
	// The gate opens this long after the last rate refusal, which is more than the longest delay of one.
	gateOpenAfter = 1500 * time.Millisecond
	// A frame is cut to the window, but not below this many items. One such frame is refused in each pause, which is
	// less than twice a quota of 50 a second.
	pacedItemsMin = 4
)

// The limit of calls in an overload.
const (
	// Calls in progress that are no backlog, however slow they are. No limit is lower.
	backlogCallsMin = 64
	// A call that succeeds sooner shows that the client has no backlog. It is well above the objective of 10 ms.
	backlogLatencyMin = 25 * time.Millisecond
	// The least time of a step of growth. An overload must last for four of them before it fails a call. Just after a
	// limit it is shorter, so that a lasting overload builds no long queue again.
	backlogStep      = 250 * time.Millisecond
	backlogStepAgain = 50 * time.Millisecond
	// The limit admits the calls that succeed in this time. It covers the round trips of a busy cluster.
	backlogTime = 100 * time.Millisecond
	// How long a limit lasts once the backlog has drained, and the least time for which a step is remembered.
	backlogMemory = time.Second
)

// Hedging and late nodes, as in "Rules for clients" of docs/spec/wire.md.
const (
	hedgeDelayMin      = 2 * time.Millisecond
	hedgeDelayMax      = 8 * time.Millisecond
	hedgeSamples       = 256
	latencyStep        = 250 * time.Microsecond
	getsPerHedge       = 20
	hedgesSavedMax     = 10
	writeOverdueAfter  = 50 * time.Millisecond
	silentAfter        = 50 * time.Millisecond
	batchHedgeDelayMax = 250 * time.Millisecond
)

// Slow nodes.
const (
	// A request that takes this long is slow, and so may be a node whose requests do on average. A refusal as busy counts
	// for the longer time, so a node may be slow if it refuses one request in twelve.
	slowLatencyMin  = 20 * time.Millisecond
	slowBusyLatency = 250 * time.Millisecond
	// A slow node has this multiple of the other nodes' latency. It is used again below half of that.
	slowFactor = 4
	// The least time and the fewest requests over which the latency of a node is averaged.
	slowWindow         = 250 * time.Millisecond
	slowWindowRequests = 16
	// The different keys whose requests must be slow. A few contended registers are slow at any node.
	slowKeysMin = 8
	// Bounds of the time for which a slow node is avoided. Each return costs it a window of slow requests.
	slowAvoidedFirst = time.Second
	slowAvoidedMax   = 16 * time.Second
	// How long latencies are recorded after a slow request, and kept without a new one. It outlasts an avoidance.
	slowMemory = 30 * time.Second
)

// Locks.
const (
	// The holder gives up this long before the lease ends, because a node with a fast clock may expire it early.
	leaseMargin = time.Second
	leaseMin    = 2 * time.Second
	leaseMax    = 24 * time.Hour
	// A waiter that dies delays the others by at most its TTL. One renewal may fail within that time.
	lockWaiterTTL     = 5 * time.Second
	lockWaiterRenewal = 2 * time.Second
	// The tail of a queue whose last waiter has died expires after this time.
	lockQueueTTL = 24 * time.Hour
	// A wait returns this long after its context has ended, at the latest. Healthy nodes finish the clean-up by then.
	lockGrace = 200 * time.Millisecond
	// Time for all requests that clean up after a wait. Without them, the keys expire.
	lockCleanupTime = 10 * time.Second
	// Longest pause of a waiter after a failure, or between polls of a key that cannot be watched.
	lockPauseMax = 250 * time.Millisecond
)

// Watches and feeds.
const (
	// How long a shard holds a long poll without a change.
	pollWait = 10 * time.Second
	// Reads in flight per shard, which is enough to hide the round trips.
	readsPerShardMax = 16
	// Bytes of the replies that one watch or feed keeps for its consumer. Further keys are read again later.
	undeliveredBytesMax = 32 << 20
	// A read that takes this long is replaced by one at another replica. The time doubles with each replacement.
	readSlowAfter = 250 * time.Millisecond
	// A value that expires later is read again after this time, because the clocks drift apart.
	expiryReadWithin = 10 * time.Minute
	// Bytes of notifications that a feed asks all shards for together, and the bounds for one shard.
	feedBytes         = 2 << 20
	feedReplyBytesMin = 4 << 10
	feedReplyBytesMax = 64 << 10
	// A feed remembers the states of keys in two generations of this size, to skip the reports of further replicas.
	feedStatesBytesMax = 4 << 20
	feedStateBytes     = 96
	// Minimum time between two Progress events.
	progressInterval = 200 * time.Millisecond
	// A cursor has separate times for at most this many members that lag by more than cursorLag.
	cursorBehindMax = 7
	cursorLag       = 2000 << 16 // 2 s, in 65,536ths of a millisecond
)
