package rondo.client;

import java.util.List;
import java.util.Optional;
import java.util.function.Function;
import java.util.stream.Stream;

/**
 * The reads and writes of a {@link Keyspace}. Code that depends on this interface can be tested without a cluster, also
 * with errors that are hard to cause, such as {@link RondoException#outcomeUnknown}.
 *
 * @param <K> the type of keys
 * @param <V> the type of values
 */
public interface KeyspaceOperations<K, V> {
    /**
     * Reads a key.
     *
     * @param key 1 to 4,096 bytes
     * @return its state, without values if it is absent
     */
    Entry<V> get(K key);

    /**
     * Stores a value. In a keyspace of siblings it adds a sibling.
     *
     * @param key 1 to 4,096 bytes
     * @param value at most 1 MiB
     * @return the result
     */
    Written put(K key, V value);

    /**
     * Stores a value in place of those that were read.
     *
     * @param key 1 to 4,096 bytes
     * @param value at most 1 MiB
     * @param replaced that of a read; if a register has changed since, the put fails with {@link ErrorKind#BAD_CONTEXT}
     * @return the result
     */
    Written put(K key, V value, Version replaced);

    /**
     * Deletes a key. An absent key is not an error.
     *
     * @param key 1 to 4,096 bytes
     * @return the result
     */
    Written delete(K key);

    /**
     * Deletes only the values that were read, and nothing if the key was absent.
     *
     * @param key 1 to 4,096 bytes
     * @param replaced that of a read
     * @return the result
     */
    Written delete(K key, Version replaced);

    /**
     * Atomically stores a value in a register if a condition holds. The change is applied at most once.
     *
     * @param key 1 to 4,096 bytes
     * @param value at most 1 MiB
     * @param condition what the register must hold
     * @return whether it was applied
     */
    Change<V> putIf(K key, V value, Condition<V> condition);

    /**
     * Atomically deletes a register if a condition holds.
     *
     * @param key 1 to 4,096 bytes
     * @param condition what the register must hold
     * @return whether it was deleted
     */
    Change<V> deleteIf(K key, Condition<V> condition);

    /**
     * Adds to the decimal number in a register at most once. An absent key counts as 0, and only then does a TTL apply.
     * It fails with {@link ErrorKind#CONFLICT} if the value or the sum is not a {@code long}.
     *
     * @param key 1 to 4,096 bytes
     * @param amount may be negative
     * @return the sum
     */
    long add(K key, long amount);

    /**
     * Runs operations concurrently. Each succeeds or fails by itself, and they take effect in any order.
     *
     * @param ops any number
     * @return a result for each operation, in the same order
     */
    List<Result<V>> batch(List<Op<K, V>> ops);

    /**
     * Reads one page of a listing.
     *
     * @param prefix what the keys begin with
     * @param cursor 0, or {@link KeyPage#next}
     * @return the page
     */
    KeyPage<K> keyPage(K prefix, long cursor);

    /**
     * Lists keys, page by page as the stream is consumed. A key that exists throughout is returned exactly once. The
     * nodes read all keys of the keyspace.
     *
     * @param prefix what the keys begin with
     * @return the keys, in no particular order
     */
    Stream<K> keys(K prefix);

    /**
     * Replaces the values of a key, and loses no concurrent write. For a register, {@code merge} runs again if another
     * client was faster; at the timeout the update then fails with {@link ErrorKind#BUSY}. In a last-write-wins
     * keyspace it fails with {@link ErrorKind#REJECTED}.
     *
     * @param key 1 to 4,096 bytes
     * @param merge gets no value if the key is absent, and several if it has siblings; an empty result deletes the key
     * @return what was written
     */
    Optional<V> update(K key, Function<List<V>, Optional<V>> merge);
}
