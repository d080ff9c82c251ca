package rondo.client;

import static rondo.client.EventLoop.now;

import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;

/**
 * A held lock. The client renews its lease until it is released or lost.
 *
 * <p>A process can be paused for longer than any lease. So pass {@link #fence} to the protected resource, which should
 * reject a number below the highest that it has seen.
 */
public final class Lock implements AutoCloseable {
    private final Lease lease;
    private final Cluster cluster;
    private final long fence;
    private final AtomicBoolean isReleased = new AtomicBoolean();
    private volatile long validUntil;
    /** Completes when the lock is released or lost, or the client closes. */
    private CompletableFuture<Void> holding;
    private EventLoop.Timer timer;

    private Lock(Lease lease, long fence, long validUntil) {
        this.lease = lease;
        this.cluster = lease.requests.cluster();
        this.fence = fence;
        this.validUntil = validUntil;
    }

    static Lock start(Lease lease, long fence, long validUntil) {
        Lock lock = new Lock(lease, fence, validUntil);
        lock.holding = lock.cluster.call(false, holding -> lock.keep(holding, 0));
        return lock;
    }

    /** {@return a number that is greater than that of every earlier holder} */
    public long fence() {
        return fence;
    }

    /** {@return whether the lease is certainly still valid} */
    public boolean isHeld() {
        return !holding.isDone() && now() < validUntil;
    }

    /**
     * {@return a future that completes when the lock is lost or released} Unless another client deletes the lock's key,
     * a loss is reported a second before another client can acquire it.
     */
    public CompletableFuture<Void> ended() {
        CompletableFuture<Void> ended = new CompletableFuture<>();
        holding.whenComplete((none, error) -> Pending.onCallbacks(cluster, () -> ended.complete(null)));
        return ended;
    }

    /**
     * Releases the lock. Further calls do nothing.
     *
     * @throws RondoException {@link ErrorKind#LOCK_LOST} if the lease may have ended before. After any other error the
     *     lock expires with its lease.
     */
    @Override
    public void close() {
        if (!isReleased.getAndSet(true)) {
            release().awaitUninterruptibly();
        }
    }

    /** {@return the completion of {@link #close}, without blocking} */
    public CompletableFuture<Void> closeAsync() {
        return isReleased.getAndSet(true) ? CompletableFuture.completedFuture(null) : release().async();
    }

    private Pending<?, Void> release() {
        boolean wasHeld = isHeld();
        holding.complete(null);
        cluster.loop.submit(() -> cluster.loop.cancel(timer));
        return lease.requests.one(lease.release(), lease.requests.deadline(), answer -> {
            if (!wasHeld || answer.orThrow().status() != Answer.CHANGED) {
                throw new RondoException(ErrorKind.LOCK_LOST, "the lease of the lock ended before it was released");
            }
            return null;
        });
    }

    /**
     * Renews the lease after a third of its usable time. After each further sixth without a success, it sends another
     * renewal to the next node.
     */
    private void keep(CompletableFuture<Void> held, int skipped) {
        long now = now();
        long renewAt = validUntil - lease.usable() * 2 / 3;
        if (held.isDone() || validUntil <= now) {
            held.complete(null);
        } else if (now < renewAt) {
            timer = cluster.loop.schedule(renewAt, () -> keep(held, 0));
        } else {
            Operation renewal = lease.renewal();
            renewal.skipped = skipped;
            Options options = lease.requests.options().withTtl(lease.duration);
            var call = Call.of(cluster, options, List.of(renewal), lease.requests.deadline(), answers -> answers);
            cluster.call(true, call.begin()).thenAccept(answers -> {
                if (answers.get(0).status() == Answer.CONFLICT) {
                    held.complete(null);
                } else if (answers.get(0).status() == Answer.CHANGED && now() < validUntil) {
                    validUntil = Math.max(validUntil, now + lease.usable());
                }
            });
            timer = cluster.loop.schedule(
                    Math.min(now + lease.usable() / 6, validUntil), () -> keep(held, skipped + 1));
        }
    }
}
