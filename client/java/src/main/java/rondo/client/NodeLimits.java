package rondo.client;

import static rondo.client.RondoException.check;

/** The limits that a node states in its HELLO_REPLY. */
record NodeLimits(int frameBodyBytes, int keyBytes, int valueBytes, int contextBytes, int batchItems, int unanswered) {
    /** They apply to a connection until the node has stated its own. */
    static final NodeLimits BEFORE_HELLO =
            new NodeLimits(Limits.HELLO_REPLY_BYTES_MAX, 0, 0, 0, 0, Limits.UNANSWERED_EXPECTED);

    /** Skips the longest timeout, because the node itself shortens a longer one. */
    static NodeLimits decode(Decoder in) throws Decoder.Malformed {
        NodeLimits limits = new NodeLimits(
                next(in), next(in), next(in), next(in), next(in), Math.min(next(in), Limits.UNANSWERED_MAX));
        in.skip(4);
        return limits;
    }

    NodeLimits min(NodeLimits other) {
        return new NodeLimits(Math.min(frameBodyBytes, other.frameBodyBytes), Math.min(keyBytes, other.keyBytes),
                Math.min(valueBytes, other.valueBytes), Math.min(contextBytes, other.contextBytes),
                Math.min(batchItems, other.batchItems), Math.min(unanswered, other.unanswered));
    }

    /** The number of long polls for one connection. It leaves capacity for pings. */
    int polls() {
        return unanswered - unanswered / 8;
    }

    void checkKey(byte[] key) {
        check(key.length > 0, "a key must not be empty", null);
        checkSize("key", key, keyBytes);
    }

    /** The field may be null. */
    static void checkSize(String name, byte[] field, int limit) {
        if (field != null && field.length > limit) {
            String reason = "a %s must have at most %d bytes, not %d".formatted(name, limit, field.length);
            throw new RondoException(ErrorKind.BAD_INPUT, reason);
        }
    }

    private static int next(Decoder in) throws Decoder.Malformed {
        return (int) Math.min(Math.max(in.u32(), 1), Limits.STATED_LIMIT_MAX);
    }
}
