package rondo.client;

import java.util.Locale;

/** Classifies a {@link RondoException}. The kinds up to {@link #BAD_TTL} are refusals, which change nothing. */
public enum ErrorKind {
    // The refusals are in the order of their codes on the wire.
    /** Too few replicas are reachable. */
    NOT_ENOUGH_REPLICAS(Retry.ELSEWHERE, "too few replicas are reachable; try later, or lower the consistency level"),
    /** The node is busy, or the user is over its quota. */
    BUSY(Retry.LATER, "the node is busy; try later"),
    /** The request timed out before any work was done. */
    DEADLINE_PASSED(Retry.LATER, "the request timed out before any work was done; use a longer timeout"),
    /** There is no keyspace of that name, or the user lacks the right for this request. */
    UNKNOWN_KEYSPACE(Retry.NEVER, "there is no keyspace of that name, or the user lacks the right for this request"),
    /** A key must have 1 to 4096 bytes. */
    BAD_KEY(Retry.NEVER, "a key must have 1 to 4096 bytes"),
    /** A value must have at most 1048576 bytes. */
    VALUE_TOO_LARGE(Retry.NEVER, "a value must have at most 1048576 bytes"),
    /** The version is stale or belongs to another key. */
    BAD_CONTEXT(Retry.NEVER, "the version is stale or belongs to another key; get the key again"),
    /** The version has a timestamp in the future. */
    CONTEXT_FROM_FUTURE(Retry.NEVER, "the version has a timestamp in the future; check the clocks of the nodes"),
    /** R and W must be between 1 and N, and cannot be set for registers. */
    BAD_QUORUM(Retry.NEVER, "R and W must be between 1 and N, and cannot be set for registers"),
    /** The key has too many siblings. */
    TOO_MANY_SIBLINGS(Retry.NEVER, "the key has too many siblings; merge them with update()"),
    /** The node's clock differs too much from its peers. */
    CLOCK_SKEW(Retry.ELSEWHERE, "the node's clock differs too much from its peers"),
    /** The node's disk is failing. */
    DISK_FAILED(Retry.ELSEWHERE, "the node's disk is failing"),
    /** The node cannot read the stored bytes. */
    UNREADABLE(Retry.ELSEWHERE, "the node cannot read the stored bytes"),
    /** The node is stopping. */
    STOPPING(Retry.ELSEWHERE, "the node is stopping"),
    /** The node rejected the request as malformed. */
    BAD_REQUEST(Retry.NEVER, "the node rejected the request as malformed"),
    /** The reply is too large. */
    REPLY_FULL(Retry.LATER, "the reply is too large; use a smaller batch"),
    /** The node's disk is full: it accepts only deletes. */
    DISK_FULL(Retry.ELSEWHERE, "the node's disk is full: it accepts only deletes"),
    /** The node and the client have different topologies. */
    EPOCH_TOO_OLD(Retry.ELSEWHERE, "the node and the client have different topologies"),
    /** Replicas are down, and the space for their missed writes is full. */
    HINTS_FULL(Retry.LATER, "replicas are down, and the space for their missed writes is full; restart them"),
    /** Conditions and counters need a keyspace of registers. */
    OTHER_POLICY(Retry.NEVER, "conditions and counters need a keyspace of registers"),
    /** The register cannot tell whether it has seen this change. */
    NOT_REMEMBERED(Retry.NEVER, "the register cannot tell whether it has seen this change; get the key first"),
    /** The TTL exceeds the keyspace's maximum. */
    BAD_TTL(Retry.NEVER, "the TTL exceeds the keyspace's maximum, which `rondo keyspace list` shows"),
    /** Too few replicas acknowledged a write in time. */
    UNKNOWN(Retry.LATER, null),
    /** The request was sent, and no reply came in time. */
    NO_ANSWER(Retry.ELSEWHERE, null),
    /** The connection ended before the reply. */
    CONNECTION_LOST(Retry.ELSEWHERE, null),
    /** No node accepted a connection. */
    UNREACHABLE(Retry.ELSEWHERE, null),
    /** The request timed out before it was sent, or the client is at its limit of calls or of memory. */
    NOT_SENT(Retry.LATER, null),
    /** A node sent bytes that break the protocol. */
    PROTOCOL(Retry.NEVER, null),
    /** Login, certificate, cluster, version, keyspace or cursor do not fit the call. */
    REJECTED(Retry.NEVER, null),
    /** An argument is invalid. */
    BAD_INPUT(Retry.NEVER, null),
    /** An addition found no number, or the sum overflows. */
    CONFLICT(Retry.NEVER, null),
    /** Another client holds the lock. */
    LOCK_HELD(Retry.LATER, null),
    /** The lease of a lock may have ended. */
    LOCK_LOST(Retry.NEVER, null),
    /** The waiting thread was interrupted. It keeps its interrupt status. */
    INTERRUPTED(Retry.NEVER, null),
    /** The client or the subscription was closed. */
    CLOSED(Retry.NEVER, null);

    /** Whether a retry helps. The first one is immediate for ELSEWHERE. */
    enum Retry { NEVER, LATER, ELSEWHERE }

    final Retry retry;
    final String refusal;

    ErrorKind(Retry retry, String refusal) {
        this.retry = retry;
        this.refusal = refusal;
    }

    /** {@return an identifier for logs and metric labels, the same as in rondo's other clients} */
    public String label() {
        return name().toLowerCase(Locale.ROOT);
    }
}
