package rondo.client;

import static rondo.client.RondoException.check;

import java.time.Duration;
import java.util.concurrent.TimeUnit;

/**
 * The keyspace and the options of requests. Times are nanoseconds.
 *
 * @param ttl 0 for the keyspace's default, or {@link #FOREVER}
 */
record Options(String keyspace, Level read, Level write, int quorum, long timeout, long ttl, boolean isRepeatable) {
    static final long FOREVER = Long.MAX_VALUE;

    static Options of(String keyspace, long timeout) {
        int bytes = Codec.utf8(keyspace).length;
        check(1 <= bytes && bytes <= Limits.KEYSPACE_BYTES_MAX, "a keyspace name must have 1 to 64 bytes, not %d",
                bytes);
        return new Options(keyspace, Level.DEFAULT, Level.DEFAULT, 0, timeout, 0, false);
    }

    /** Converts a duration, and saturates at about 292 years. */
    static long nanos(Duration duration) {
        return TimeUnit.NANOSECONDS.convert(duration);
    }

    Options withTtl(long nanos) {
        return new Options(keyspace, read, write, quorum, timeout, nanos, isRepeatable);
    }

    Options repeatable() {
        return new Options(keyspace, read, write, quorum, timeout, ttl, true);
    }

    /** Begins the body of a request. The connection fills in the deadline. */
    Encoder encode(Opcode opcode, boolean takesTtl) {
        boolean hasTtl = takesTtl && ttl != 0;
        Encoder out = new Encoder().u8((opcode.isWrite() ? write : read).code).u8(quorum).u16(hasTtl ? 1 : 0).u32(0);
        return hasTtl ? out.u64(ttl == FOREVER ? -1 : (ttl - 1) / Limits.MILLISECOND + 1) : out;
    }

    byte[] routedKey(byte[] key) {
        byte[] name = Codec.utf8(keyspace);
        return new Encoder().u16(name.length).bytes(name).bytes(key).toArray();
    }
}
