package rondo.client;

import static rondo.client.EventLoop.now;

import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.StandardSocketOptions;
import java.net.UnknownHostException;
import java.nio.ByteBuffer;
import java.nio.channels.SelectionKey;
import java.nio.channels.SocketChannel;
import java.security.cert.CertificateException;
import java.util.HashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.function.Consumer;
import rondo.client.Request.Reply;

/**
 * Pipelines requests to one shard.
 *
 * <pre>
 * resolving ──► connecting ──► greeting ──HELLO_REPLY──► open ──► closed
 * </pre>
 *
 * A request stays unanswered until its reply arrives or the connection fails, also if its caller has left.
 */
final class Connection {
    private static final int VERSION_MAX = 5;
    private static final byte[] CLIENT_NAME = Codec.utf8("rondo-java/0.3.0");
    // Codes of ERROR frames.
    private static final int DAMAGED = 2;
    private static final int TOO_MANY_CONNECTIONS = 8;
    private static final int STOPPING = 9;

    final Peer peer;
    long clusterId;
    NodeLimits limits = NodeLimits.BEFORE_HELLO;
    /** Why the connection is closed, or null. */
    RondoException error;

    private final Cluster cluster;
    private final int shard;
    private final Encoder in = new Encoder();
    private final Encoder out = new Encoder();
    private final Map<Integer, Unanswered<?>> unanswered = new HashMap<>();
    /** They run once, when the connection can take a request or has failed. */
    private final Set<Runnable> waiting = new LinkedHashSet<>();
    private SocketChannel socket;
    private SelectionKey key;
    private Transport transport;
    /** The protocol version; 0 until the connection is open. */
    private int version;
    private int lastId;
    private boolean isFlushDue;
    private long connectBy = now() + Limits.CONNECT_TIMEOUT;
    private long heardAt;
    /** {@link Long#MAX_VALUE} unless the node has stopped answering. */
    private long closeAt = Long.MAX_VALUE;
    private long pingedAt;
    /** A lower bound of the node's clock in milliseconds, and when it held. */
    private long clock;
    private long clockAt;

    /** It keeps neither the request's body nor, once that has left, its caller. */
    static final class Unanswered<T> {
        final Opcode opcode;
        final long deadline;
        Request.Parser<T> parser;
        Consumer<Reply<T>> caller;

        Unanswered(Request<T> request, Consumer<Reply<T>> caller) {
            this.opcode = request.opcode();
            this.deadline = request.deadline();
            this.parser = request.parser();
            this.caller = caller;
        }

        void abandon() {
            parser = null;
            caller = null;
        }

        void complete(Connection connection, T value, RondoException error) {
            if (caller != null) {
                caller.accept(new Reply<>(connection, value, error));
            }
        }
    }

    Connection(Cluster cluster, Peer peer, int shard) {
        this.cluster = cluster;
        this.peer = peer;
        this.shard = shard;
    }

    void open() {
        peer.health.onRequest(Opcode.HELLO, now());
        cluster.loop.schedule(now() + Limits.SILENCE_MAX / 4, this::tick);
        cluster.blocking.execute(() -> {
            InetSocketAddress resolved = new InetSocketAddress(peer.address.host(), peer.address.port());
            cluster.loop.submit(() -> connect(resolved));
        });
    }

    boolean isOpen() {
        return version != 0 && error == null;
    }

    boolean canSend() {
        return isOpen() && unanswered.size() < limits.unanswered() && out.size < Limits.UNWRITTEN_BYTES_MAX;
    }

    /** Returns why this node must not get a request, or null. */
    String objection(Request<?> request) {
        Opcode opcode = request.opcode();
        if (version < request.since()) {
            return "this node is too old for the request: upgrade it";
        }
        if ((opcode == Opcode.CHANGES || opcode == Opcode.WATCH_GET) && clusterId != cluster.id) {
            return "the node belongs to another cluster: connect again, and start feeds without a cursor";
        }
        return null;
    }

    int load() {
        return unanswered.size() + waiting.size();
    }

    void subscribe(Runnable task) {
        waiting.add(task);
    }

    void unsubscribe(Runnable task) {
        waiting.remove(task);
    }

    /** Queues a request on an open connection. All requests of one turn share a write. */
    <T> Unanswered<T> send(Request<T> request, Consumer<Reply<T>> caller) {
        Unanswered<T> sent = new Unanswered<>(request, caller);
        while (unanswered.putIfAbsent(++lastId, sent) != null) {
            // The ids have wrapped around.
        }
        int deadline = (int) clockAt(request.deadline());
        Frames.append(out, request.opcode(), lastId, deadline == 0 ? 1 : deadline, request.body());
        peer.health.onRequest(request.opcode(), now());
        if (!isFlushDue) {
            isFlushDue = true;
            cluster.loop.defer(this::flush);
        }
        return sent;
    }

