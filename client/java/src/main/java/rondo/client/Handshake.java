package rondo.client;

import static rondo.client.EventLoop.now;

import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.StandardSocketOptions;
import java.nio.ByteBuffer;
import java.nio.channels.SelectionKey;
import java.nio.channels.SocketChannel;
import java.security.cert.CertificateException;

/** Takes one socket through TCP, TLS and HELLO, and reports the result to its {@link Dial}. */
final class Handshake implements EventLoop.Handler {
    /** Follows the login of a HELLO. A cluster that is not the primary then refuses reads too. */
    private static final int ONLY_AS_PRIMARY = 1;
    private static final String TOO_OLD =
            "the cluster has a node that is too old for this client: upgrade the cluster to 0.6.0 first";

    /** Null if the program's dialer has opened the socket. */
    final InetAddress address;
    /** What has arrived. After the handshake, it has the bytes that follow HELLO_REPLY. */
    final Encoder in = new Encoder();
    SelectionKey key;
    Transport transport;

    private final EventLoop loop;
    private final boolean hasSeveralSites;
    private final Dial dial;
    private final Connection connection;
    private final Access.Details details;
    private SocketChannel socket;
    private ByteBuffer out;
    private long endBy = now() + Limits.CONNECT_TIMEOUT;
    private EventLoop.Timer timer;
    private boolean isClosed;

    /** A decoded HELLO_REPLY. */
    record Hello(int shards, long clusterId, long clock, NodeLimits limits, Topology topology,
            SiteFields site) {}

    Handshake(Cluster cluster, Dial dial, Connection connection, Access.Details details, InetAddress address) {
        this.loop = cluster.loop;
        this.hasSeveralSites = cluster.sites != null;
        this.dial = dial;
        this.connection = connection;
        this.details = details;
        this.address = address;
        timer = loop.schedule(endBy, this::checkTime);
    }

    static RondoException unreachable(Peer peer, Throwable cause) {
        return new RondoException(ErrorKind.UNREACHABLE, peer.name + ": cannot connect", cause);
    }

    void connect(InetSocketAddress to) {
        try {
            socket = SocketBudget.openSocket();
            socket.configureBlocking(false);
            socket.connect(to);
        } catch (IOException | RuntimeException cause) {
            lose(cause);
            return;
        }
        start(socket);
    }

    /** Takes a socket that is connected or connecting. */
    void start(SocketChannel opened) {
        socket = opened;
        try {
            if (socket.supportedOptions().contains(StandardSocketOptions.TCP_NODELAY)) {
                socket.setOption(StandardSocketOptions.TCP_NODELAY, true);
            }
            key = socket.configureBlocking(false).register(loop.selector, SelectionKey.OP_CONNECT, this);
        } catch (IOException | RuntimeException cause) {
            lose(cause);
            return;
        }
        onReady();
    }

    @Override
    public void onReady() {
        long began = now();
        Hello hello;
        try {
            hello = isClosed ? null : advance();
        } catch (RondoException refusal) {
            fail(refusal);
            return;
        } catch (IOException | Decoder.Malformed | RuntimeException cause) {
            // The program's socket and trust manager may throw anything.
            lose(cause);
            return;
        }
        // A cold JVM needs long for its side of a TLS handshake. That is not the node's fault.
        endBy += now() - began;
        if (hello != null) {
            loop.cancel(timer);
            dial.onHello(this, hello);
        }
    }

    void fail(RondoException error) {
        close();
        dial.onFailure(this, error);
    }

    void close() {
        isClosed = true;
        loop.cancel(timer);
        if (socket != null) {
            Transport.close(socket);
        }
    }

    /** Returns null until the reply is complete. */
    private Hello advance() throws IOException, Decoder.Malformed {
        if (transport == null) {
            if (!socket.finishConnect()) {
                return null;
            }
            greet();
        }
        transport.read(in);
        Frames.Frame frame = Frames.next(in, 0, NodeLimits.BEFORE_HELLO);
        if (frame == null) {
            key.interestOps(SelectionKey.OP_READ | (transport.write(out) ? 0 : SelectionKey.OP_WRITE));
            return null;
        }
        Hello hello = decode(frame);
        in.discard(frame.end());
        return hello;
    }

