package rondo.client;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.function.BiConsumer;

/** The task that decodes the result of an asynchronous call on the executor, and completes the program's future. */
final class Delivery<R, T> implements Runnable, BiConsumer<T, Throwable> {
    final CompletableFuture<T> future = new CompletableFuture<>();
    /** Both are null once the future is complete, so that a task in a stalled executor keeps no request or reply. */
    private volatile OpenCall<R> call;
    private volatile Pending<R, T> pending;

    Delivery(Pending<R, T> pending, OpenCall<R> call) {
        this.pending = pending;
        this.call = call;
        future.whenComplete(this);
    }

    @Override
    public void run() {
        Pending<R, T> prepared = pending;
        OpenCall<R> ended = call;
        if (prepared == null || ended == null) {
            return;
        }
        ended.releaseMemory();
        R result;
        try {
            result = ended.join();
        } catch (CompletionException failed) {
            future.completeExceptionally(failed.getCause());
            return;
        }
        try {
            future.complete(prepared.convert().apply(result));
        } catch (Throwable thrown) {
            future.completeExceptionally(thrown);
        }
    }

    /** The future has completed: by this task, or because the program has cancelled it. */
    @Override
    public void accept(T value, Throwable error) {
        OpenCall<R> left = call;
        call = null;
        pending = null;
        if (!left.cancel(false)) {
            left.forget();
        }
    }
}