    void ping() {
        pingedAt = now();
        send(new Request<Void>(Opcode.PING, new byte[0], pingedAt + Limits.CONNECT_TIMEOUT, 0, (pong, address) -> {
            // Keep the better bound. The old one loses a millisecond a second to drift.
            long now = now();
            clock = Math.max(pong.u64(), clockAt(now) - (now - clockAt) / Limits.SECOND);
            clockAt = now;
            return null;
        }), reply -> {});
    }

    void onReady() {
        long began = now();
        try {
            if (error != null || transport == null && !finishConnect()) {
                return;
            }
            transport.read(in);
            int at = 0;
            for (Frames.Frame frame; error == null && (frame = Frames.next(in, at, limits)) != null; at = frame.end()) {
                onFrame(frame);
            }
            in.discard(at);
            flush();
        } catch (IOException | Decoder.Malformed cause) {
            lose(cause);
        }
        // A cold JVM needs long for its side of a TLS handshake. That is not the node's fault.
        connectBy += now() - began;
    }

    /** Closes the connection, and gives the error to all its requests. */
    void fail(RondoException reason) {
        if (error != null) {
            return;
        }
        error = reason.withOutcomeUnknown(false);
        try {
            if (socket != null) {
                socket.close();
            }
        } catch (IOException ignored) {
            // The connection has failed already.
        }
        peer.onClosed(this, version != 0);
        RondoException ofWrites = reason.withOutcomeUnknown(reason.isOutcomeUnknown());
        List<Unanswered<?>> lost = List.copyOf(unanswered.values());
        unanswered.clear();
        lost.forEach(request -> peer.health.onLoss(request.opcode, now()));
        lost.forEach(request -> request.complete(this, null, request.opcode.isWrite() ? ofWrites : error));
        wakeWaiting();
    }

    private void connect(InetSocketAddress resolved) {
        try {
            if (error != null) {
                return;
            }
            if (resolved.isUnresolved()) {
                throw new UnknownHostException("the host name is unknown");
            }
            socket = SocketChannel.open().setOption(StandardSocketOptions.TCP_NODELAY, true);
            key = socket.configureBlocking(false).register(cluster.loop.selector, SelectionKey.OP_CONNECT, this);
            if (socket.connect(resolved)) {
                onReady();
            }
        } catch (IOException | UnsupportedOperationException | IllegalArgumentException cause) {
            lose(cause);
        }
    }

    private boolean finishConnect() throws IOException {
        if (!socket.finishConnect()) {
            return false;
        }
        byte[] login = cluster.settings.login();
        InetAddress remote = socket.socket().getInetAddress();
        if (cluster.settings.tls() != null) {
            transport = new Transport.Tls(socket, cluster.settings.tls(), peer.address);
        } else if (login.length == 0 || remote.isLoopbackAddress()
                || remote.equals(socket.socket().getLocalAddress())) {
            transport = new Transport(socket);
        } else {
            fail(failure(ErrorKind.REJECTED, "the password is not sent to another machine without TLS: use caFile()"));
            return false;
        }
        Encoder hello = new Encoder().u8(1).u8(VERSION_MAX).u16(shard).u8(Math.min(login.length, 1));
        hello.u8(CLIENT_NAME.length).u16(login.length).bytes(CLIENT_NAME).bytes(login);
        Frames.append(out, Opcode.HELLO, 0, 0, hello.toArray());
        return true;
    }

    private void flush() {
        isFlushDue = false;
        if (error != null) {
            return;
        }
        int at = 0;
        boolean isFull;
        try {
            ByteBuffer slice;
            do {
                slice = ByteBuffer.wrap(out.array, at, Math.min(out.size - at, Limits.BUFFER_BYTES));
                isFull = !transport.write(slice);
                at = slice.position();
            } while (!isFull && !slice.hasRemaining() && at < out.size);
        } catch (IOException cause) {
            if (version == 0) {
                lose(cause);
                return;
            }
            // Reading ends the connection, after the replies and the ERROR frame that may still be unread.
            cluster.loop.schedule(now() + Limits.ANSWER_GRACE, () -> lose(cause));
            at = out.size;
            isFull = false;
        }
        out.discard(at);
        key.interestOps(SelectionKey.OP_READ | (isFull ? SelectionKey.OP_WRITE : 0));
        wakeWaiting();
    }

    private void wakeWaiting() {
        while (!waiting.isEmpty() && (error != null || canSend())) {
            Runnable first = waiting.iterator().next();
            waiting.remove(first);
            first.run();
        }
    }

