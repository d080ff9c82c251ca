package rondo.client;

import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Future;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;

/**
 * The held and the awaited locks of a client, and their timers. The timers have a thread that runs no code of the
 * program, so neither a callback nor the load of the I/O loop delays them.
 */
final class Leases {
    /** The thread starts with the first timer. After the close, timers are discarded. */
    private final ScheduledThreadPoolExecutor timers = new ScheduledThreadPoolExecutor(
            1, task -> Workers.daemon("rondo-leases", task), new ThreadPoolExecutor.DiscardPolicy());
    /** Each held lock, with its task for a move to another site. */
    private final Map<CompletableFuture<Void>, Runnable> holdings = new ConcurrentHashMap<>();
    private final Set<Acquisition> acquisitions = ConcurrentHashMap.newKeySet();
    private volatile boolean isClosed;

    Leases() {
        timers.setRemoveOnCancelPolicy(true);
    }

    /** The task must not block. */
    Future<?> schedule(long at, Runnable task) {
        Workers.probeStack();
        return timers.schedule(task, at - EventLoop.now(), TimeUnit.NANOSECONDS);
    }

    /** Completes the future when the client closes, unless it is complete by then. */
    void addHolding(CompletableFuture<Void> holding, Runnable onMove) {
        holdings.put(holding, onMove);
        holding.whenComplete((none, error) -> holdings.remove(holding));
        if (isClosed) {
            holding.complete(null);
        }
    }

    /** Runs the task of each held lock on the thread of the timers. */
    void onMove() {
        holdings.values().forEach(task -> schedule(EventLoop.now(), task));
    }

    void add(Acquisition acquisition) {
        if (acquisitions.size() >= Limits.LOCK_WAITERS_MAX) {
            String reason = "the client is waiting for " + Limits.LOCK_WAITERS_MAX + " locks: wait for some to end";
            throw new RondoException(ErrorKind.NOT_SENT, reason);
        }
        acquisitions.add(acquisition);
    }

    void remove(Acquisition acquisition) {
        acquisitions.remove(acquisition);
    }

    /** Fails all waits for locks. Their clean-ups continue. */
    void endWaits() {
        acquisitions.forEach(acquisition -> acquisition.end(Cluster.closed()));
    }

    void close() {
        isClosed = true;
        holdings.keySet().forEach(holding -> holding.complete(null));
        endWaits();
        timers.shutdownNow();
    }
}
