package rondo.client;

import java.util.concurrent.CompletableFuture;
import java.util.function.Function;

/**
 * Reports the start and the end of a task to the program's {@link CallHook}.
 *
 * @param errorOf returns the error that a result contains, or null
 */
record HookedTask<S, T>(
        Calls calls, CallHook<S> hook, CallHook.CallInfo info, Task<T> task, Function<T, Throwable> errorOf)
        implements Task<T> {
    private record Started<S>(S state) {}

    @Override
    public T await() {
        Started<S> started = start();
        T result;
        try {
            result = task.await();
        } catch (Throwable error) {
            end(started, error);
            throw error;
        }
        end(started, errorOf.apply(result));
        return result;
    }

    @Override
    public CompletableFuture<T> async() {
        Started<S> started = start();
        CompletableFuture<T> future = new CompletableFuture<>();
        CompletableFuture<T> inner;
        try {
            inner = task.async();
        } catch (Throwable error) {
            end(started, error);
            throw error;
        }
        calls.track(future);
        future.whenComplete((result, error) -> inner.cancel(false));
        inner.whenComplete((result, error) -> {
            end(started, error != null ? error : errorOf.apply(result));
            if (error != null) {
                future.completeExceptionally(error);
            } else if (!future.complete(result)) {
                task.discard(result);
            }
        });
        return future;
    }

    /** Returns null if the hook has failed. */
    private Started<S> start() {
        try {
            return new Started<>(hook.onStart(info));
        } catch (Throwable thrown) {
            Log.warn("the client's hook has failed", thrown);
            return null;
        }
    }

    private void end(Started<S> started, Throwable error) {
        try {
            if (started != null) {
                hook.onEnd(started.state, error);
            }
        } catch (Throwable thrown) {
            Log.warn("the client's hook has failed", thrown);
        }
    }
}
