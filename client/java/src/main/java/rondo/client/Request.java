package rondo.client;

/**
 * A frame to send, and how to decode its successful reply.
 *
 * @param reads the number of keys of a request that may be hedged, and 0 for any other
 * @param isUrgent true for the renewal or release of a lock
 */
record Request<T>(Opcode opcode, byte[] body, long deadline, int reads, Parser<T> parser, boolean isUrgent) {
    Request(Opcode opcode, byte[] body, long deadline, int reads, Parser<T> parser) {
        this(opcode, body, deadline, reads, parser, false);
    }

    /** True if it is sent only when the {@link QuotaGate} allows. */
    boolean isPaced() {
        return opcode.hasOptions() && !isUrgent;
    }

    /** Throws the {@link RondoException} of a refusal or an unknown outcome. */
    interface Parser<T> {
        T parse(Decoder body, String address) throws Decoder.Malformed;
    }

    /** Either a value or an error. The connection is null if the request was not sent. */
    record Reply<T>(Connection connection, T value, RondoException error) {
        Peer peer() {
            return connection == null ? null : connection.peer;
        }
    }
}
