package rondo.client;

import java.util.ArrayList;
import java.util.List;

/**
 * The end of a HELLO_REPLY ("On the wire" in docs/spec/sites.md).
 *
 * @param isPrimary also true while the primary has paused for a switch
 * @param related the numbers of the clusters with which it has or had a link
 */
record SiteFields(boolean isPrimary, int term, long sinceOffset, List<Long> related, TermFacts facts) {
    /** The field {@code feeds} is null unless the cluster has taken over by a switch. */
    record TermFacts(long began, boolean isSeparate, FeedHandover feeds) {}

    /** Names the feed cursors of the former primary that continue after a switch. */
    record FeedHandover(long former, long epochMin, long timeMin, long epoch) {}

    static final int PRIMARY = 1;
    static final int PAUSED = 2;

    /** Decodes what follows the topology. It fails only if the reply ends early. */
    static SiteFields decode(Decoder in) throws Decoder.Malformed {
        skipEarlierFields(in);
        int role = in.u8();
        int term = in.u16();
        long sinceOffset = in.u64();
        List<Long> related = new ArrayList<>();
        for (int count = in.count(8); count > 0; count--) {
            related.add(in.u64());
        }
        long began = in.u64();
        boolean isSeparate = in.u8() != 0;
        FeedHandover feeds = in.u8() == 0 ? null : new FeedHandover(in.u64(), in.u64(), in.u64(), in.u64());
        TermFacts facts = new TermFacts(began, isSeparate, feeds);
        return new SiteFields(role == PRIMARY || role == PAUSED, term, sinceOffset, related, facts);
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

    boolean hasNeverHadALink() {
        return term == 0 && related.isEmpty();
    }

    private static void skipEarlierFields(Decoder in) throws Decoder.Malformed {
        in.text();
        in.skip(2 + 8);
        in.text();
        in.skip(8 + 16 + 28);
        boolean isMoving = in.u8() != 0;
        in.skip(isMoving ? 7 : 1);
        for (int sentences = in.count(1); sentences > 0; sentences--) {
            in.text();
        }
    }
}
