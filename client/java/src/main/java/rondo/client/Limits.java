package rondo.client;

/** The client's limits. Times are nanoseconds. */
final class Limits {
    static final long MILLISECOND = 1_000_000;
    static final long SECOND = 1000 * MILLISECOND;

    // Limits of the protocol, besides those that the nodes state.
    static final int KEYSPACE_BYTES_MAX = 64;
    static final int USER_BYTES_MAX = 64;
    static final int PASSWORD_BYTES_MAX = 256;
    static final int REPLICAS_MAX = 16;
    static final int WATCH_KEYS_MAX = 1024;
    static final int WATCH_KEYS_BYTES_MAX = 256 << 10;
    static final long TIMEOUT_MAX = 60 * SECOND;

    /** Calls in progress per client. Further ones fail at once, because asynchronous callers do not wait. */
    static final int CALLS_MAX = 1 << 16;
    /** The default of the bytes that calls may hold: a third of the heap, which leaves the rest to the program. */
    static final long MEMORY_BYTES_DEFAULT = Math.min(Runtime.getRuntime().maxMemory() / 3, 2L << 30);
    /** The lowest limit that a program may set. A quarter of it holds the largest put with its frame. */
    static final long MEMORY_BYTES_MIN = 16 << 20;
    /** Bytes of the objects of one operation, besides its key and values. */
    static final int OPERATION_BYTES = 512;
    /** Operations and bytes of a batch that one task starts. They take a few milliseconds. */
    static final int SLICE_OPERATIONS_MAX = 4096;
    static final int SLICE_BYTES_MAX = 8 << 20;
    /** Ids of changes that are kept for reuse. A larger batch of changes draws new ones. */
    static final int IDLE_CHANGERS_MAX = 4096;
    /** Tasks that the I/O thread runs, and their time, before it looks at its sockets and urgent tasks again. */
    static final int TASKS_PER_TURN_MAX = 1024;
    static final long TASKS_TIME_PER_TURN_MAX = 10 * MILLISECOND;
    /** The I/O thread pauses after a failure, so that a lasting one, such as a full heap, does not occupy a core. */
    static final long RECOVERY_PAUSE = 10 * MILLISECOND;
    /** Calls of a small method that must fit on the stack before an executor is used: 4 to 16 KiB. */
    static final int STACK_PROBE_FRAMES = 256;
    /** How often a draining close looks at the calls. Polling spares each call a check for a waiting close. */
    static final long DRAIN_CHECK_INTERVAL = 2 * MILLISECOND;
    /** How often the I/O thread checks whether its loop is still borrowed. It stays vacant for up to twice that. */
    static final long VACANCY_CHECK_INTERVAL = 2 * MILLISECOND;
    /** Largest HELLO_REPLY, and the most that a node may state as a limit. They bound the memory for one reply. */
    static final int HELLO_REPLY_BYTES_MAX = 8 << 20;
    static final int STATED_LIMIT_MAX = 256 << 20;
    /** The limit of unanswered requests by which long polls are spread over connections that are not open yet. */
    static final int UNANSWERED_EXPECTED = 1024;
    /** Unanswered requests, unless the node allows fewer, and unwritten bytes per connection. Further ones wait. */
    static final int UNANSWERED_MAX = 2048;
    static final int UNWRITTEN_BYTES_MAX = 1 << 20;
    /** Bytes per read or write of a socket, and the largest buffer that an idle connection keeps. */
    static final int BUFFER_BYTES = 64 << 10;
    /** Default bound of the connections for requests, unless a quarter of the open files is less. */
    static final int CONNECTIONS_MAX = 1024;
    /** Connections that a client may open however many the process has. With them it outlives the failure of a node. */
    static final int CONNECTIONS_GRANTED = 3;
    /** Handshakes with one node at a time, besides long polls. Hundreds would delay each other until all time out. */
    static final int HANDSHAKES_PER_NODE_MAX = 8;
    /** The limit of open files where it is not known. The JVM sets it on macOS, and Windows has 16,384 ports. */
    static final int OPEN_FILES_ASSUMED = 10_240;
    /** Heap that counts as one open file, without and with TLS. It is about twice the buffers of a connection. */
    static final int HEAP_BYTES_PER_CONNECTION = 2 * BUFFER_BYTES;
    static final int HEAP_BYTES_PER_TLS_CONNECTION = 8 * BUFFER_BYTES;
    /** Time after the system has refused a socket in which a client adds no connection to a node that it has one to. */
    static final long SHORTAGE_PAUSE = SECOND;
    /** Time without a long poll after which its connection closes, so that an ended feed returns its sockets. */
    static final long POLL_IDLE_MAX = 10 * SECOND;
    /** Time for TCP, TLS and HELLO together, at each address of a name. */
    static final long CONNECT_TIMEOUT = 2 * SECOND;
    /** Time for a name, a CA file and a login, or for a dialer. A resolver needs 5 s for each server that is down. */
    static final long LOOKUP_TIMEOUT = 20 * SECOND;
    /** The next address of a name is tried when the previous one has failed or taken this long. */
    static final long ADDRESS_STAGGER = 50 * MILLISECOND;
    /** Addresses of one name that are tried. Each needs a socket while it is silent. */
    static final int ADDRESSES_MAX = 256;
    /** Bytes of a CA file. A system's bundle has a few hundred KiB. */
    static final int CA_FILE_BYTES_MAX = 4 << 20;
    /** A reply is awaited this long after the deadline, because the node's own timeout reply says more. */
    static final long ANSWER_GRACE = 250 * MILLISECOND;
    /** A connection is closed when a reply is this late and nothing has arrived for this long. */
    static final long SILENCE_MAX = 2 * SECOND;
    /** Interval of the pings that measure a node's clock, which drifts by up to 5 ms meanwhile. */
    static final long CLOCK_AGE_MAX = 5 * SECOND;
    /** How often a node that is down, or has refused the login, is tried again. */
    static final long RECONNECT_INTERVAL = SECOND;
    /** Minimum time between two background refreshes of the topology. */
    static final long REFRESH_INTERVAL = 100 * MILLISECOND;
    /** Connections for long polls per shard: enough for all watches that a shard accepts. */
    static final int POLL_CONNECTIONS_MAX = 32;

