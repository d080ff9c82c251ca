package rondo.client;

import static rondo.client.RondoException.check;

import java.time.Duration;
import java.util.concurrent.TimeUnit;

/**
 * The keyspace and the options of requests. Times are nanoseconds.
 *
 * @param ttl 0 for the keyspace's default, or {@link #FOREVER}
 * @param expiresAt replaces the TTL unless it is 0; milliseconds since 1970, or -1 for never
 */
record Options(String keyspace, Level read, Level write, int quorum, long timeout, long ttl, boolean isRepeatable,
        boolean keepsExpiry, long expiresAt) {
    static final long FOREVER = Long.MAX_VALUE;
    // The kinds of expiry in the options of a request.
    static final int EXPIRY_TTL = 1;
    static final int EXPIRY_TIME = 2;

    static Options of(String keyspace, long timeout) {
        int bytes = Codec.utf8(keyspace).length;
        check(1 <= bytes && bytes <= Limits.KEYSPACE_BYTES_MAX, "a keyspace name must have 1 to 64 bytes, not %d",
                bytes);
        return new Options(keyspace, Level.DEFAULT, Level.DEFAULT, 0, timeout, 0, false, false, 0);
    }

    /** Converts a duration, and saturates at about 292 years. */
    static long nanos(Duration duration) {
        return TimeUnit.NANOSECONDS.convert(duration);
    }

    static long timeoutOf(Duration timeout) {
        long nanos = nanos(timeout);
        check(0 < nanos && nanos <= Limits.TIMEOUT_MAX, "the timeout must be above 0 and at most 60 s, not %s",
                timeout);
        return nanos;
    }

    Options withTtl(long nanos) {
        return new Options(keyspace, read, write, quorum, timeout, nanos, isRepeatable, keepsExpiry, expiresAt);
    }

    Options repeatable() {
        return new Options(keyspace, read, write, quorum, timeout, ttl, true, keepsExpiry, expiresAt);
    }

    Options keepingExpiry() {
        return new Options(keyspace, read, write, quorum, timeout, ttl, isRepeatable, true, expiresAt);
    }

    /** Returns the options for a write in place of what was read. */
    Options replacing(Answer found) {
        if (!keepsExpiry || found.values().isEmpty()) {
            return this;
        }
        long time = found.detail() == 0 ? -1 : found.detail();
        return new Options(keyspace, read, write, quorum, timeout, ttl, isRepeatable, true, time);
    }

    /** Begins the body of a request. The connection fills in the deadline. */
    Encoder encode(Opcode opcode, boolean takesTtl) {
        Encoder out = new Encoder().u8((opcode.isWrite() ? write : read).code).u8(quorum);
        if (takesTtl && expiresAt != 0) {
            return out.u16(EXPIRY_TIME).u32(0).u64(expiresAt);
        }
        if (takesTtl && ttl != 0) {
            return out.u16(EXPIRY_TTL).u32(0).u64(ttl == FOREVER ? -1 : (ttl - 1) / Limits.MILLISECOND + 1);
        }
        return out.u16(0).u32(0);
    }

    byte[] routedKey(byte[] key) {
        byte[] name = Codec.utf8(keyspace);
        return new Encoder().u16(name.length).bytes(name).bytes(key).toArray();
    }
}
