package rondo.client;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.RejectedExecutionException;
import java.util.function.Consumer;
import java.util.function.Function;

/**
 * A prepared call, which a blocking or an asynchronous method runs. Either way {@code begin} runs on the loop, and
 * {@code convert}, which may run the program's codecs, outside of it.
 */
record Pending<R, T>(Cluster cluster, boolean mayWrite, Consumer<CompletableFuture<R>> begin, Function<R, T> convert)
        implements Task<T> {
    @Override
    public T await() {
        checkThread(cluster);
        try {
            return convert.apply(cluster.callAndWait(mayWrite, begin));
        } catch (ExecutionException failed) {
            throw rethrown(failed.getCause());
        } catch (InterruptedException interruption) {
            throw interrupted().withOutcomeUnknown(mayWrite);
        }
    }

    T awaitUninterruptibly() {
        checkThread(cluster);
        return convert.apply(join(cluster.call(mayWrite, begin)));
    }

    @Override
    public CompletableFuture<T> async() {
        CompletableFuture<R> raw = cluster.call(mayWrite, begin);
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

    static <R> R join(CompletableFuture<R> raw) {
        try {
            return raw.join();
        } catch (CompletionException failed) {
            throw rethrown(failed.getCause());
        }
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
        if (cluster.loop.isRunner()) {
            throw new IllegalStateException("a blocking call within the client's I/O loop would never return");
        }
    }

    static RondoException interrupted() {
        Thread.currentThread().interrupt();
        return new RondoException(ErrorKind.INTERRUPTED, "the thread was interrupted");
    }

    /** Gives an error of the loop the caller's stack trace. */
    static RondoException rethrown(Throwable cause) {
        RondoException error = (RondoException) cause;
        return error.withOutcomeUnknown(error.isOutcomeUnknown());
    }
}
