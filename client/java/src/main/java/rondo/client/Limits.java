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
    /** Tasks that the I/O thread runs before it looks at its sockets again. */
    static final int TASKS_PER_TURN_MAX = 1024;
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
    /** Time for name resolution, TCP, TLS and HELLO together. */
    static final long CONNECT_TIMEOUT = 2 * SECOND;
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
     * A delay that would pass the deadline shrinks to half of the remaining time, unless that is less than this. A
     * write that is sent with less time might end as unknown instead of refused.
     */
    static final long LAST_RETRY_TIME_MIN = 100 * MILLISECOND;
    /** Bounds of the random delay before a retry, which doubles with each attempt. */
    static final long BACKOFF_FIRST = 10 * MILLISECOND;
    static final long BACKOFF_MAX = SECOND;
    /** The retry budget. Its capacity is large because a node's failure fails all requests in flight at once. */
    static final int CALLS_PER_RETRY = 5;
    static final int RETRIES_PER_SECOND = 10;
    static final int RETRIES_SAVED_MAX = 4096;
    static final int PAGE_KEYS = 1000;
    /** Bounds of the random delay after an update has lost a conflict. They are short, so that it is not starved. */
    static final long CONFLICT_BACKOFF_FIRST = 2 * MILLISECOND;
    static final long CONFLICT_BACKOFF_MAX = 64 * MILLISECOND;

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

    /** How long a shard holds a long poll without a change. */
    static final long POLL_WAIT = 10 * SECOND;
    /** Reads in flight per shard. With values of 1 MiB this bounds the memory of undelivered events. */
    static final int READS_PER_SHARD_MAX = 16;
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
