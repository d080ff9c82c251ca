package rondo.client;

import java.io.IOException;
import java.nio.channels.SocketChannel;

/**
 * Opens the client's connections: through a proxy or tunnel, at translated addresses, or with socket options.
 *
 * <p>The client adds TLS, and verifies the certificate for the host that it has passed. Without TLS, it sends a
 * password only if the channel's other end is on this machine. So use TLS if a local proxy forwards unencrypted.
 */
@FunctionalInterface
public interface Dialer {
    /**
     * Connects to a node. Each call has a thread of its own, and may block. After 20 s that thread is interrupted.
     *
     * @param host a configured or advertised name or IP address; the client does not resolve it
     * @param port the node's client port
     * @return a connected channel, which the client then owns
     * @throws IOException makes the node count as down, like any other exception
     */
    SocketChannel dial(String host, int port) throws IOException;
}
