package rondo.client;

import java.util.concurrent.CompletableFuture;

/** Prepared work of one or several calls, which a blocking or an asynchronous method runs once. */
interface Task<T> {
    T await();

    CompletableFuture<T> async();

    /** Frees a result that the program will not get, because it has cancelled its future. */
    default void discard(T result) {}
}
