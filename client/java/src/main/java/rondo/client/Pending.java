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
 *
 * @param bytes the memory that its requests need
 * @param deadline ends the wait for that memory
 * @param begin must complete the call in the end, also if it was cancelled
 */
record Pending<R, T>(Cluster cluster, Admission admission, boolean mayWrite, long bytes, long deadline,
        Consumer<OpenCall<R>> begin, Function<R, T> convert) implements Task<T> {
    /** A call that writes nothing and needs little memory. */
    Pending(Cluster cluster, Admission admission, Consumer<OpenCall<R>> begin, Function<R, T> convert) {
        this(cluster, admission, false, 0, 0, begin, convert);
    }

    @Override
    public T await() {
        if (admission == Admission.URGENT) {
            return awaitUninterruptibly();
        }
        checkThread(cluster);
        OpenCall<R> call = new OpenCall<>(this);
        call.signal = new CompletableFuture<>();
        RondoException refusal = start(call);
        if (refusal != null) {
            throw refusal;
        }
        try {
            if (!call.isDone()) {
                call.signal.get();
            }
        } catch (InterruptedException interruption) {
            RondoException error = interrupted();
            // The loop clears the flag before it checks for a cancellation and sends.
            boolean isOverQuota = call.cancel(false) && call.isHeldBack;
            throw isOverQuota ? RondoException.overQuota() : error.withOutcomeUnknown(mayWrite);
        } catch (ExecutionException impossible) {
            throw new AssertionError("a signal never fails", impossible);
        }
        return convert.apply(join(call));
    }

    T awaitUninterruptibly() {
        checkThread(cluster);
        return convert.apply(join(submit()));
    }

    @Override
    public CompletableFuture<T> async() {
        OpenCall<R> call = new OpenCall<>(this);
        Delivery<R, T> delivery = new Delivery<>(this, call);
        call.delivery = delivery;
        RondoException refusal = start(call);
        // A refusal does not pass through the executor, whose queue would grow without a bound.
        return refusal == null ? delivery.future : CompletableFuture.failedFuture(refusal);
    }

    /** Starts the call, and returns its undecoded result. No code of the program may depend on that future. */
    CompletableFuture<R> submit() {
        OpenCall<R> call = new OpenCall<>(this);
        RondoException refusal = start(call);
        return refusal == null ? call : CompletableFuture.failedFuture(refusal);
    }

    static <R> R join(CompletableFuture<R> raw) {
        try {
            return raw.join();
        } catch (CompletionException failed) {
            throw rethrown(failed.getCause());
        }
    }

    /** Falls back to another thread, because a future must complete even if the program's executor fails. */
    static void onCallbacks(Cluster cluster, Runnable task) {
        try {
            cluster.settings.callbacks().execute(task);
        } catch (Throwable thrown) {
            if (!(thrown instanceof RejectedExecutionException)) {
                Log.warn("the client's executor has failed", thrown);
            }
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

    /** Gives an error of another thread the caller's stack trace. */
    static RuntimeException rethrown(Throwable cause) {
        if (cause instanceof RondoException error) {
            return error.withOutcomeUnknown(error.isOutcomeUnknown());
        }
        return new IllegalStateException("a thread of the client has failed", cause);
    }

    /** Returns why the call is refused, or null. */
    private RondoException start(OpenCall<R> call) {
        try {
            RondoException refusal = cluster.calls.admit(call, call.signal != null);
            if (refusal != null) {
                return refusal;
            }
            if (call.signal != null) {
                cluster.loop.submitOrRun(call, call);
            } else if (admission == Admission.URGENT) {
                cluster.loop.submitUrgent(call);
            } else {
                cluster.loop.submit(call);
            }
            return null;
        } catch (Throwable thrown) {
            // After a stack overflow, any method call could overflow again. The I/O thread cleans up.
            call.isAbandoned = true;
            cluster.calls.hasAbandoned = true;
            throw thrown;
        }
    }
}
