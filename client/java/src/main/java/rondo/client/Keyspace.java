package rondo.client;

import static rondo.client.RondoException.check;

import java.time.Duration;
import java.util.Collection;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.function.Function;
import java.util.function.UnaryOperator;
import java.util.stream.Stream;

/**
 * Sends requests to one keyspace, and waits for their results. It is immutable, and threads can share it.
 *
 * <p>Calls retry by themselves within the timeout, and fail with a {@link RondoException}. Unset options take the
 * defaults of the keyspace.
 *
 * @param <K> the type of keys
 * @param <V> the type of values
 */
public final class Keyspace<K, V> implements KeyspaceOperations<K, V> {
    private final Requests<K, V> requests;

    Keyspace(Requests<K, V> requests) {
        this.requests = requests;
    }

    /** {@return the same keyspace, with methods that return futures} */
    public AsyncKeyspace<K, V> async() {
        return new AsyncKeyspace<>(requests);
    }

    /**
     * Sets R and W. Registers always use a majority.
     *
     * @param read for gets and listings
     * @param write for puts and deletes
     * @return a keyspace with this option
     */
    public Keyspace<K, V> withLevels(Level read, Level write) {
        Options old = requests.options();
        return with(Objects.requireNonNull(read), Objects.requireNonNull(write), old.quorum(), old.timeout());
    }

    /**
     * Sets the kind of quorum.
     *
     * @param isStrict false lets other nodes count in place of unreachable replicas
     * @return a keyspace with this option
     */
    public Keyspace<K, V> withStrictQuorum(boolean isStrict) {
        Options old = requests.options();
        return with(old.read(), old.write(), isStrict ? 1 : 2, old.timeout());
    }

    /**
     * Limits each call with all its retries. No node starts work on a request afterwards.
     *
     * @param timeout at most a minute; the default is that of the client
     * @return a keyspace with this option
     */
    public Keyspace<K, V> withTimeout(Duration timeout) {
        Options old = requests.options();
        return with(old.read(), old.write(), old.quorum(), Options.timeoutOf(timeout));
    }

    /**
     * Makes the written values expire, within half a second of this time.
     *
     * @param ttl rounded up to milliseconds; {@code ChronoUnit.FOREVER.getDuration()} overrides a default TTL
     * @return a keyspace with this option
     */
    public Keyspace<K, V> withTtl(Duration ttl) {
        check(Options.nanos(ttl) > 0, "the TTL must be greater than 0, not %s", ttl);
        return new Keyspace<>(requests.with(requests.options().withTtl(Options.nanos(ttl))));
    }

    /**
     * Gives the value of {@link #update} or {@link #putIf} the expiry time of the one that it replaces, or none if that
     * has none. A TTL then applies only if the key is absent. Other calls ignore the option.
     *
     * <p>It costs {@code putIf} a read.
     *
     * @return a keyspace with this option
     */
    public Keyspace<K, V> withKeptExpiry() {
        return new Keyspace<>(requests.with(requests.options().keepingExpiry()));
    }

    /**
     * Lets the client repeat a put or delete whose outcome is unknown. The repetition can overwrite another client's
     * later write, or add a sibling.
     *
     * @return a keyspace with this option
     */
    public Keyspace<K, V> withRepeatableWrites() {
        return new Keyspace<>(requests.with(requests.options().repeatable()));
    }

    @Override
    public Entry<V> get(K key) {
        return requests.get(key).await();
    }

    @Override
    public Written put(K key, V value) {
        return requests.put(key, value, Version.NONE).await();
    }

    @Override
    public Written put(K key, V value, Version replaced) {
        return requests.put(key, value, replaced).await();
    }

    @Override
    public Written delete(K key) {
        return requests.delete(key, Version.NONE).await();
    }

    @Override
    public Written delete(K key, Version replaced) {
        return requests.delete(key, replaced).await();
    }

    @Override
    public Change<V> putIf(K key, V value, Condition<V> condition) {
        return requests.putIf(key, value, condition).await();
    }

    @Override
    public Change<V> deleteIf(K key, Condition<V> condition) {
        return requests.deleteIf(key, condition).await();
    }

    @Override
    public long add(K key, long amount) {
        return requests.add(key, amount).await();
    }

