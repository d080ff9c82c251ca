package rondo.client;

/**
 * An event of a feed. A {@link KeyState} may be repeated.
 *
 * @param <K> the type of keys
 * @param <V> the type of values
 */
public sealed interface FeedEvent<K, V>
        permits KeyState, FeedEvent.Reset, FeedEvent.Listing, FeedEvent.Loaded, FeedEvent.Progress {
    /**
     * A listing of all keys begins: at the start, because the cursor has expired, after a restore, or after a move to
     * another site. Delete the stored cursor then: after a restore, it may not cause this event again.
     *
     * @param <K> the type of keys
     * @param <V> the type of values
     */
    record Reset<K, V>() implements FeedEvent<K, V> {}

    /**
     * A cursor within a listing, if {@link FeedOptions#withListingCursors} has asked for them. A feed that resumes from
     * it continues the listing without a {@link Reset}.
     *
     * @param <K> the type of keys
     * @param <V> the type of values
     * @param cursor store it only together with the set of keys that have had no event since the last {@link Reset}
     */
    record Listing<K, V>(String cursor) implements FeedEvent<K, V> {}

    /**
     * The listing has ended. Keys without an event since {@link Reset} are absent.
     *
     * @param <K> the type of keys
     * @param <V> the type of values
     * @param cursor may be stored once the earlier events have taken effect
     */
    record Loaded<K, V>(String cursor) implements FeedEvent<K, V> {}

    /**
     * A later cursor.
     *
     * @param <K> the type of keys
     * @param <V> the type of values
     * @param cursor may be stored once the earlier events have taken effect
     */
    record Progress<K, V>(String cursor) implements FeedEvent<K, V> {}
}