    private void greet() throws IOException {
        byte[] login = details.login();
        if (details.tls() != null) {
            transport = new Transport.Tls(socket, details.tls(), connection.peer.address);
        } else if (login.length == 0 || isOnThisMachine()) {
            transport = new Transport(socket);
        } else {
            throw failure(ErrorKind.REJECTED, "the password is not sent to another machine without TLS: use caFile()");
        }
        // With the lowest version any node replies, so that the error can name the step if the node is too old.
        Encoder hello = new Encoder().u8(1).u8(Connection.VERSION_MAX).u16(connection.shard);
        hello.u8(Math.min(login.length, 1)).u8(Connection.CLIENT_NAME.length).u16(login.length);
        hello.bytes(Connection.CLIENT_NAME).bytes(login);
        if (hasSeveralSites) {
            hello.u8(ONLY_AS_PRIMARY);
        }
        Encoder frame = new Encoder();
        Frames.append(frame, Opcode.HELLO, 0, 0, hello.toArray());
        out = ByteBuffer.wrap(frame.toArray());
    }

    private boolean isOnThisMachine() throws IOException {
        if (socket.getRemoteAddress() instanceof InetSocketAddress remote) {
            return remote.getAddress().isLoopbackAddress()
                    || remote.getAddress().equals(((InetSocketAddress) socket.getLocalAddress()).getAddress());
        }
        // A Unix socket.
        return true;
    }

    private Hello decode(Frames.Frame frame) throws Decoder.Malformed {
        Decoder body = frame.body();
        if (frame.opcode() == Opcode.ERROR) {
            NodeError error = NodeError.decode(body);
            ErrorKind kind = error.isTransient() ? ErrorKind.UNREACHABLE : ErrorKind.REJECTED;
            throw failure(kind, "connection refused: " + error.message());
        }
        Decoder.require(frame.opcode() == Opcode.HELLO.reply, "the first reply is not HELLO_REPLY");
        int version = body.u8();
        body.skip(3);
        int shards = body.u16();
        body.skip(6);
        long clusterId = body.u64();
        long clock = body.u64();
        NodeLimits limits = NodeLimits.decode(body);
        body.text();
        Decoder.require(1 <= version && version <= Connection.VERSION_MAX, "the node has chosen an unknown version");
        Topology topology = new Topology(body);
        return new Hello(shards, clusterId, clock, limits, topology, decodeSiteFields(body));
    }

    /** Refuses a cluster with a node before 0.6.0, whose reply ends early. */
    private SiteFields decodeSiteFields(Decoder body) throws Decoder.Malformed {
        SiteFields site;
        try {
            site = SiteFields.decode(body);
        } catch (Decoder.Malformed ended) {
            throw failure(ErrorKind.REJECTED, TOO_OLD);
        }
        // A node of 0.6.0 reports a member of 0.4.0 or earlier by an offset of 0.
        if ((site.sinceOffset() & Stay.VALID_AT_ALL_SITES) == 0) {
            throw failure(ErrorKind.REJECTED, TOO_OLD);
        }
        Decoder.require(site.related().size() <= Limits.RELATED_CLUSTERS_MAX, "a node names too many related clusters");
        return site;
    }

    private void checkTime() {
        if (now() < endBy) {
            timer = loop.schedule(endBy, this::checkTime);
        } else {
            lose(new IOException("no handshake within 2 s"));
        }
    }

    private void lose(Exception cause) {
        if (cause.getCause() instanceof CertificateException) {
            String reason = connection.peer.name + ": cannot verify the node's certificate with the CA file";
            fail(new RondoException(ErrorKind.REJECTED, reason, cause));
        } else {
            fail(unreachable(connection.peer, cause));
        }
    }

    private RondoException failure(ErrorKind kind, String reason) {
        return new RondoException(kind, connection.peer.name + ": " + reason);
    }
}
