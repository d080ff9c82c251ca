package rondo.client;

import static rondo.client.EventLoop.now;

import java.util.LinkedHashSet;
import java.util.Set;

/**
 * Queues the data requests for which the {@link QuotaWindow} has no space. They pass in order, and those that a node
 * has refused pass first. The limits of calls bound the queues.
 */
final class QuotaGate {
    /** Ends an attempt that was still waiting for its connection when a pause began. It returns to the gate. */
    static final RondoException RECALLED = new RondoException(ErrorKind.NOT_SENT, "the client is over its quota");

    final QuotaWindow window = new QuotaWindow();
    private final EventLoop loop;
    private final Set<Waiter> refused = new LinkedHashSet<>();
    private final Set<Waiter> fresh = new LinkedHashSet<>();
    private RondoException lastRefusal;
    private EventLoop.Timer timer;
    private boolean isPassDue;

    abstract static class Waiter {
        private long passBy;
        private EventLoop.Timer expiry;

        /** Sends at most that many items. Returns false if it has more to send. */
        abstract boolean pass(int items);

        /** The deadline has come. */
        abstract void expire(RondoException overQuota);
    }

    QuotaGate(EventLoop loop) {
        this.loop = loop;
    }

    /** Whether a request may be sent without {@link #hold}. */
    boolean isOpenFor(int items) {
        return !hasWaiters() && items <= frameItems(now());
    }

    void hold(Waiter waiter, long began, long deadline, boolean wasRefused) {
        Set<Waiter> queue = wasRefused ? refused : fresh;
        // Under overload each waiter is near its deadline, and a write that is sent then would end as unknown.
        // The reserve follows from the whole timeout, because a share of the time left would shrink with each refusal.
        waiter.passBy = deadline - RetryPolicy.reserveOf(Math.max(deadline - began, 0));
        waiter.expiry = loop.schedule(deadline, () -> {
            queue.remove(waiter);
            waiter.expire(lastRefusal);
        });
        queue.add(waiter);
        passSoon();
    }

    /** Returns the generation, for {@link #onEnded}. */
    long onSent(int items) {
        window.onSent(items);
        return window.generation;
    }

    /** {@code refusal} is the rate refusal of one of the items, or null. */
    void onEnded(long sentIn, int items, int admitted, RondoException refusal) {
        window.onEnded(sentIn, items, admitted);
        if (refusal != null) {
            lastRefusal = refusal;
            window.onRefusal(sentIn, refusal.retryAfter().toNanos(), now());
        }
        passSoon();
    }

    /** Starts a pause that outlasts the delay, so that the program's other calls leave the quota to the retry. */
    void onUrgentRefusal(RondoException refusal) {
        lastRefusal = refusal;
        window.onRefusal(window.generation, refusal.retryAfter().toNanos() + Limits.QUOTA_URGENT_LEAD, now());
        passSoon();
    }

    /** Whether a node has counted a request that has ended with this error, which may be null. */
    static boolean isAdmitted(RondoException error) {
        return error == null || error.kind() == ErrorKind.UNKNOWN
                || error.kind().refusal != null && !error.isRateRefusal();
    }

    /** A frame far beyond the window would be refused and sent again many times. */
    private int frameItems(long now) {
        int space = window.space(now);
        return space == 0 ? 0 : Math.max(space, Limits.QUOTA_FRAME_ITEMS_MIN);
    }

    private boolean hasWaiters() {
        return !refused.isEmpty() || !fresh.isEmpty();
    }

    /** Waits for the end of the turn, so that refused requests whose delays end with the pause are queued first. */
    private void passSoon() {
        if (hasWaiters() && !isPassDue) {
            isPassDue = true;
            loop.defer(this::passWaiters);
        }
    }

    private void passWaiters() {
        long now = now();
        for (int items; hasWaiters() && (items = frameItems(now)) > 0; ) {
            Set<Waiter> queue = refused.isEmpty() ? fresh : refused;
            Waiter first = queue.iterator().next();
            if (first.passBy <= now) {
                queue.remove(first);
            } else if (first.pass(items)) {
                queue.remove(first);
                loop.cancel(first.expiry);
            }
        }
        isPassDue = false;
        loop.cancel(timer);
        if (hasWaiters()) {
            timer = loop.schedule(now < window.pausedUntil ? window.pausedUntil : window.activeUntil, this::passSoon);
        }
    }
}
