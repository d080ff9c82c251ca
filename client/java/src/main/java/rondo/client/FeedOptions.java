package rondo.client;

import java.util.Objects;

/** Where a feed starts, and which part of the keys it covers. It is immutable. */
public final class FeedOptions {
    /** Lists all keys, and then follows their changes. */
    public static final FeedOptions LISTING = new FeedOptions(true, null, 0, 1, false);
    /** Skips the listing. The feed covers the writes after its first {@link FeedEvent.Progress}. */
    public static final FeedOptions FROM_NOW = new FeedOptions(false, null, 0, 1, false);

    final boolean lists;
    final FeedCursor cursor;
    final int part;
    final int parts;
    final boolean hasListingCursors;

    private FeedOptions(boolean lists, FeedCursor cursor, int part, int parts, boolean hasListingCursors) {
        this.lists = lists;
        this.cursor = cursor;
        this.part = part;
        this.parts = parts;
        this.hasListingCursors = hasListingCursors;
    }

    /**
     * {@return the options that resume an earlier feed}
     *
     * @param cursor of a feed with the same keyspace, prefix and part
     */
    public static FeedOptions resuming(String cursor) {
        return new FeedOptions(true, FeedCursor.parse(Objects.requireNonNull(cursor)), 0, 1, false);
    }

    /**
     * {@return these options for one of several disjoint sets of keys, so that consumers can share the work}
     *
     * @param index counted from 0
     * @param count at most 65,535
     */
    public FeedOptions part(int index, int count) {
        boolean isPart = 0 <= index && index < count && count <= 0xFFFF;
        RondoException.check(isPart, "there is no part %s: parts are counted from 0", index + " of " + count);
        return new FeedOptions(lists, cursor, index, count, hasListingCursors);
    }

    /** {@return these options with {@link FeedEvent.Listing} events, from which a long listing can resume} */
    public FeedOptions withListingCursors() {
        return new FeedOptions(lists, cursor, part, parts, true);
    }
}
