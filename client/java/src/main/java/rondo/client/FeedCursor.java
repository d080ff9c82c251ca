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
 */
record FeedCursor(long clusterId, long selection, Watermark floor, long time, Map<Long, Long> behind) {
    /** A shard has reported all that it stored up to this time. */
    record Watermark(long epoch, long time) {}

    /** Gives a few lagging members entries of their own, so that they do not hold the others back. */
    static FeedCursor of(long clusterId, long selection, Watermark floor, Map<Long, Long> times) {
        List<Map.Entry<Long, Long>> sorted = new ArrayList<>(times.entrySet());
        sorted.sort(Map.Entry.comparingByValue());
        long newest = sorted.get(sorted.size() - 1).getValue();
        Map<Long, Long> behind = new LinkedHashMap<>();
        for (Map.Entry<Long, Long> member : sorted) {
            if (behind.size() < Limits.CURSOR_BEHIND_MAX && member.getValue() + Limits.CURSOR_LAG < newest) {
                behind.put(member.getKey(), member.getValue());
            }
        }
        return new FeedCursor(clusterId, selection, floor, sorted.get(behind.size()).getValue(), behind);
    }

    static FeedCursor parse(String text) {
        try {
            byte[] bytes = HexFormat.of().parseHex(text.strip());
            Decoder in = new Decoder(bytes, 0, bytes.length);
            Decoder.require(in.u8() == 1, "unknown version");
            FeedCursor cursor = new FeedCursor(
                    in.u64(), in.u64(), new Watermark(in.u64(), in.u64()), in.u64(), new LinkedHashMap<>());
            for (int count = in.count(12); count > 0; count--) {
                cursor.behind.put(in.u32(), in.u64());
            }
            Decoder.require(
                    (int) in.u32() == (int) Xxh3.sum64(Arrays.copyOf(bytes, bytes.length - 4)), "wrong checksum");
            in.finish();
            return cursor;
        } catch (Decoder.Malformed | IllegalArgumentException damage) {
            throw new RondoException(
                    ErrorKind.BAD_INPUT, "the cursor is damaged or does not come from a feed: start without it");
        }
    }

    Watermark watermarkOf(long node) {
        return new Watermark(floor.epoch, behind.getOrDefault(node, time));
    }

    @Override
    public String toString() {
        Encoder out = new Encoder().u8(1).u64(clusterId).u64(selection).u64(floor.epoch).u64(floor.time).u64(time);
        out.u32(behind.size());
        behind.forEach((node, lagging) -> out.u32(node).u64(lagging));
        return HexFormat.of().formatHex(out.u32(Xxh3.sum64(out.toArray())).toArray());
    }
}
