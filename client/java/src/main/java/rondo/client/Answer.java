package rondo.client;

import java.time.Instant;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Optional;

/**
 * One decoded DATA_REPLY, or the failure that took its place.
 *
 * @param detail the expiry time of FOUND in milliseconds, or the number of siblings after a write
 */
record Answer(int status, long detail, Receipt receipt, Version version, List<byte[]> values, RondoException error) {
    static final int FOUND = 1;
    static final int NOT_FOUND = 2;
    static final int STORED = 3;
    static final int REFUSED = 4;
    static final int UNKNOWN = 5;
    static final int CHANGED = 6;
    static final int CONFLICT = 7;
    /** The answer to a delete whose version covers no value. */
    static final Answer NOTHING_DELETED = new Answer(STORED, 0, Receipt.NONE, Version.ABSENT, List.of(), null);
    static final Answer OVER_QUOTA = failed(RondoException.overQuota());

    static Answer failed(RondoException error) {
        return new Answer(REFUSED, 0, null, Version.NONE, List.of(), error);
    }

    /** Decodes the answer to an operation of the kind {@code opcode}. */
    static Answer decode(Decoder in, Opcode opcode, String address) throws Decoder.Malformed {
        int status = in.u16();
        long detail = in.number(6);
        Receipt receipt = Receipt.decode(in);
        long contextBytes = in.u32();
        int count = in.count(4);
        boolean isAbsent = contextBytes == 0 && count == 0 && (status == NOT_FOUND || status == CONFLICT);
        Version version = isAbsent ? Version.ABSENT : new Version(in.bytes(contextBytes));
        List<byte[]> values = new ArrayList<>(count);
        while (values.size() < count) {
            values.add(in.sized());
        }
        int code = (int) detail & 0xFFFF;
        Decoder.require(switch (status) {
            case FOUND -> opcode == Opcode.GET && count > 0;
            case NOT_FOUND -> opcode == Opcode.GET && count == 0;
            case STORED -> opcode == Opcode.PUT || opcode == Opcode.DELETE;
            case CHANGED, CONFLICT -> opcode == Opcode.CHANGE && count <= 1;
            case REFUSED -> 1 <= code && code <= ErrorKind.BAD_TTL.ordinal() + 1
                    && receipt.equals(Receipt.NONE) && contextBytes == 0 && count == 0;
            default -> status == UNKNOWN;
        }, "an answer does not fit its request");
        if (status == REFUSED) {
            long retryAfter = (detail >>> 16) * Limits.MILLISECOND;
            return failed(RondoException.refusal(ErrorKind.values()[code - 1], address, retryAfter));
        }
        if (status == UNKNOWN) {
            String reason = "%s: %d of %d replicas answered in time";
            reason = reason.formatted(address, receipt.answered(), receipt.required());
            return failed(new RondoException(ErrorKind.UNKNOWN, reason).withOutcomeUnknown(opcode.isWrite()));
        }
        return new Answer(status, detail, receipt, version, values, null);
    }

    Answer with(int otherStatus, long otherDetail) {
        return new Answer(otherStatus, otherDetail, receipt, version, values, null);
    }

    Answer orThrow() {
        if (error != null) {
            throw error.withOutcomeUnknown(error.isOutcomeUnknown());
        }
        return this;
    }

    /** Returns the first value, or null. */
    byte[] value() {
        return values.isEmpty() ? null : values.get(0);
    }

    long valueBytes() {
        long bytes = 0;
        for (int i = 0; i < values.size(); i++) {
            bytes += values.get(i).length;
        }
        return bytes;
    }

    <V> Entry<V> entry(Codec<V> codec) {
        Optional<Instant> expiresAt = detail == 0 ? Optional.empty() : Optional.of(Instant.ofEpochMilli(detail));
        List<V> decoded = orThrow().values.size() == 1
                ? Collections.singletonList(codec.decode().apply(values.get(0)))
                : values.stream().map(codec.decode()).toList();
        return new Entry<>(decoded, version, expiresAt, receipt);
    }

    /** Converts the answer to a put or delete, which in a keyspace of registers was sent as a change. */
    Written written() {
        if (orThrow().status == CONFLICT) {
            throw RondoException.refusal(ErrorKind.BAD_CONTEXT);
        }
        return new Written(version, (int) detail & 0xFFFF, receipt);
    }

    <V> Change<V> change(Codec<V> codec) {
        boolean isApplied = orThrow().status == CHANGED;
        return new Change<>(
                isApplied, Optional.ofNullable(isApplied ? null : value()).map(codec.decode()), version, receipt);
    }
}
