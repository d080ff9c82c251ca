package rondo.client;

import static rondo.client.EventLoop.now;

import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;

/**
 * One call for a lock. A worker makes the requests, because a write that was sent must be awaited before the clean-up,
 * and the caller must not wait for that while nodes hang. Invariants:
 *
 * <ol>
 *   <li>The first of the worker's result, the end of the wait, a cancellation and the client's close is the outcome.
 *   <li>A lock that the program does not get is released, so no renewal outlives a failed call.
 *   <li>The caller gets the outcome after the clean-up, but waits for that no longer than the grace. So a program that
 *       exits next usually leaves nothing behind.
 * </ol>
 */
final class Acquisition implements Task<Optional<Lock>> {
    private final Lease lease;
    private final Cluster cluster;
    private final long wait;
    private final CompletableFuture<Optional<Lock>> outcome = new CompletableFuture<>();
    /** Completes when the caller may have the outcome. */
    private final CompletableFuture<Void> settled = new CompletableFuture<>();
    private final CompletableFuture<Void> cleanedUp = new CompletableFuture<>();
    private long giveUpAt;
    /** The worker, while it may be interrupted. */
    private Thread worker;

    /** Without a wait, it makes one attempt, and each request has the keyspace's timeout. */
    Acquisition(Lease lease, long wait) {
        this.lease = lease;
        this.cluster = lease.requests.cluster();
        this.wait = Math.min(wait, Long.MAX_VALUE / 2);
    }

    @Override
    public Optional<Lock> await() {
        Pending.checkThread(cluster);
        if (Thread.currentThread().isInterrupted()) {
            throw Pending.interrupted();
        }
        start();
        try {
            settled.get();
        } catch (InterruptedException interruption) {
            cancel();
            settled.join();
            throw Pending.interrupted();
        } catch (ExecutionException impossible) {
            throw new AssertionError("a signal never fails", impossible);
        }
        return Pending.join(outcome);
    }

    @Override
    public CompletableFuture<Optional<Lock>> async() {
        CompletableFuture<Optional<Lock>> future = new CompletableFuture<>();
        start();
        cluster.calls.track(future);
        future.whenComplete((lock, error) -> {
            // The program may also complete the future itself, as `completeOnTimeout` does.
            if (error != null || !outcome.isDone() || outcome.isCompletedExceptionally() || lock != outcome.join()) {
                cancel();
            }
        });
        settled.thenRun(() -> cluster.workers.run(() -> Pending.onCallbacks(cluster, () -> deliver(future))));
        return future;
    }

    @Override
    public void discard(Optional<Lock> lock) {
        lock.ifPresent(Lock::releaseInBackground);
    }

    /** Fails the call and stops the worker, unless there is an outcome already. */
    void end(RondoException error) {
        if (outcome.completeExceptionally(error)) {
            stopWorker();
        }
    }

    private void start() {
        Workers.probeStack();
        giveUpAt = now() + wait;
        cluster.leases.add(this);
        try {
            cluster.calls.admitTask(cleanedUp);
            if (wait > 0) {
                lease.requestsEndBy = giveUpAt + Limits.LOCK_LAST_ATTEMPT;
                unlessSettled(giveUpAt + Limits.ANSWER_GRACE, this::timeOut);
            }
            outcome.whenComplete(
                    (lock, error) -> unlessSettled(now() + Limits.ANSWER_GRACE, () -> settled.complete(null)));
            cluster.workers.run(this::work);
        } catch (Throwable thrown) {
            cancel();
            finish();
            throw thrown;
        }
    }

    private void unlessSettled(long at, Runnable task) {
        Future<?> timer = cluster.leases.schedule(at, task);
        settled.thenRun(() -> timer.cancel(false));
    }

    private void work() {
        LockWaiter waiter = null;
        Optional<Lock> lock = Optional.empty();
        try {
            setWorker(Thread.currentThread());
            waiter = wait > 0 ? new LockWaiter(lease) : null;
            lease.checkKeyspace();
            lock = Optional.ofNullable(waiter == null ? lease.attempt() : waiter.await(giveUpAt));
            if (!outcome.complete(lock)) {
                discard(lock);
            }
        } catch (Throwable thrown) {
            if (wait > 0 && giveUpAt <= now() && thrown instanceof RondoException error && error.isRetryable()) {
                giveUp(error);
            } else {
                outcome.completeExceptionally(thrown);
            }
        }
        try {
            setWorker(null);
            lease.cleanUp(lock.isPresent(), waiter);
        } finally {
            finish();
        }
    }

    private void finish() {
        cluster.leases.remove(this);
        settled.complete(null);
        cleanedUp.complete(null);
    }

    private void deliver(CompletableFuture<Optional<Lock>> future) {
        try {
            future.complete(outcome.join());
        } catch (CompletionException failed) {
            future.completeExceptionally(failed.getCause());
        }
    }

    private void timeOut() {
        String reason = "the wait for the lock has ended without a reply";
        giveUp(new RondoException(ErrorKind.NO_ANSWER, reason).withOutcomeUnknown(lease.mayHold));
        stopWorker();
        settled.complete(null);
    }

    /** The last attempt has had little time, so its failure does not count against a holder that was just seen. */
    private void giveUp(RondoException error) {
        if (now() - lease.holderSeenAt < Limits.LOCK_HOLDER_SEEN_WITHIN) {
            outcome.complete(Optional.empty());
        } else {
            outcome.completeExceptionally(error);
        }
    }

    private void cancel() {
        end(new RondoException(ErrorKind.INTERRUPTED, "the wait for the lock was cancelled"));
        outcome.thenAccept(this::discard);
    }

    /** A worker that starts late stops itself, and one that begins its clean-up forgets the interrupt. */
    private synchronized void setWorker(Thread thread) {
        worker = thread;
        if (thread == null) {
            Thread.interrupted();
        } else if (outcome.isDone()) {
            thread.interrupt();
        }
    }

    private synchronized void stopWorker() {
        if (worker != null) {
            worker.interrupt();
        }
    }
}