    @Override
    public List<Result<V>> batch(List<Op<K, V>> ops) {
        return requests.batch(ops).await();
    }

    @Override
    public KeyPage<K> keyPage(K prefix, long cursor) {
        return requests.page(prefix, cursor).await();
    }

    @Override
    public Stream<K> keys(K prefix) {
        UnaryOperator<KeyPage<K>> next = page -> page.next() == 0 ? null : keyPage(prefix, page.next());
        return Stream.iterate(keyPage(prefix, 0), Objects::nonNull, next)
                .flatMap(page -> page.keys().stream());
    }

    @Override
    public Optional<V> update(K key, Function<List<V>, Optional<V>> merge) {
        return requests.update(key, merge).await();
    }

    /**
     * Acquires a lock in a keyspace of registers. It waits for its turn, also through failures of nodes, until the
     * thread is interrupted.
     *
     * @param name the key of the lock
     * @param lease 2 s to one day; the lock expires that long after this process has died
     * @return the lock
     */
    public Lock lock(K name, Duration lease) {
        return tryLock(name, lease, Duration.ofNanos(Long.MAX_VALUE)).orElseThrow();
    }

    /**
     * Like {@link #lock}, but waits only for a time. It returns at most 250 ms after that time or an interrupt, also
     * while nodes hang; its clean-up then continues in the background. If it has seen no holder by then, it fails.
     *
     * @param name the key of the lock
     * @param lease 2 s to one day; the lock expires that long after this process has died
     * @param wait zero takes a free lock out of turn, and gives each request the keyspace's timeout
     * @return the lock, unless another client still holds it
     */
    public Optional<Lock> tryLock(K name, Duration lease, Duration wait) {
        return requests.tryLock(name, lease, wait).await();
    }

    /**
     * Reports the current state of keys, and then their later states, including deletes and expiry. States in between
     * may be skipped.
     *
     * @param keys 1 to 1,024, of 256 KiB together
     * @return the states
     */
    public Subscription<KeyState<K, V>> watch(Collection<K> keys) {
        List<byte[]> encoded = keys.stream().map(requests::key).toList();
        Follower follower = new WatchFollower(requests.cluster(), requests.options(), encoded, Limits.POLL_WAIT);
        return new Subscription<>(follower, event -> decode((KeyState<byte[], byte[]>) event));
    }

    /**
     * Reports the changes of all keys with a prefix. A consumer that applies them converges on the cluster's data,
     * across restarts, node failures and ring changes. Expiry is not an event: apply {@link Entry#expiresAt}.
     *
     * @param prefix what the keys begin with; may be empty
     * @param start where the feed starts
     * @return the events
     */
    public Subscription<FeedEvent<K, V>> feed(K prefix, FeedOptions start) {
        return new Subscription<>(
                new FeedFollower(requests.cluster(), requests.options(), requests.key(prefix), start), event -> {
                    if (event instanceof KeyState<byte[], byte[]> state) {
                        return decode(state);
                    }
                    if (event instanceof FeedEvent.Listing<byte[], byte[]> listing) {
                        return new FeedEvent.Listing<>(listing.cursor());
                    }
                    if (event instanceof FeedEvent.Loaded<byte[], byte[]> loaded) {
                        return new FeedEvent.Loaded<>(loaded.cursor());
                    }
                    if (event instanceof FeedEvent.Progress<byte[], byte[]> progress) {
                        return new FeedEvent.Progress<>(progress.cursor());
                    }
                    return new FeedEvent.Reset<>();
                });
    }

    private KeyState<K, V> decode(KeyState<byte[], byte[]> state) {
        Entry<byte[]> raw = state.entry();
        List<V> values = raw.values().stream().map(requests.values().decode()).toList();
        Entry<V> entry = new Entry<>(values, raw.version(), raw.expiresAt(), raw.receipt());
        return new KeyState<>(requests.keys().decode().apply(state.key()), entry);
    }

    private Keyspace<K, V> with(Level read, Level write, int quorum, long timeout) {
        Options old = requests.options();
        Options changed = new Options(old.keyspace(), read, write, quorum, timeout, old.ttl(), old.isRepeatable(),
                old.keepsExpiry(), old.expiresAt());
        return new Keyspace<>(requests.with(changed));
    }
}
