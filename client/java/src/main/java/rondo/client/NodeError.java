package rondo.client;

/**
 * A decoded ERROR frame.
 *
 * @param closes true if the node closes the connection
 */
record NodeError(int code, boolean closes, String message) {
    private static final int DAMAGED = 2;
    private static final int TOO_MANY_CONNECTIONS = 8;
    private static final int STOPPING = 9;
    private static final int TOO_OLD = 10;

    static NodeError decode(Decoder in) throws Decoder.Malformed {
        return new NodeError(in.u16(), (in.u16() & 1) != 0, in.text(in.u16()));
    }

    boolean isStopping() {
        return code == STOPPING;
    }

    boolean isOfStandby() {
        return code == TOO_OLD && message.startsWith("this cluster is a standby");
    }

    /** True if a new connection may succeed. */
    boolean isTransient() {
        return code == DAMAGED || code == TOO_MANY_CONNECTIONS || code == STOPPING;
    }
}
