package rondo.client;

import java.util.ArrayList;
import java.util.Arrays;
import java.util.HexFormat;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;

/**
 * Where a feed resumes. All clients share its text form ("Feed cursors" in docs/spec/wire.md).
 *
 * @param time applies to all members that are not in {@code behind}
 * @param latest the latest watermark of any shard, or 0; its shard can tell whether a restore has undone it
 * @param listed the top 63 bits of the token at which a listing continues, or null
 */
record FeedCursor(
        long clusterId, long selection, Watermark floor, long time, Map<Long, Long> behind, long latest, Long listed) {
    /** Takes the place of a node's number in the entry for the latest watermark. */
    private static final long LATEST_ENTRY = 0xFFFF_FFFFL;

    /** Half a second, by which the clocks of a site's nodes may differ. */
    private static final long HANDOVER_MARGIN = 500L << 16;

    /** A shard has reported all that it stored up to this time. */
    record Watermark(long epoch, long time) {}

    /** Gives a few lagging members entries of their own, so that they do not hold the others back. */
    static FeedCursor of(long clusterId, long selection, Watermark floor, Map<Long, Long> times, long latest,
            Long listed) {
        List<Map.Entry<Long, Long>> sorted = new ArrayList<>(times.entrySet());
        sorted.sort(Map.Entry.comparingByValue());
        long newest = sorted.get(sorted.size() - 1).getValue();
        Map<Long, Long> behind = new LinkedHashMap<>();
        for (Map.Entry<Long, Long> member : sorted) {
            if (behind.size() < Limits.CURSOR_BEHIND_MAX && member.getValue() + Limits.CURSOR_LAG < newest) {
                behind.put(member.getKey(), member.getValue());
            }
        }
        long time = sorted.get(behind.size()).getValue();
        return new FeedCursor(clusterId, selection, floor, time, behind, latest, listed);
    }

    static FeedCursor parse(String text) {
        try {
            byte[] bytes = HexFormat.of().parseHex(text.strip());
            Decoder in = new Decoder(bytes, 0, bytes.length);
            int version = in.u8();
            Decoder.require(version == 1 || version == 2, "unknown version");
            long clusterId = in.u64();
            long selection = in.u64();
            Watermark floor = new Watermark(in.u64(), in.u64());
            long time = in.u64();
            Map<Long, Long> behind = new LinkedHashMap<>();
            for (int count = in.count(12); count > 0; count--) {
                behind.put(in.u32(), in.u64());
            }
            Long latest = behind.remove(LATEST_ENTRY);
            Long listed = null;
            if (version == 2) {
                in.skip(8);
                listed = in.u64() >>> 1;
            }
            Decoder.require(
                    (int) in.u32() == (int) Xxh3.sum64(Arrays.copyOf(bytes, bytes.length - 4)), "wrong checksum");
            in.finish();
            return new FeedCursor(clusterId, selection, floor, time, behind, latest == null ? 0 : latest, listed);
        } catch (Decoder.Malformed | IllegalArgumentException damage) {
            throw new RondoException(
                    ErrorKind.BAD_INPUT, "the cursor is damaged or does not come from a feed: start without it");
        }
    }

    /**
     * Returns the cursor with which a feed continues at a site that has taken over by a switch, or null. A change that
     * the feed has not reported reached the former primary after the floor, and its standby later still.
     */
    FeedCursor handedOver(Stay to) {
        SiteFields.FeedHandover handover = to.feeds;
        if (handover == null || clusterId != handover.former() || floor.epoch < handover.epochMin()
                || floor.time < handover.timeMin()) {
            return null;
        }
        long start = Math.max(0, floor.time - HANDOVER_MARGIN);
        return new FeedCursor(to.clusterId, selection, new Watermark(handover.epoch(), start), start, Map.of(), 0, listed);
    }

    Watermark watermarkOf(long node) {
        return new Watermark(floor.epoch, behind.getOrDefault(node, time));
    }

    @Override
    public String toString() {
        Encoder out = new Encoder().u8(listed == null ? 1 : 2).u64(clusterId).u64(selection);
        out.u64(floor.epoch).u64(floor.time).u64(time).u32(behind.size() + (latest == 0 ? 0 : 1));
        behind.forEach((node, lagging) -> out.u32(node).u64(lagging));
        if (latest != 0) {
            out.u32(LATEST_ENTRY).u64(latest);
        }
        if (listed != null) {
            out.u64(0).u64(listed << 1);
        }
        return HexFormat.of().formatHex(out.u32(Xxh3.sum64(out.toArray())).toArray());
    }
}
