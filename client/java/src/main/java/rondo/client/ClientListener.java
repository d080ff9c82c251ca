package rondo.client;

import java.time.Duration;

/**
 * Lets a program count what a client does. The methods must not block. They run one at a time, on the client's I/O
 * thread or on a thread that is in a blocking call. If one throws, the client logs that and continues. For events in
 * the caller's context, see {@link CallHook}.
 */
public interface ClientListener {
    /**
     * Reports a finished operation, also within a batch.
     *
     * @param operation get, put, delete or change
     * @param took the time of all attempts
     * @param error null after a success
     */
    default void onCall(String operation, Duration took, RondoException error) {}

    /**
     * Reports that an attempt is repeated.
     *
     * @param error that of the attempt
     */
    default void onRetry(RondoException error) {}

    /**
     * Reports that a slow get was also sent to another node.
     *
     * @param address that of the other node
     */
    default void onHedge(String address) {}

    /**
     * Reports that a connection was opened or closed.
     *
     * @param address that of the node
     * @param isOpen false if it was closed
     */
    default void onConnection(String address, boolean isOpen) {}
}
