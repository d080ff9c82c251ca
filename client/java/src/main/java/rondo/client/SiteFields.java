package rondo.client;

import java.util.ArrayList;
import java.util.List;

/**
 * The end of a HELLO_REPLY ("On the wire" in docs/spec/sites.md).
 *
 * @param hasRole false for a node up to version 0.4.0, which sends none of the fields
 * @param isPrimary also true while the primary has paused for a switch
 * @param related the numbers of the clusters with which it has or had a link
 * @param facts the fields that a node of version 0.5.0 lacks
 */
record SiteFields(boolean hasRole, boolean isPrimary, int term, long sinceOffset, List<Long> related, TermFacts facts) {
    /** The field {@code feeds} is null unless the cluster has taken over by a switch. */
    record TermFacts(long began, boolean isSeparate, FeedHandover feeds) {
        static final TermFacts NONE = new TermFacts(0, false, null);
    }

    /** Names the feed cursors of the former primary that continue after a switch. */
    record FeedHandover(long former, long epochMin, long timeMin, long epoch) {}

    static final SiteFields NONE = new SiteFields(false, false, 0, 0, List.of());
    static final int PRIMARY = 1;
    static final int PAUSED = 2;

    SiteFields(boolean hasRole, boolean isPrimary, int term, long sinceOffset, List<Long> related) {
        this(hasRole, isPrimary, term, sinceOffset, related, TermFacts.NONE);
    }

    /** Decodes what follows the topology. */
    static SiteFields decode(Decoder in) throws Decoder.Malformed {
        if (!skipEarlierFields(in)) {
            return NONE;
        }
        int role = in.u8();
        int term = in.u16();
        long sinceOffset = in.u64();
        int count = in.count(8);
        Decoder.require(count <= Limits.RELATED_CLUSTERS_MAX, "a node names too many related clusters");
        List<Long> related = new ArrayList<>(count);
        while (related.size() < count) {
            related.add(in.u64());
        }
        TermFacts facts = TermFacts.NONE;
        if (in.hasMore()) {
            long began = in.u64();
            boolean isSeparate = in.u8() != 0;
            facts = new TermFacts(
                    began, isSeparate, in.u8() == 0 ? null : new FeedHandover(in.u64(), in.u64(), in.u64(), in.u64()));
        }
        return new SiteFields(true, role == PRIMARY || role == PAUSED, term, sinceOffset, related, facts);
    }

    /** True for a cluster that gives way to any established primary. */
    boolean isProvisional() {
        return hasNeverHadALink() || facts.isSeparate;
    }

    boolean isEstablished() {
        return !related.isEmpty() && !facts.isSeparate;
    }

    /** Compares two primaries. */
    boolean outranks(SiteFields other) {
        return term > other.term || term == other.term && facts.began > other.facts.began;
    }

    /** False if the node does not tell. */
    boolean hasNeverHadALink() {
        return hasRole && term == 0 && related.isEmpty();
    }

    /** Returns whether more bytes follow them. An older node's reply ends at any of these fields. */
    private static boolean skipEarlierFields(Decoder in) {
        try {
            in.text();
            in.skip(2 + 8);
            in.text();
            in.skip(8 + 16 + 28);
            boolean isMoving = in.u8() != 0;
            in.skip(isMoving ? 7 : 1);
            for (int sentences = in.count(1); sentences > 0; sentences--) {
                in.text();
            }
            return in.hasMore();
        } catch (Decoder.Malformed ended) {
            return false;
        }
    }
}