    static final long TIMEOUT_DEFAULT = 5 * SECOND;
    /** A change is also sent to another node after this time, if its own is silent. A working node needs 1 s. */
    static final long CHANGE_REPEAT_AFTER = SECOND + ANSWER_GRACE;
    /**
     * The time that a backoff leaves for its retry. A retry that times out hides the earlier refusal, and makes the
     * outcome of a write unknown. A shorter backoff leaves only its own length, so that short timeouts have retries
     * too.
     */
    static final long LAST_RETRY_TIME_MIN = 100 * MILLISECOND;
    /** Bounds of the random delay before a retry, which doubles with each attempt. */
    static final long BACKOFF_FIRST = 10 * MILLISECOND;
    static final long BACKOFF_MAX = SECOND;
    /** The retry budget. Its capacity is large because a node's failure fails all requests in flight at once. */
    static final int SUCCESSES_PER_RETRY = 10;
    static final int RETRIES_PER_SECOND = 10;
    static final int RETRIES_SAVED_MAX = 4096;
    static final int PAGE_KEYS = 1000;
    /** Bounds of the random delay after an update has lost a conflict. They are short, so that it is not starved. */
    static final long CONFLICT_BACKOFF_FIRST = 2 * MILLISECOND;
    static final long CONFLICT_BACKOFF_MAX = 64 * MILLISECOND;

    // Several sites, as in docs/spec/sites.md.
    /** A primary has at most eight standbys. */
    static final int SITES_MAX = 9;
    /** Clusters that one report may name, and that a client remembers. */
    static final int RELATED_CLUSTERS_MAX = 16;
    static final int FAMILY_MAX = 1024;
    /** Longest and shortest time between the beginnings of two probes of a site. */
    static final long SITE_PROBE_INTERVAL = 5 * SECOND;
    static final long SITE_PROBE_GAP = 250 * MILLISECOND;
    /** After the first eligible report, the start waits this long for the other sites. */
    static final long SITE_START_GRACE = SECOND;
    /** After the refusal of a standby, a call waits this long for a move. That site may become the primary too. */
    static final long PRIMARY_WAIT = 100 * MILLISECOND;

    // Quotas, as in "Rules for clients" of docs/spec/wire.md.
    /** A busy node with a delay between these refuses because of a rate. */
    static final long RATE_DELAY_MIN = 50 * MILLISECOND;
    static final long RATE_DELAY_MAX = SECOND;
    /** Longest pause of all calls. A longer delay may be due only to the size of the refused request. */
    static final long QUOTA_PAUSE_MAX = 100 * MILLISECOND;
    /** A request that has waited is not sent in this last part of its time, at most half. It outlasts a slow sync. */
    static final long QUOTA_RESERVE_MAX = 1000 * MILLISECOND;
    /** The client paces itself for this long after a rate refusal. It exceeds the longest delay. */
    static final long QUOTA_MEMORY = 1500 * MILLISECOND;
    /** Items that a frame may have however little space the window has, so that a batch stays a batch. */
    static final int QUOTA_FRAME_ITEMS_MIN = 2;
    /** The retry of a renewal is this far ahead of the other calls, which use other connections. */
    static final long QUOTA_URGENT_LEAD = 10 * MILLISECOND;

    // The limit of calls in an overload.
    /** Calls in progress that are no backlog, however slow they are. No limit is lower. */
    static final int BACKLOG_CALLS_MIN = 64;
    /** A call that succeeds sooner shows that the client has no backlog. It is well above the objective of 10 ms. */
    static final long BACKLOG_LATENCY_MIN = 25 * MILLISECOND;
    /** The least time of a step of growth. An overload must last for four of them before it fails a call. */
    static final long BACKLOG_STEP = 250 * MILLISECOND;
    /** Replaces that just after a limit has ended, so that a lasting overload builds no long queue again. */
    static final long BACKLOG_STEP_AGAIN = 50 * MILLISECOND;
    /** The limit admits the calls that succeed in this time. It covers the round trips of a busy cluster. */
    static final long BACKLOG_TIME = 100 * MILLISECOND;
    /** How long a limit lasts once the backlog has drained, and the least time for which a step is remembered. */
    static final long BACKLOG_MEMORY = SECOND;

