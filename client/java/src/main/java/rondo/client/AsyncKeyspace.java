package rondo.client;

import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import java.util.concurrent.RejectedExecutionException;
import java.util.function.Function;
import java.util.function.Supplier;

/**
 * The calls of {@link Keyspace} as futures. They complete on the client's {@linkplain RondoClient.Builder#executor
 * executor}, never on its I/O thread. No method throws: an invalid argument or a failing codec fails the future.
 *
 * <p>Cancelling a future prevents further attempts; the outcome of a write is then unknown. Beyond 65,536 calls in
 * progress, a call fails with {@link ErrorKind#NOT_SENT}.
 *
 * @param <K> the type of keys
 * @param <V> the type of values
 */
public final class AsyncKeyspace<K, V> {
    private final Requests<K, V> requests;

    AsyncKeyspace(Requests<K, V> requests) {
        this.requests = requests;
    }

    /**
     * See {@link Keyspace#get(Object)}.
     *
     * @param key 1 to 4,096 bytes
     * @return its state, without values if it is absent
     */
    public CompletableFuture<Entry<V>> get(K key) {
        return start(() -> requests.get(key).async());
    }

    /**
     * See {@link Keyspace#put(Object, Object)}.
     *
     * @param key 1 to 4,096 bytes
     * @param value at most 1 MiB
     * @return the result
     */
    public CompletableFuture<Written> put(K key, V value) {
        return start(() -> requests.put(key, value, Version.NONE).async());
    }

    /**
     * See {@link Keyspace#put(Object, Object, Version)}.
     *
     * @param key 1 to 4,096 bytes
     * @param value at most 1 MiB
     * @param replaced that of a read; if a register has changed since, the put fails with {@link ErrorKind#BAD_CONTEXT}
     * @return the result
     */
    public CompletableFuture<Written> put(K key, V value, Version replaced) {
        return start(() -> requests.put(key, value, replaced).async());
    }

    /**
     * See {@link Keyspace#delete(Object)}.
     *
     * @param key 1 to 4,096 bytes
     * @return the result
     */
    public CompletableFuture<Written> delete(K key) {
        return start(() -> requests.delete(key, Version.NONE).async());
    }

    /**
     * See {@link Keyspace#delete(Object, Version)}.
     *
     * @param key 1 to 4,096 bytes
     * @param replaced that of a read
     * @return the result
     */
    public CompletableFuture<Written> delete(K key, Version replaced) {
        return start(() -> requests.delete(key, replaced).async());
    }

    /**
     * See {@link Keyspace#putIf(Object, Object, Condition)}.
     *
     * @param key 1 to 4,096 bytes
     * @param value at most 1 MiB
     * @param condition what the register must hold
     * @return whether it was applied
     */
    public CompletableFuture<Change<V>> putIf(K key, V value, Condition<V> condition) {
        return start(() -> requests.putIf(key, value, condition).async());
    }

    /**
     * See {@link Keyspace#deleteIf(Object, Condition)}.
     *
     * @param key 1 to 4,096 bytes
     * @param condition what the register must hold
     * @return whether it was deleted
     */
    public CompletableFuture<Change<V>> deleteIf(K key, Condition<V> condition) {
        return start(() -> requests.deleteIf(key, condition).async());
    }

    /**
     * See {@link Keyspace#add(Object, long)}.
     *
     * @param key 1 to 4,096 bytes
     * @param amount may be negative
     * @return the sum
     */
    public CompletableFuture<Long> add(K key, long amount) {
        return start(() -> requests.add(key, amount).async());
    }

    /**
     * See {@link Keyspace#batch(List)}.
     *
     * @param ops any number
     * @return a result for each operation, in the same order
     */
    public CompletableFuture<List<Result<V>>> batch(List<Op<K, V>> ops) {
        return start(() -> requests.batch(ops).async());
    }

    /**
     * See {@link Keyspace#keyPage(Object, long)}.
     *
     * @param prefix what the keys begin with
     * @param cursor 0, or {@link KeyPage#next}
     * @return the page
     */
    public CompletableFuture<KeyPage<K>> keyPage(K prefix, long cursor) {
        return start(() -> requests.page(prefix, cursor).async());
    }

    /**
     * See {@link Keyspace#update}. The function runs on the executor.
     *
     * @param key 1 to 4,096 bytes
     * @param merge gets no value if the key is absent, and several if it has siblings; an empty result deletes the key
     * @return what was written
     */
    public CompletableFuture<Optional<V>> update(K key, Function<List<V>, Optional<V>> merge) {
        return start(() -> Update.merging(requests, key, merge).async());
    }

    /**
     * See {@link Keyspace#tryLock}. The wait occupies a thread of the client. After a cancellation nothing is held.
     *
     * @param name the key of the lock
     * @param lease 2 s to one day; the lock expires that long after this process has died
     * @param wait zero takes a free lock out of turn
     * @return the lock, unless another client still holds it
     */
    public CompletableFuture<Optional<Lock>> tryLock(K name, Duration lease, Duration wait) {
        return start(() -> submit(new Lease(requests, requests.key(name), Options.nanos(lease)), Options.nanos(wait)));
    }

    private static <T> CompletableFuture<T> start(Supplier<CompletableFuture<T>> call) {
        try {
            return call.get();
        } catch (RuntimeException error) {
            return CompletableFuture.failedFuture(error);
        }
    }

    private CompletableFuture<Optional<Lock>> submit(Lease lease, long wait) {
        CompletableFuture<Optional<Lock>> future = new CompletableFuture<>();
        try {
            Future<?> waiting = requests.cluster().blocking.submit(() -> acquire(lease, wait, future));
            future.whenComplete((lock, error) -> waiting.cancel(error != null));
        } catch (RejectedExecutionException shutDown) {
            future.completeExceptionally(Cluster.closed());
        }
        return future;
    }

    private void acquire(Lease lease, long wait, CompletableFuture<Optional<Lock>> future) {
        try {
            Optional<Lock> lock = Optional.ofNullable(lease.acquire(wait));
            Pending.onCallbacks(requests.cluster(), () -> {
                if (!future.complete(lock)) {
                    lock.ifPresent(Lock::closeAsync);
                }
            });
        } catch (RuntimeException | Error error) {
            Pending.onCallbacks(requests.cluster(), () -> future.completeExceptionally(error));
        }
    }
}
