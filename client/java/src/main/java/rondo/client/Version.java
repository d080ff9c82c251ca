package rondo.client;

import java.util.Arrays;

/** The opaque causal context of a key: it names the values that a reply has seen. Use it only for the same key. */
public final class Version {
    /** No version. A delete with it deletes all values, and a put with it is unconditional. */
    public static final Version NONE = new Version(new byte[0]);
    /**
     * The version of a key that was read as absent, and of which no delete is known. A delete with it deletes nothing,
     * and a put with it replaces no sibling. In a keyspace of registers, both fail if the key has been written since.
     */
    public static final Version ABSENT = new Version(new byte[0]);
    /** The stored form of {@link #ABSENT} in all clients. No context of a node has a single byte. */
    private static final byte[] STORED_ABSENT = {0};

    /** The context that is sent. */
    final byte[] bytes;

    Version(byte[] bytes) {
        this.bytes = bytes;
    }

    /**
     * {@return a version that was stored}
     *
     * @param bytes from {@link #toBytes}
     */
    public static Version fromBytes(byte[] bytes) {
        return Arrays.equals(bytes, STORED_ABSENT) ? ABSENT : new Version(bytes.clone());
    }

    /** {@return the bytes, for storing the version} */
    public byte[] toBytes() {
        return (this == ABSENT ? STORED_ABSENT : bytes).clone();
    }
}