    // Slow nodes.
    /** A request that takes this long is slow, and so may be a node whose requests do on average. */
    static final long SLOW_LATENCY_MIN = 20 * MILLISECOND;
    /** The latency that a refusal as busy counts for. So a node may be slow if it refuses one request in twelve. */
    static final long SLOW_BUSY_LATENCY = 250 * MILLISECOND;
    /** A slow node has this multiple of the other nodes' latency. It is used again below half of that. */
    static final int SLOW_FACTOR = 4;
    /** The least time and the fewest requests over which the latency of a node is averaged. */
    static final long SLOW_WINDOW = 250 * MILLISECOND;
    static final int SLOW_WINDOW_REQUESTS = 16;
    /** The different keys whose requests must be slow. A few contended registers are slow at any node. */
    static final int SLOW_KEYS_MIN = 8;
    /** Bounds of the time for which a slow node is avoided. Each return costs it a window of slow requests. */
    static final long SLOW_AVOIDED_FIRST = SECOND;
    static final long SLOW_AVOIDED_MAX = 16 * SECOND;
    /** How long the latency of a node is kept without a new one. It outlasts an avoidance. */
    static final long SLOW_MEMORY = 30 * SECOND;

    // Hedging and late nodes, as in "Rules for clients" of docs/spec/wire.md.
    static final long HEDGE_DELAY_MIN = 2 * MILLISECOND;
    static final long HEDGE_DELAY_MAX = 8 * MILLISECOND;
    static final long BATCH_HEDGE_DELAY_MAX = 250 * MILLISECOND;
    static final int HEDGE_SAMPLES = 256;
    static final long LATENCY_STEP = MILLISECOND / 4;
    static final int GETS_PER_HEDGE = 20;
    static final int HEDGES_SAVED_MAX = 10;
    static final long WRITE_OVERDUE_AFTER = 50 * MILLISECOND;
    static final long SILENT_AFTER = 50 * MILLISECOND;

    /** A holder gives up this long before its lease ends, because a node with a fast clock may expire it early. */
    static final long LEASE_MARGIN = SECOND;
    static final long LEASE_MIN = 2 * SECOND;
    static final long LEASE_MAX = 24 * 3600 * SECOND;
    /** A waiter that dies delays the others by at most its TTL. One renewal may fail within that time. */
    static final long LOCK_WAITER_TTL = 5 * SECOND;
    static final long LOCK_WAITER_RENEWAL = 2 * SECOND;
    /** The tail of a queue whose last waiter has died expires after this time. */
    static final long LOCK_QUEUE_TTL = 24 * 3600 * SECOND;
    /** Longest pause of a waiter after a failure, or between polls of a key that cannot be watched. */
    static final long LOCK_PAUSE_MAX = 250 * MILLISECOND;
    /** Time for the last attempt after a wait has ended. It is below the grace, so that its error is reported. */
    static final long LOCK_LAST_ATTEMPT = 200 * MILLISECOND;
    /** A holder that was seen within this time counts as current. A waiter looks at each of its renewals. */
    static final long LOCK_HOLDER_SEEN_WITHIN = LOCK_WAITER_RENEWAL + SECOND;
    /** Waits for locks and their clean-ups per client. Each has a thread. */
    static final int LOCK_WAITERS_MAX = 1 << 14;

    /** How long a shard holds a long poll without a change. */
    static final long POLL_WAIT = 10 * SECOND;
    /** Reads in flight per shard of a subscription. There are fewer while values are large. */
    static final int READS_PER_SHARD_MAX = 16;
    /** Bytes of a subscription's undelivered events. Further states are dropped, and read again later. */
    static final int EVENT_BYTES_MAX = 16 << 20;
    /** A read that takes this long is replaced by one at another replica. The time doubles with each replacement. */
    static final long READ_SLOW_AFTER = 250 * MILLISECOND;
    /** A value that expires later is read again after this time, because the clocks drift apart. */
    static final long EXPIRY_READ_WITHIN = 600 * SECOND;
    /** Bytes of notifications that a feed asks all shards for together, and the bounds for one shard. */
    static final int FEED_BYTES = 2 << 20;
    static final int FEED_REPLY_BYTES_MIN = 4 << 10;
    static final int FEED_REPLY_BYTES_MAX = 64 << 10;
    /** A feed remembers the states of recent keys, to skip the reports of further replicas. */
    static final int FEED_STATES_BYTES_MAX = 8 << 20;
    static final int FEED_STATE_BYTES = 128;
    /** Minimum time between two progress events. */
    static final long PROGRESS_INTERVAL = 200 * MILLISECOND;
    /** A cursor has separate times for at most this many members that lag by more than {@link #CURSOR_LAG}. */
    static final int CURSOR_BEHIND_MAX = 7;
    /** Two seconds, in 65,536ths of a millisecond. */
    static final long CURSOR_LAG = 2000L << 16;

    private Limits() {}
}
