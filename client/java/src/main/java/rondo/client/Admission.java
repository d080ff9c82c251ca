package rondo.client;

/** The kinds of calls, as far as the client's limits and a draining close treat them differently. */
enum Admission {
    /** A call of the program. A draining client refuses it. */
    NEW,
    /** A later step of an update or of the wait for a lock. A draining client accepts it. */
    CONTINUED,
    /** The renewal or release of a lock. No limit, queue, retry budget or interrupt stops it. */
    URGENT,
    /** The wait for an event, which may never end. A draining client refuses it, and does not wait for it. */
    EVENT
}
