package rondo.client;

import java.util.Objects;
import java.util.Optional;

/**
 * An operation of a batch.
 *
 * @param <K> the type of keys
 * @param <V> the type of values
 */
public final class Op<K, V> {
    final K key;
    /** Null unless this is a put. */
    final V value;
    /** Null if this is a get. */
    final Version version;

    private Op(K key, V value, Version version) {
        this.key = Objects.requireNonNull(key);
        this.value = value;
        this.version = version;
    }

    /**
     * {@return a get}
     *
     * @param <K> the type of keys
     * @param <V> the type of values
     * @param key the key to read
     */
    public static <K, V> Op<K, V> get(K key) {
        return new Op<>(key, null, null);
    }

    /**
     * {@return a put}
     *
     * @param <K> the type of keys
     * @param <V> the type of values
     * @param key the key to write
     * @param value the value to store
     * @param replaced covers the values to replace, or is {@link Version#NONE}
     */
    public static <K, V> Op<K, V> put(K key, V value, Version replaced) {
        return new Op<>(key, Objects.requireNonNull(value), Objects.requireNonNull(replaced));
    }

    /**
     * {@return a delete}
     *
     * @param <K> the type of keys
     * @param <V> the type of values
     * @param key the key to delete
     * @param replaced covers the values to delete, or is {@link Version#NONE} for all
     */
    public static <K, V> Op<K, V> delete(K key, Version replaced) {
        return new Op<>(key, null, Objects.requireNonNull(replaced));
    }

    /** {@return the key} */
    public K key() {
        return key;
    }

    /** {@return the value of a put} It is empty for a get or delete. */
    public Optional<V> value() {
        return Optional.ofNullable(value);
    }

    /** {@return the version of a put or delete} It is empty for a get. */
    public Optional<Version> replaced() {
        return Optional.ofNullable(version);
    }
}
