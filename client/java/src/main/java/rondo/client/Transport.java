package rondo.client;

import java.io.EOFException;
import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.channels.Channel;
import java.nio.channels.SocketChannel;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLEngine;
import javax.net.ssl.SSLEngineResult;
import javax.net.ssl.SSLEngineResult.HandshakeStatus;
import javax.net.ssl.SSLParameters;

/** Moves bytes through a non-blocking socket, with or without TLS. */
class Transport {
    final SocketChannel socket;

    Transport(SocketChannel socket) {
        this.socket = socket;
    }

    static void close(Channel channel) {
        try {
            channel.close();
        } catch (IOException ignored) {
            // The client does not need the channel anymore.
        }
    }

    /** Appends what has arrived. */
    void read(Encoder in) throws IOException {
        in.size += readSocket(in.space(Limits.BUFFER_BYTES));
    }

    /** Takes bytes from {@code out}. Returns false if the socket is full. */
    boolean write(ByteBuffer out) throws IOException {
        socket.write(out);
        return !out.hasRemaining();
    }

    final int readSocket(ByteBuffer into) throws IOException {
        int count = socket.read(into);
        if (count < 0) {
            throw new EOFException("closed by the node");
        }
        return count;
    }

    static final class Tls extends Transport {
        private final SSLEngine engine;
        private final ByteBuffer received = ByteBuffer.allocate(Limits.BUFFER_BYTES);
        private final ByteBuffer sealed = ByteBuffer.allocate(Limits.BUFFER_BYTES).flip();

        Tls(SocketChannel socket, SSLContext context, Address address) throws IOException {
            super(socket);
            engine = context.createSSLEngine(address.host(), address.port());
            engine.setUseClientMode(true);
            SSLParameters parameters = engine.getSSLParameters();
            parameters.setProtocols(new String[] {"TLSv1.3"});
            parameters.setEndpointIdentificationAlgorithm("HTTPS");
            engine.setSSLParameters(parameters);
            engine.beginHandshake();
        }

        @Override
        void read(Encoder in) throws IOException {
            readSocket(received);
            received.flip();
            while (received.hasRemaining()) {
                if (status() == HandshakeStatus.NEED_WRAP) {
                    write(ByteBuffer.allocate(0));
                }
                SSLEngineResult result =
                        engine.unwrap(received, in.space(engine.getSession().getApplicationBufferSize()));
                in.size += result.bytesProduced();
                if (result.bytesConsumed() == 0) {
                    break;
                }
            }
            received.compact();
        }

        @Override
        boolean write(ByteBuffer out) throws IOException {
            while (!sealed.hasRemaining() || super.write(sealed)) {
                sealed.clear();
                for (boolean isSealing = true; isSealing && wantsWrap(out); ) {
                    isSealing = engine.wrap(out, sealed).bytesProduced() > 0;
                }
                if (!sealed.flip().hasRemaining()) {
                    return true;
                }
            }
            return false;
        }

        private boolean wantsWrap(ByteBuffer out) {
            HandshakeStatus status = status();
            return status == HandshakeStatus.NEED_WRAP
                    || status == HandshakeStatus.NOT_HANDSHAKING && out.hasRemaining();
        }

        private HandshakeStatus status() {
            for (Runnable task; (task = engine.getDelegatedTask()) != null; ) {
                task.run();
            }
            return engine.getHandshakeStatus();
        }
    }
}
