package rondo.client;

import java.nio.charset.StandardCharsets;
import java.util.Arrays;

/** Reads the little-endian fields of a body. Each violation throws {@link Malformed}. */
final class Decoder {
    private final byte[] array;
    private final int end;
    private int at;

    /** The bytes of a node break the protocol. */
    static final class Malformed extends Exception {
        private static final long serialVersionUID = 1;

        Malformed(String message) {
            super(message, null, false, false);
        }
    }

    Decoder(byte[] array, int at, int end) {
        this.array = array;
        this.at = at;
        this.end = end;
    }

    static long number(byte[] array, int at, int bytes) {
        long value = 0;
        for (int i = 0; i < bytes; i++) {
            value |= (array[at + i] & 0xFFL) << 8 * i;
        }
        return value;
    }

    static void require(boolean condition, String violation) throws Malformed {
        if (!condition) {
            throw new Malformed(violation);
        }
    }

    int u8() throws Malformed {
        return (int) number(1);
    }

    int u16() throws Malformed {
        return (int) number(2);
    }

    long u32() throws Malformed {
        return number(4);
    }

    long u64() throws Malformed {
        return number(8);
    }

    long number(int bytes) throws Malformed {
        skip(bytes);
        return number(array, at - bytes, bytes);
    }

    byte[] bytes(long length) throws Malformed {
        skip(length);
        return Arrays.copyOfRange(array, at - (int) length, at);
    }

    byte[] sized() throws Malformed {
        return bytes(u32());
    }

    String text(int length) throws Malformed {
        return new String(bytes(length), StandardCharsets.UTF_8);
    }

    String text() throws Malformed {
        return text(u8());
    }

    /** Reads the length of a list whose elements have at least {@code elementBytes} each. */
    int count(int elementBytes) throws Malformed {
        long count = u32();
        require(count <= (end - at) / elementBytes, "a list is longer than its frame");
        return (int) count;
    }

    void skip(long bytes) throws Malformed {
        require(bytes <= end - at, "a body is shorter than its fields");
        at += (int) bytes;
    }

    void finish() throws Malformed {
        require(at == end, "a body is longer than its fields");
    }
}
