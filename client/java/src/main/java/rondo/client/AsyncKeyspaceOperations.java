package rondo.client;

import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;

/**
 * The reads and writes of an {@link AsyncKeyspace}, for code that is tested without a cluster.
 *
 * @param <K> the type of keys
 * @param <V> the type of values
 */
public interface AsyncKeyspaceOperations<K, V> {
    /**
     * See {@link KeyspaceOperations#get(Object)}.
     *
     * @param key 1 to 4,096 bytes
     * @return its state, without values if it is absent
     */
    CompletableFuture<Entry<V>> get(K key);

    /**
     * See {@link KeyspaceOperations#put(Object, Object)}.
     *
     * @param key 1 to 4,096 bytes
     * @param value at most 1 MiB
     * @return the result
     */
    CompletableFuture<Written> put(K key, V value);

    /**
     * See {@link KeyspaceOperations#put(Object, Object, Version)}.
     *
     * @param key 1 to 4,096 bytes
     * @param value at most 1 MiB
     * @param replaced that of a read; if a register has changed since, the put fails with {@link ErrorKind#BAD_CONTEXT}
     * @return the result
     */
    CompletableFuture<Written> put(K key, V value, Version replaced);

    /**
     * See {@link KeyspaceOperations#delete(Object)}.
     *
     * @param key 1 to 4,096 bytes
     * @return the result
     */
    CompletableFuture<Written> delete(K key);

    /**
     * See {@link KeyspaceOperations#delete(Object, Version)}.
     *
     * @param key 1 to 4,096 bytes
     * @param replaced that of a read
     * @return the result
     */
    CompletableFuture<Written> delete(K key, Version replaced);

    /**
     * See {@link KeyspaceOperations#putIf(Object, Object, Condition)}.
     *
     * @param key 1 to 4,096 bytes
     * @param value at most 1 MiB
     * @param condition what the register must hold
     * @return whether it was applied
     */
    CompletableFuture<Change<V>> putIf(K key, V value, Condition<V> condition);

    /**
     * See {@link KeyspaceOperations#deleteIf(Object, Condition)}.
     *
     * @param key 1 to 4,096 bytes
     * @param condition what the register must hold
     * @return whether it was deleted
     */
    CompletableFuture<Change<V>> deleteIf(K key, Condition<V> condition);

    /**
     * See {@link KeyspaceOperations#add(Object, long)}.
     *
     * @param key 1 to 4,096 bytes
     * @param amount may be negative
     * @return the sum
     */
    CompletableFuture<Long> add(K key, long amount);

    /**
     * See {@link KeyspaceOperations#batch(List)}.
     *
     * @param ops any number
     * @return a result for each operation, in the same order
     */
    CompletableFuture<List<Result<V>>> batch(List<Op<K, V>> ops);

    /**
     * See {@link KeyspaceOperations#keyPage(Object, long)}.
     *
     * @param prefix what the keys begin with
     * @param cursor 0, or {@link KeyPage#next}
     * @return the page
     */
    CompletableFuture<KeyPage<K>> keyPage(K prefix, long cursor);

    /**
     * See {@link KeyspaceOperations#update}. The function runs on the executor.
     *
     * @param key 1 to 4,096 bytes
     * @param merge gets no value if the key is absent, and several if it has siblings; an empty result deletes the key
     * @return what was written
     */
    CompletableFuture<Optional<V>> update(K key, Function<List<V>, Optional<V>> merge);
}
