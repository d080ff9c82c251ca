package rondo.client;

import static rondo.client.EventLoop.now;

import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Function;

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
    /** The stay in which the latest successful renewal began. */
    private volatile Stay renewedAt;
    /** Completes when the lock is released or lost, or the client closes. */
    private final CompletableFuture<Void> holding = new CompletableFuture<>();
    private volatile Future<?> timer;

    private Lock(Lease lease, long fence, long validUntil, Stay renewedAt) {
        this.lease = lease;
        this.cluster = lease.requests.cluster();
        this.fence = fence;
        this.validUntil = validUntil;
        this.renewedAt = renewedAt;
    }

    static Lock start(Lease lease, long fence, long validUntil, Stay renewedAt) {
        Lock lock = new Lock(lease, fence, validUntil, renewedAt);
        lock.keepAt(lock.renewalDue(), 0);
        lock.cluster.leases.addHolding(lock.holding, lock::onMove);
        if (renewedAt != lock.cluster.stay) {
            lock.cluster.leases.schedule(now(), lock::onMove);
        }
        lock.holding.thenRun(() -> lock.timer.cancel(false));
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
     * a loss is reported a second before another client can acquire it. Each future completes on a thread of its own,
     * and not on the client's executor, so no other callback delays it.
     *
     * <p>A promoted standby may lack the lock's latest writes. The holder learns that when its client has moved there.
     */
    public CompletableFuture<Void> ended() {
        CompletableFuture<Void> ended = new CompletableFuture<>();
        holding.thenRun(() -> cluster.workers.run(() -> ended.complete(null)));
        return ended;
    }

    /**
     * Releases the lock, also on an interrupted thread. Further calls do nothing.
     *
     * @throws RondoException {@link ErrorKind#LOCK_LOST} if the lease may have ended before. After any other error the
     *     lock expires with its lease.
     */
    @Override
    public void close() {
        Workers.probeStack();
        if (!isReleased.getAndSet(true)) {
            lease.requests.hooked("unlock", release()).await();
        }
    }

    /** {@return the completion of {@link #close}, without blocking} */
    public CompletableFuture<Void> closeAsync() {
        Workers.probeStack();
        if (isReleased.getAndSet(true)) {
            return CompletableFuture.completedFuture(null);
        }
        // The program gets a future of its own, so that cancelling it does not stop the release.
        CompletableFuture<Void> future = new CompletableFuture<>();
        cluster.calls.track(future);
        lease.requests.hooked("unlock", release()).async().whenComplete((none, error) -> {
            if (error == null) {
                future.complete(null);
            } else {
                future.completeExceptionally(error);
            }
        });
        return future;
    }

    void releaseInBackground() {
        if (!isReleased.getAndSet(true)) {
            release().submit();
        }
    }

    private Pending<?, Void> release() {
        boolean wasHeld = isHeld();
        holding.complete(null);
        return lease.urgent().one(lease.release(), lease.requests.deadline(), answer -> {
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
    private void keep(int skipped) {
        long now = now();
        if (holding.isDone() || validUntil <= now) {
            holding.complete(null);
        } else if (now < renewalDue() && renewedAt == cluster.stay) {
            keepAt(renewalDue(), 0);
        } else {
            // The timer comes first, so that the loss is reported even if the renewal throws.
            keepAt(Math.min(now + lease.usable() / 6, validUntil), skipped + 1);
            renew(now, skipped);
        }
    }

    /** A move makes a renewal due, because a promoted site may lack the lock. It runs on the thread of the timers. */
    private void onMove() {
        timer.cancel(false);
        keep(0);
    }

    /** Synchronized, so that {@link #timer} is the latest one even if it fires at once. */
    private synchronized void keepAt(long time, int skipped) {
        timer = cluster.leases.schedule(time, () -> keep(skipped));
        if (holding.isDone()) {
            timer.cancel(false);
        }
    }

    private long renewalDue() {
        return validUntil - lease.usable() * 2 / 3;
    }

    private void renew(long now, int skipped) {
        Operation renewal = lease.renewal();
        renewal.skipped = skipped;
        Stay stay = cluster.stay;
        var requests = lease.urgent().with(lease.requests.options().withTtl(lease.duration));
        long deadline = Math.min(requests.deadline(), validUntil);
        Call.of(requests, List.of(renewal), deadline, Function.identity()).submit().thenAccept(answers -> {
            if (answers.get(0).status() == Answer.CONFLICT) {
                holding.complete(null);
            } else if (answers.get(0).status() == Answer.CHANGED && now() < validUntil
                    && validUntil < now + lease.usable()) {
                validUntil = now + lease.usable();
                renewedAt = stay;
            }
        });
    }
}
