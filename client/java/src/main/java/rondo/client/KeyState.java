package rondo.client;

/**
 * A state of a key in a watch or a feed. It is never older than the key's previous one.
 *
 * @param <K> the type of keys
 * @param <V> the type of values
 * @param key the key
 * @param entry without values if the key is absent
 */
public record KeyState<K, V>(K key, Entry<V> entry) implements FeedEvent<K, V> {}
