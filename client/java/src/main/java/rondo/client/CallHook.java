package rondo.client;

/**
 * Observes each call from the caller's side, for example to trace it. {@code examples/Tracing.java} connects it to
 * OpenTelemetry. Threads call it concurrently. If a method throws, the client logs that, and the call is unaffected.
 *
 * @param <T> the state of one call, such as its span
 */
public interface CallHook<T> {
    /**
     * Describes a call. It has no keys or values, which may be confidential.
     *
     * @param operation get, put, delete, put_if, delete_if, add, batch, keys (one page), update, lock or unlock
     * @param keyspace the name of the keyspace
     * @param items the number of operations of a batch, and otherwise 1
     */
    record CallInfo(String operation, String keyspace, int items) {}

    /**
     * Reports that a call starts. It runs on the calling thread, also for an asynchronous call, so it sees that
     * thread's context. Retries and the steps of an update or a lock are part of their call.
     *
     * @param call what is called
     * @return the argument for {@link #onEnd}; may be null
     */
    T onStart(CallInfo call);

    /**
     * Reports that a call has ended, once for each {@link #onStart} that has returned. It runs before a blocking method
     * returns, on the calling thread, or before a future completes, on the thread that completes or cancels it.
     *
     * @param started the result of {@link #onStart}
     * @param error null after a success; for a batch, the error of its first failed operation
     */
    void onEnd(T started, Throwable error);
}
