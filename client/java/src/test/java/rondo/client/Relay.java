package rondo.client;

import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.channels.SocketChannel;
import java.util.concurrent.CompletableFuture;

/** Forwards a client's connections to the real node, and can make that node appear to hang. */
final class Relay implements AutoCloseable {
    private final ServerSocket listener = new ServerSocket(0, 0, InetAddress.getLoopbackAddress());
    private final Address node;
    private volatile CompletableFuture<Void> resumed = CompletableFuture.completedFuture(null);

    Relay(String address) throws IOException {
        node = Address.parse(address);
        Workers.daemon("relay", this::accept).start();
    }

    RondoClient.Builder builder() {
        var own = new InetSocketAddress(listener.getInetAddress(), listener.getLocalPort());
        return RondoClient.builder(node.toString()).dialer((host, port) -> SocketChannel.open(own));
    }

    /** Holds back the replies. Requests still take effect. */
    void hang() {
        resumed = new CompletableFuture<>();
    }

    void resume() {
        resumed.complete(null);
    }

    @Override
    public void close() throws IOException {
        resume();
        listener.close();
    }

    private void accept() {
        try {
            while (true) {
                Socket client = listener.accept();
                Socket server = new Socket(node.host(), node.port());
                Workers.daemon("relay", () -> forward(client, server, false)).start();
                Workers.daemon("relay", () -> forward(server, client, true)).start();
            }
        } catch (IOException closed) {
            // The test has ended.
        }
    }

    private void forward(Socket from, Socket to, boolean areReplies) {
        try (from; to) {
            to.setTcpNoDelay(true);
            byte[] buffer = new byte[1 << 16];
            for (int count; (count = from.getInputStream().read(buffer)) > 0; ) {
                if (areReplies) {
                    resumed.join();
                }
                to.getOutputStream().write(buffer, 0, count);
            }
        } catch (IOException closed) {
            // One side has closed the connection.
        }
    }
}
