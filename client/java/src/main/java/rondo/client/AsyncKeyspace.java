package rondo.client;

import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;
import java.util.function.Supplier;

/**
 * The calls of {@link Keyspace} as futures. They complete on the client's {@linkplain RondoClient.Builder#executor
 * executor}, never on its I/O thread. No method throws: an invalid argument or a failing codec fails the future.
 *
 * <p>Cancelling a future prevents further attempts; the outcome of a write is then unknown. Beyond 65,536 calls in
 * progress or the {@linkplain RondoClient.Builder#memoryLimit memory limit}, a call fails with
 * {@link ErrorKind#NOT_SENT}.
 *
 * @param <K> the type of keys
 * @param <V> the type of values
 */
public final class AsyncKeyspace<K, V> implements AsyncKeyspaceOperations<K, V> {
    private final Requests<K, V> requests;

    AsyncKeyspace(Requests<K, V> requests) {
        this.requests = requests;
    }

    @Override
    public CompletableFuture<Entry<V>> get(K key) {
        return start(() -> requests.get(key).async());
    }

    @Override
    public CompletableFuture<Written> put(K key, V value) {
        return start(() -> requests.put(key, value, Version.NONE).async());
    }

    @Override
    public CompletableFuture<Written> put(K key, V value, Version replaced) {
        return start(() -> requests.put(key, value, replaced).async());
    }

    @Override
    public CompletableFuture<Written> delete(K key) {
        return start(() -> requests.delete(key, Version.NONE).async());
    }

    @Override
    public CompletableFuture<Written> delete(K key, Version replaced) {
        return start(() -> requests.delete(key, replaced).async());
    }

    @Override
    public CompletableFuture<Change<V>> putIf(K key, V value, Condition<V> condition) {
        return start(() -> requests.putIf(key, value, condition).async());
    }

    @Override
    public CompletableFuture<Change<V>> deleteIf(K key, Condition<V> condition) {
        return start(() -> requests.deleteIf(key, condition).async());
    }

    @Override
    public CompletableFuture<Long> add(K key, long amount) {
        return start(() -> requests.add(key, amount).async());
    }

    @Override
    public CompletableFuture<List<Result<V>>> batch(List<Op<K, V>> ops) {
        return start(() -> requests.batch(ops).async());
    }

    @Override
    public CompletableFuture<KeyPage<K>> keyPage(K prefix, long cursor) {
        return start(() -> requests.page(prefix, cursor).async());
    }

    @Override
    public CompletableFuture<Optional<V>> update(K key, Function<List<V>, Optional<V>> merge) {
        return start(() -> requests.update(key, merge).async());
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
        return start(() -> requests.tryLock(name, lease, wait).async());
    }

    private static <T> CompletableFuture<T> start(Supplier<CompletableFuture<T>> call) {
        try {
            return call.get();
        } catch (RuntimeException error) {
            return CompletableFuture.failedFuture(error);
        }
    }
}
