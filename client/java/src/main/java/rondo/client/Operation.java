package rondo.client;

import java.util.Locale;

/** A get, put, delete or change on its way through its attempts, alone or in a batch. */
final class Operation {
    // Conditions and actions of a CHANGE.
    static final int ALWAYS = 0;
    static final int IF_ABSENT = 1;
    static final int IF_UNCHANGED = 2;
    static final int IF_VALUE = 3;
    static final int NONE = 0;
    static final int PUT = 1;
    static final int DELETE = 2;
    static final int ADD = 3;

    /** Identifies one change, so that a register applies it once however often it is sent. */
    record Changer(long client, long number) {}

    final byte[] key;
    final int action;
    /** The kind that the program has asked for. In a keyspace of registers, all writes are sent as changes. */
    final Opcode kind;
    Opcode opcode;
    int condition;
    Version version;
    private final byte[] value;
    private byte[] expected;
    private long amount;

    byte[] routedKey;
    /** The upper half of the key's token. */
    long token;
    Changer changer;
    /** The stay for which {@link #since} was last set or kept. */
    Stay stay;
    long since;
    int attempts;
    Peer failedAt;
    int skipped;
    /** The last part of the timeout in which the operation is not retried if it has changed nothing. */
    long reserve;
    /** That of the most informative attempt so far. */
    Answer result;

    private Operation(Opcode kind, int action, byte[] key, byte[] value, Version version) {
        this.kind = kind;
        this.opcode = kind;
        this.action = action;
        this.key = key;
        this.value = value;
        this.version = version;
        this.condition = version.bytes.length > 0 || version == Version.ABSENT ? IF_UNCHANGED : ALWAYS;
    }

    static Operation get(byte[] key) {
        return new Operation(Opcode.GET, NONE, key, null, Version.NONE);
    }

    /** A put, or a delete if the value is null. */
    static Operation write(byte[] key, byte[] value, Version version) {
        return new Operation(
                value == null ? Opcode.DELETE : Opcode.PUT, value == null ? DELETE : PUT, key, value, version);
    }

    /** A conditional put, or a conditional delete if the value is null. */
    static Operation change(byte[] key, byte[] value, int condition, byte[] expected, Version version) {
        Operation change = new Operation(Opcode.CHANGE, value == null ? DELETE : PUT, key, value, version);
        change.condition = condition;
        change.expected = expected;
        return change;
    }

    /** A change of a key that is as it was seen. Null stands for absent. */
    static Operation replace(byte[] key, byte[] seen, byte[] value) {
        return change(key, value, seen == null ? IF_ABSENT : IF_VALUE, seen, Version.NONE);
    }

    static Operation add(byte[] key, long amount) {
        Operation add = new Operation(Opcode.CHANGE, ADD, key, null, Version.NONE);
        add.amount = amount;
        return add;
    }

    void validate(NodeLimits limits) {
        limits.checkKey(key);
        NodeLimits.checkSize("value", value, limits.valueBytes());
        NodeLimits.checkSize("value", expected, limits.valueBytes());
        NodeLimits.checkSize("version", version.bytes, limits.contextBytes());
    }

    /** Estimates the memory that it needs while it is in progress. Its frame has a second copy of the fields. */
    long memoryBytes() {
        long fields = (long) key.length + version.bytes.length + (value == null ? 0 : value.length)
                + (expected == null ? 0 : expected.length);
        return Limits.OPERATION_BYTES + 2 * fields;
    }

    /** Whether an attempt has failed that may have written. */
    boolean isDoubtful() {
        return result != null && result.error().isOutcomeUnknown();
    }

    /**
     * Prepares it for the current site.
     *
     * <p>A register that does not remember a change takes {@code since} as the proof that the change is new. So a
     * change that may have taken effect keeps that value, which is valid at all sites.
     */
    void moveTo(Stay current, long currentSince) {
        if (stay != current && !isDoubtful()) {
            since = currentSince;
        }
        stay = current;
    }

    String label() {
        return kind.name().toLowerCase(Locale.ROOT);
    }

    boolean takesTtl() {
        return action == PUT || action == ADD;
    }

    void appendItem(Encoder out) {
        switch (opcode) {
            case GET -> out.sized(routedKey);
            case PUT -> out.u32(routedKey.length).u32(version.bytes.length).u32(value.length)
                    .bytes(routedKey).bytes(version.bytes).bytes(value);
            case DELETE -> out.u32(routedKey.length).u32(version.bytes.length).bytes(routedKey).bytes(version.bytes);
            default -> {
                out.sized(routedKey).u64(changer.client).u64(changer.number).u64(since);
                out.sized(version.bytes).u8(condition);
                if (condition == IF_VALUE) {
                    out.sized(expected);
                }
                out.u8(action);
                if (action == PUT) {
                    out.sized(value);
                } else if (action == ADD) {
                    out.u64(amount);
                }
            }
        }
    }
}
