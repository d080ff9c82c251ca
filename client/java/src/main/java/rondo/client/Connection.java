package rondo.client;

import static rondo.client.EventLoop.now;

import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.channels.SelectionKey;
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
 * dialing ──HELLO_REPLY──► open ──► closed
 * </pre>
 *
 * A request stays unanswered until its reply arrives or the connection fails, also if its caller has left.
 */
final class Connection implements EventLoop.Handler {
    static final int VERSION_MAX = 5;
    static final byte[] CLIENT_NAME = Codec.utf8("rondo-java/0.6.0");

    final Peer peer;
    final int shard;
    NodeLimits limits = NodeLimits.BEFORE_HELLO;
    /** Why the connection is closed, or null. */
    RondoException error;
    /** Null unless this is the connection of a probe that has succeeded. */
    SiteChoice.Report report;
    /** True if the connection was closed because no long poll has used it. */
    boolean wasIdle;

    private final Cluster cluster;
    private final SocketBudget.Purpose purpose;
    private final Encoder in = new Encoder();
    private final Encoder out = new Encoder();
    private final Map<Integer, Unanswered<?>> unanswered = new HashMap<>();
    /** They run once, when the connection can take a request, has failed, or its stay has ended. */
    private final Set<Runnable> waiting = new LinkedHashSet<>();
    /** Null once the connection is open. */
    private Dial dial;
    private SelectionKey key;
    private Transport transport;
    private boolean wasOpened;
    private int lastId;
    private boolean isFlushDue;
    /** True while the socket is full. Further requests then wait outside the buffer, where they can be withdrawn. */
    private boolean isBlocked;
    private long heardAt;
    /** When the last reply other than a pong has arrived. */
    private long usedAt;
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

    Connection(Cluster cluster, Peer peer, int shard, SocketBudget.Purpose purpose) {
        this.cluster = cluster;
        this.purpose = purpose;
        this.peer = peer;
        this.shard = shard;
    }

    void open() {
        peer.health.onRequest(Opcode.HELLO, now());
        dial = new Dial(cluster, this);
        dial.start();
    }

    /** Takes over the socket of a successful handshake. */
    void onOpened(Handshake handshake, Handshake.Hello hello) {
        dial = null;
        key = handshake.key;
        key.attach(this);
        transport = handshake.transport;
        in.bytes(handshake.in.toArray());
        wasOpened = true;
        limits = hello.limits();
        clock = hello.clock();
        heardAt = now();
        clockAt = heardAt;
        pingedAt = heardAt;
        usedAt = heardAt;
        cluster.loop.schedule(heardAt + Limits.SILENCE_MAX / 4, this::tick);
        peer.onOpened(hello.shards(), limits);
        try {
            handleFrames();
        } catch (Decoder.Malformed cause) {
            lose(cause);
        }
    }

    /** Gives the report to the race of a probe, and closes the connection. */
    void onProbed(Handshake.Hello hello) {
        report = new SiteChoice.Report(hello.clusterId(), hello.topology(), hello.limits(), hello.site());
        fail(new RondoException(ErrorKind.CLOSED, "the probe has ended"));
    }

    boolean isOpen() {
        return wasOpened && error == null;
    }

    boolean canSend() {
        return isOpen() && !isBlocked && unanswered.size() < limits.unanswered()
                && out.size < Limits.UNWRITTEN_BYTES_MAX;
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

    @Override
    public void onReady() {
        try {
            if (error == null) {
                transport.read(in);
                handleFrames();
            }
        } catch (IOException | Decoder.Malformed cause) {
            lose(cause);
        }
    }

    /** Closes the connection, and gives the error to all its requests. */
    void fail(RondoException reason) {
        if (error != null) {
            return;
        }
        error = reason.withOutcomeUnknown(false);
        if (dial != null) {
            dial.abandon();
        } else {
            Transport.close(transport.socket);
        }
        peer.onClosed(this, wasOpened);
        RondoException ofWrites = reason.withOutcomeUnknown(reason.isOutcomeUnknown());
        List<Unanswered<?>> lost = List.copyOf(unanswered.values());
        unanswered.clear();
        lost.forEach(request -> peer.health.onLoss(request.opcode, now()));
        lost.forEach(request -> request.complete(this, null, request.opcode.isWrite() ? ofWrites : error));
        wakeWaiting();
    }

    private void handleFrames() throws Decoder.Malformed {
        int at = 0;
        for (Frames.Frame frame; error == null && (frame = Frames.next(in, at, limits)) != null; at = frame.end()) {
            onFrame(frame);
        }
        in.discard(at);
        flush();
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
            // Reading ends the connection, after the replies and the ERROR frame that may still be unread.
            cluster.loop.schedule(now() + Limits.ANSWER_GRACE, () -> lose(cause));
            at = out.size;
            isFull = false;
        }
        out.discard(at);
        isBlocked = isFull;
        key.interestOps(SelectionKey.OP_READ | (isFull ? SelectionKey.OP_WRITE : 0));
        wakeWaiting();
    }

    void wakeWaiting() {
        while (!waiting.isEmpty() && (error != null || canSend() || peer.stay.hasEnded)) {
            Runnable first = waiting.iterator().next();
            waiting.remove(first);
            first.run();
        }
    }

    private void onFrame(Frames.Frame frame) throws Decoder.Malformed {
        RondoException rejection = null;
        if (frame.opcode() == Opcode.ERROR) {
            NodeError reported = NodeError.decode(frame.body());
            if (reported.isStopping()) {
                fail(RondoException.refusal(ErrorKind.STOPPING, peer.name, 0));
            } else if (reported.closes()) {
                fail(rejection("the node ended the connection: " + reported.message()).withOutcomeUnknown(true));
            }
            rejection = refusalOf(reported);
        }
        if (error != null) {
            return;
        }
        heardAt = now();
        closeAt = Long.MAX_VALUE;
        Unanswered<?> request = unanswered.get(frame.id());
        Decoder.require(request != null, "a reply matches no request");
        onReply(request, frame, rejection);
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
        usedAt = request.opcode == Opcode.PING ? usedAt : heardAt;
        peer.health.onAnswer(request.opcode, heardAt);
        request.complete(this, value, failure);
    }

    private void tick() {
        long now = now();
        if (isOpen() && peer.isRetired && load() == 0) {
            lose(new IOException("the address has left the topology"));
        } else if (purpose == SocketBudget.Purpose.POLLS && load() == 0 && now - usedAt > Limits.POLL_IDLE_MAX) {
            wasIdle = true;
            lose(new IOException("the connection is idle"));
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
        String reason = peer.name + ": the connection ended before the reply";
        fail(new RondoException(kind, reason, cause).withOutcomeUnknown(true));
    }

    private RondoException refusalOf(NodeError reported) {
        if (!reported.isOfStandby()) {
            return rejection("refused: " + reported.message());
        }
        String message = peer.name + ": refused: " + reported.message();
        if (cluster.sites == null) {
            return RondoException.standbyRefusal(message, false);
        }
        cluster.sites.onRefusal(peer.stay);
        return RondoException.standbyRefusal(message + cluster.sites.problems(), true);
    }

    private RondoException rejection(String reason) {
        return new RondoException(ErrorKind.REJECTED, peer.name + ": " + reason);
    }

    private long clockAt(long time) {
        return clock + (time - clockAt) / Limits.MILLISECOND;
    }
}
