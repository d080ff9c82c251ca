package rondo.client;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.RejectedExecutionException;
import java.util.function.Function;

/**
 * A call in progress, which a blocking or an asynchronous method finishes. Either way {@code convert}, which may run
 * the program's codecs, stays off the I/O thread.
 */
record Pending<R, T>(Cluster cluster, CompletableFuture<R> raw, boolean mayWrite, Function<R, T> convert) {
    T await() {
        try {
            checkThread(cluster);
            return convert.apply(raw.get());
        } catch (ExecutionException failed) {
            throw rethrown(failed.getCause());
        } catch (InterruptedException interruption) {
            throw interrupted().withOutcomeUnknown(mayWrite);
        } finally {
            raw.cancel(false);
        }
    }

    T awaitUninterruptibly() {
        if (!raw.isDone()) {
            checkThread(cluster);
        }
        try {
            return convert.apply(raw.join());
        } catch (CompletionException failed) {
            throw rethrown(failed.getCause());
        }
    }

    CompletableFuture<T> async() {
        CompletableFuture<T> future = new CompletableFuture<>();
        future.whenComplete((value, error) -> raw.cancel(false));
        raw.whenComplete((value, error) -> onCallbacks(cluster, () -> {
            try {
                if (error == null) {
                    future.complete(convert.apply(value));
                } else {
                    future.completeExceptionally(error);
                }
            } catch (RuntimeException | Error thrown) {
                future.completeExceptionally(thrown);
            }
        }));
        return future;
    }

    /** Falls back to the common pool, because a future must complete even if the program's executor is shut down. */
    static void onCallbacks(Cluster cluster, Runnable task) {
        try {
            cluster.settings.callbacks().execute(task);
        } catch (RejectedExecutionException rejected) {
            CompletableFuture.runAsync(task);
        }
    }

    static void checkThread(Cluster cluster) {
        if (Thread.currentThread() == cluster.loop.thread) {
            throw new IllegalStateException("a blocking call on the client's I/O thread would never return");
        }
    }

    static RondoException interrupted() {
        Thread.currentThread().interrupt();
        return new RondoException(ErrorKind.INTERRUPTED, "the thread was interrupted");
    }

    /** Gives an error of the I/O thread the caller's stack trace. */
    static RondoException rethrown(Throwable cause) {
        RondoException error = (RondoException) cause;
        return error.withOutcomeUnknown(error.isOutcomeUnknown());
    }
}
