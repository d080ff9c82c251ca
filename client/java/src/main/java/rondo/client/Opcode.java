package rondo.client;

/** The requests of the protocol. */
enum Opcode {
    HELLO(0x01, 0x41),
    PING(0x02, 0x42),
    TOPOLOGY(0x03, 0x43),
    GET(0x10, 0x50),
    PUT(0x11, 0x50),
    DELETE(0x12, 0x50),
    CHANGE(0x13, 0x50),
    KEYS(0x14, 0x51),
    CHANGES(0x15, 0x52),
    WATCH_GET(0x16, 0x53),
    BATCH_GET(0x18, 0x58),
    BATCH_PUT(0x19, 0x58),
    BATCH_DELETE(0x1a, 0x58),
    BATCH_CHANGE(0x1b, 0x58);

    static final int DATA_REPLY = 0x50;
    static final int ERROR = 0x7f;

    final int code;
    final int reply;

    Opcode(int code, int reply) {
        this.code = code;
        this.reply = reply;
    }

    Opcode batched() {
        return switch (this) {
            case GET -> BATCH_GET;
            case PUT -> BATCH_PUT;
            case DELETE -> BATCH_DELETE;
            case CHANGE -> BATCH_CHANGE;
            default -> throw new AssertionError(this);
        };
    }

    boolean isWrite() {
        return PUT.code <= (code & ~8) && (code & ~8) <= CHANGE.code;
    }

    boolean isChange() {
        return this == CHANGE || this == BATCH_CHANGE;
    }

    boolean isRefusable() {
        return code >= GET.code;
    }

    /** True if the body begins with options, and so has a deadline at offset 4. */
    boolean hasOptions() {
        return isRefusable() && this != CHANGES;
    }
}