    private void onFrame(Frames.Frame frame) throws Decoder.Malformed {
        Decoder body = frame.body();
        RondoException rejection = null;
        if (frame.opcode() == Opcode.ERROR) {
            int code = body.u16();
            boolean closes = (body.u16() & 1) != 0;
            String message = body.text(body.u16());
            if (version == 0) {
                boolean isTransient = code == DAMAGED || code == TOO_MANY_CONNECTIONS || code == STOPPING;
                fail(failure(
                        isTransient ? ErrorKind.UNREACHABLE : ErrorKind.REJECTED, "connection refused: " + message));
            } else if (code == STOPPING) {
                fail(RondoException.refusal(ErrorKind.STOPPING, peer.name, 0));
            } else if (closes) {
                fail(failure(ErrorKind.REJECTED, "the node ended the connection: " + message).withOutcomeUnknown(true));
            }
            rejection = failure(ErrorKind.REJECTED, "refused: " + message);
        }
        if (error != null) {
            return;
        }
        heardAt = now();
        closeAt = Long.MAX_VALUE;
        if (version == 0) {
            Decoder.require(frame.opcode() == Opcode.HELLO.reply, "the first reply is not HELLO_REPLY");
            onHello(body);
            return;
        }
        Unanswered<?> request = unanswered.get(frame.id());
        Decoder.require(request != null, "a reply matches no request");
        onReply(request, frame, rejection);
    }

    private void onHello(Decoder body) throws Decoder.Malformed {
        int agreed = body.u8();
        body.skip(3);
        int shards = body.u16();
        body.skip(6);
        clusterId = body.u64();
        clock = body.u64();
        limits = NodeLimits.decode(body);
        body.text();
        Decoder.require(1 <= agreed && agreed <= VERSION_MAX, "the node has chosen an unknown version");
        // Another cluster may have taken over the address of a member. A seed is the program's own choice.
        if (!cluster.learn(clusterId, new Topology(body)) && !peer.isSeed) {
            fail(failure(ErrorKind.UNREACHABLE, "the node belongs to another cluster"));
            return;
        }
        version = agreed;
        clockAt = heardAt;
        pingedAt = heardAt;
        peer.onOpened(shards, limits);
    }

    /** A malformed reply leaves the request unanswered, so that it fails with the connection. */
    private <T> void onReply(Unanswered<T> request, Frames.Frame frame, RondoException rejection)
            throws Decoder.Malformed {
        T value = null;
        RondoException failure = rejection;
        if (rejection == null && frame.opcode() != request.opcode.reply) {
            Decoder.require(
                    frame.opcode() == Opcode.DATA_REPLY && request.opcode.isRefusable(), "a reply has a wrong opcode");
            failure = Answer.decode(frame.body(), request.opcode, peer.name).error();
            frame.body().finish();
        } else if (rejection == null && request.parser != null) {
            try {
                value = request.parser.parse(frame.body(), peer.name);
            } catch (RondoException refusal) {
                failure = refusal;
            }
            frame.body().finish();
        }
        unanswered.remove(frame.id());
        peer.health.onAnswer(request.opcode, heardAt);
        request.complete(this, value, failure);
    }

    private void tick() {
        long now = now();
        if (version == 0 && connectBy <= now) {
            lose(new IOException("no handshake within 2 s"));
        } else if (isOpen() && peer.isRetired && load() == 0) {
            lose(new IOException("the address has left the topology"));
        } else if (now - heardAt > Limits.SILENCE_MAX && hasStopped(now)) {
            lose(new IOException("the node has stopped answering"));
        } else if (isOpen() && now - pingedAt >= Limits.CLOCK_AGE_MAX) {
            ping();
        }
        if (error == null) {
            cluster.loop.schedule(now + Limits.SILENCE_MAX / 4, this::tick);
        }
    }

    /**
     * Whether a silent connection must end. That would leave the outcome of its puts and deletes unknown, so their
     * deadlines postpone it, but only once.
     */
    private boolean hasStopped(long now) {
        if (unanswered.values().stream().noneMatch(request -> now - request.deadline > Limits.SILENCE_MAX)) {
            return false;
        }
        long awaitedUntil = unanswered.values().stream()
                .filter(request -> request.caller != null && request.opcode.isWrite() && !request.opcode.isChange())
                .mapToLong(request -> request.deadline).max().orElse(now);
        closeAt = Math.min(closeAt, awaitedUntil);
        return closeAt <= now;
    }

    private void lose(Exception cause) {
        ErrorKind kind = cause instanceof Decoder.Malformed ? ErrorKind.PROTOCOL : ErrorKind.CONNECTION_LOST;
        String reason = "the connection ended before the reply";
        if (version == 0) {
            boolean isUntrusted = cause.getCause() instanceof CertificateException;
            kind = isUntrusted ? ErrorKind.REJECTED : ErrorKind.UNREACHABLE;
            reason = isUntrusted ? "cannot verify the node with the CA file" : "cannot connect";
        }
        fail(new RondoException(kind, peer.name + ": " + reason, cause).withOutcomeUnknown(true));
    }

    private RondoException failure(ErrorKind kind, String reason) {
        return new RondoException(kind, peer.name + ": " + reason);
    }

    private long clockAt(long time) {
        return clock + (time - clockAt) / Limits.MILLISECOND;
    }
}
