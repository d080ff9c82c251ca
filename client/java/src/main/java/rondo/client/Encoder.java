package rondo.client;

import java.nio.ByteBuffer;
import java.util.Arrays;

/** A growing array of bytes to which little-endian fields are appended. */
final class Encoder {
    byte[] array = new byte[64];
    int size;

    Encoder u8(int value) {
        return number(value, 1);
    }

    Encoder u16(int value) {
        return number(value, 2);
    }

    Encoder u32(long value) {
        return number(value, 4);
    }

    Encoder u64(long value) {
        return number(value, 8);
    }

    Encoder bytes(byte[] bytes) {
        reserve(bytes.length);
        System.arraycopy(bytes, 0, array, size, bytes.length);
        size += bytes.length;
        return this;
    }

    /** Appends a u32 length and the bytes. */
    Encoder sized(byte[] bytes) {
        return u32(bytes.length).bytes(bytes);
    }

    void set(int at, long value, int bytes) {
        for (int i = 0; i < bytes; i++) {
            array[at + i] = (byte) (value >>> 8 * i);
        }
    }

    /** Returns free space at the end. The caller adds what it has filled to {@link #size}. */
    ByteBuffer space(int bytes) {
        reserve(bytes);
        return ByteBuffer.wrap(array, size, bytes);
    }

    /** Removes the first bytes, and frees the memory that a large frame has needed. */
    void discard(int bytes) {
        if (bytes > 0) {
            size -= bytes;
            System.arraycopy(array, bytes, array, 0, size);
        }
        if (size == 0 && array.length > 2 * Limits.BUFFER_BYTES) {
            array = new byte[64];
        }
    }

    byte[] toArray() {
        return Arrays.copyOf(array, size);
    }

    private Encoder number(long value, int bytes) {
        reserve(bytes);
        set(size, value, bytes);
        size += bytes;
        return this;
    }

    private void reserve(int bytes) {
        if (array.length - size < bytes) {
            array = Arrays.copyOf(array, Math.max(2 * array.length, size + bytes));
        }
    }
}
