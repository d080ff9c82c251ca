package rondo.client;

/** The opaque causal context of a key: it names the values that a reply has seen. Use it only for the same key. */
public final class Version {
    /** The version that covers no value. */
    public static final Version NONE = new Version(new byte[0]);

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
        return new Version(bytes.clone());
    }

    /** {@return the bytes, for storing the version} */
    public byte[] toBytes() {
        return bytes.clone();
    }
}
