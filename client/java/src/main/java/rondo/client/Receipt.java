package rondo.client;

/**
 * How a request was executed.
 *
 * @param epoch the epoch of the topology
 * @param coordinator the number of the coordinating node
 * @param replicas N
 * @param required R or W
 * @param answered the replicas that had answered by the time of the reply
 * @param isStrict whether only the key's own replicas counted
 */
public record Receipt(long epoch, long coordinator, int replicas, int required, int answered, boolean isStrict) {
    /** The receipt of an operation that no node has executed, such as that of a test double. */
    public static final Receipt NONE = new Receipt(0, 0, 0, 0, 0, false);

    static Receipt decode(Decoder in) throws Decoder.Malformed {
        return new Receipt(in.u64(), in.u32(), in.u8(), in.u8(), in.u8(), (in.u8() & 1) != 0);
    }
}
