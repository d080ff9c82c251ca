package rondo.client;

import java.util.zip.CRC32C;

/** The frames of section 2 of docs/spec/wire.md. */
final class Frames {
    static final int HEADER_BYTES = 20;
    /** The magic and the frame version. */
    private static final int START = 0x01_44_52;

    record Frame(int opcode, int id, Decoder body, int end) {}

    private Frames() {}

    /** Appends a frame. The deadline is stored only in requests with options. */
    static void append(Encoder out, Opcode opcode, int id, int deadline, byte[] body) {
        int at = out.size;
        out.u32(START | opcode.code << 24).u32(body.length).u32(id).u64(0).bytes(body);
        if (opcode.hasOptions()) {
            out.set(at + HEADER_BYTES + 4, deadline, 4);
        }
        out.set(at + 16, checksum(out.array, at, body.length), 4);
    }

    /** Returns the frame that begins at an offset, or null if it is incomplete. */
    static Frame next(Encoder in, int at, NodeLimits limits) throws Decoder.Malformed {
        if (in.size - at < HEADER_BYTES) {
            return null;
        }
        Decoder header = new Decoder(in.array, at, at + HEADER_BYTES);
        Decoder.require(header.number(3) == START, "the reply is not a frame; is this rondo's client port?");
        int opcode = header.u8();
        long length = header.u32();
        int id = (int) header.u32();
        Decoder.require(header.u32() == 0, "a frame has unknown flags");
        Decoder.require(length <= limits.frameBodyBytes(), "a frame exceeds the node's own limit");
        int end = at + HEADER_BYTES + (int) length;
        if (in.size < end) {
            return null;
        }
        Decoder.require(header.u32() == checksum(in.array, at, (int) length), "a frame has a wrong checksum");
        return new Frame(opcode, id, new Decoder(in.array, at + HEADER_BYTES, end), end);
    }

    private static long checksum(byte[] array, int at, int bodyBytes) {
        CRC32C crc = new CRC32C();
        crc.update(array, at, 16);
        crc.update(array, at + HEADER_BYTES, bodyBytes);
        return crc.getValue();
    }
}
