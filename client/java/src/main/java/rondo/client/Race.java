package rondo.client;

import static rondo.client.EventLoop.now;

import java.util.ArrayList;
import java.util.BitSet;
import java.util.List;
import java.util.OptionalLong;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;
import rondo.client.Request.Reply;

/**
 * One attempt of a request ("Rules for clients" in docs/spec/wire.md).
 *
 * <p>An entrant is a node whose connection is awaited, or to which the request was sent. A read may be sent to several,
 * and the first success counts. A write is sent to one: the first whose connection can take it. For HELLO, the race
 * ends when a connection is open, or a probe has its report.
 */
final class Race<T> {
    private final Cluster cluster;
    private final Request<T> request;
    private final Aim aim;
    private final BooleanSupplier isCancelled;
    private final Consumer<Reply<T>> caller;
    private final BitSet tried = new BitSet();
    private final List<Entrant> entrants = new ArrayList<>(2);
    private final long silence;
    private long pause;
    private long checkAt;
    private EventLoop.Timer timer;
    /** The most informative failure so far. */
    private Reply<T> failure;
    private boolean isPaid;
    /** The node of the latest hedge beside silent nodes, or null. */
    private Peer retried;
    private boolean hasSent;
    private boolean isFinished;
    /** The generation of the quota's window in which the request has passed the gate. */
    private final long generation;

    private final class Entrant implements Runnable {
        final Connection connection;
        Connection.Unanswered<T> sent;
        long sentAt;
        /** A wait for a full connection leaves a reserve. In a long queue each write would otherwise end as unknown. */
        long sendBy;

        Entrant(Connection connection) {
            this.connection = connection;
            this.sendBy = request.deadline();
        }

        /** The connection can take the request, or has failed, or its stay has ended. */
        @Override
        public void run() {
            if (connection.report != null) {
                finish(new Reply<>(connection, null, null));
            } else if (request.opcode() == Opcode.HELLO
                    && (connection.isOpen() || connection.error.kind() == ErrorKind.REJECTED)) {
                // Another seed would refuse the login too, or hide that this node is misconfigured.
                finish(new Reply<>(connection, null, connection.error));
            } else {
                send(this);
                proceed();
            }
        }
    }

    /** {@link #proceed} starts the race. */
    Race(Cluster cluster, Request<T> request, Aim aim, BooleanSupplier isCancelled, Consumer<Reply<T>> caller) {
        this.cluster = cluster;
        this.request = request;
        this.aim = aim;
        this.isCancelled = isCancelled;
        this.caller = caller;
        long now = now();
        long half = (request.deadline() - now) / 2;
        silence = Math.min(cluster.hedging.silence(), half);
        generation = cluster.gate.window.generation;
        pause = cluster.hedging.delay;
        long hedgeDelay = Math.min(pause * request.reads(), Limits.BATCH_HEDGE_DELAY_MAX);
        checkAt = now + (isRead() ? Math.min(hedgeDelay, half) : silence);
    }

    /** Calls {@code caller} exactly once. Nothing more is sent once {@code isCancelled} holds. */
    static <T> void start(
            Cluster cluster, Request<T> request, Aim aim, BooleanSupplier isCancelled, Consumer<Reply<T>> caller) {
        new Race<>(cluster, request, aim, isCancelled, caller).proceed();
    }

    /** Enters nodes until one is in progress, and sets the timer. Moving on is not a retry while nothing was sent. */
    void proceed() {
        while (entrants.isEmpty() && !isFinished) {
            int index = 0;
            if (failure != null) {
                boolean isOver = failure.connection() != null || failure.error().kind() == ErrorKind.NOT_SENT;
                index = isOver ? -1 : untried(true);
                // After a refused login, nodes that do not answer would only delay the error.
                boolean isRefused = failure.error().kind() == ErrorKind.REJECTED && !failure.error().isOtherCluster();
                if (index < 0 && !isOver && !isRefused) {
                    index = untried(false);
                }
            }
            if (index < 0 || cluster.calls.isClosed) {
                finish(failure != null ? failure : new Reply<>(null, null, Cluster.closed()));
                return;
            }
            enter(index);
        }
        if (!isFinished) {
            cluster.loop.cancel(timer);
            timer = cluster.loop.schedule(mayHedge() ? checkAt : end(), this::onTimer);
        }
    }

    private void onTimer() {
        long now = now();
        if (end() <= now) {
            timeOut();
            return;
        }
        boolean isHopeless = !isRead() || entrants.stream().noneMatch(entrant -> isAnswering(entrant.connection.peer));
        int index = aim.stay().hasEnded ? -1 : untried(true);
        if (index >= 0 && (!isRead() || payHedge(aim.route().get(index), isHopeless, now))) {
            if (isRead()) {
                cluster.report(listener -> listener.onHedge(aim.route().get(index).name));
            }
            enter(index);
        } else if (index < 0 && isHopeless && failure != null && failure.connection() != null) {
            // A retry at the node that has refused is likelier to succeed than the silent ones are to answer.
            finish(failure);
            return;
        }
        checkAt = now + (isRead() ? pause : silence);
        // With a fixed pause, the checks of a long backlog would take all the CPU of the client.
        pause = Math.min(pause + pause / 2, Limits.TIMEOUT_MAX);
        proceed();
    }

    /** A hedge beside nodes that are all silent has a budget of its own. */
    private boolean payHedge(Peer next, boolean isHopeless, long now) {
        if (isHopeless) {
            boolean hasBudget = cluster.besideSilent.withdraw(now);
            retried = hasBudget ? next : retried;
            return hasBudget;
        }
        if (isPaid || entrants.size() > 1 || cluster.gate.window.isActive(now)) {
            return false;
        }
        isPaid = cluster.hedging.spend();
        return isPaid;
    }

    private void timeOut() {
        Entrant sent = firstSent();
        if (sent != null) {
            String reason = sent.connection.peer.name + ": no reply within the timeout";
            boolean isWrite = request.opcode().isWrite();
            fail(sent.connection, new RondoException(ErrorKind.NO_ANSWER, reason).withOutcomeUnknown(isWrite));
        } else {
            Connection awaited = entrants.get(0).connection;
            ErrorKind kind = awaited.isOpen() ? ErrorKind.NOT_SENT : ErrorKind.UNREACHABLE;
            fail(null, new RondoException(kind, awaited.peer.name + ": no connection could take the request in time"));
        }
        finish(failure);
    }

    private void enter(int index) {
        tried.set(index);
        if (aim.stay().hasEnded) {
            fail(null, RondoException.moved());
            return;
        }
        enter(aim.connectionAt(aim.route().get(index), request));
    }

    private void enter(Connection connection) {
        Entrant entrant = new Entrant(connection);
        entrants.add(entrant);
        if (entrant.connection.error != null || entrant.connection.canSend()) {
            send(entrant);
        } else {
            entrant.sendBy -= connection.isOpen() ? RetryPolicy.reserveOf(request.deadline() - now()) : 0;
            entrant.connection.subscribe(entrant);
        }
    }

    private void send(Entrant entrant) {
        Connection connection = entrant.connection;
        entrants.remove(entrant);
        Connection other = needsStandIn(connection) ? connection.peer.anyOpen() : null;
        if (aim.stay().hasEnded) {
            fail(null, RondoException.moved());
        } else if (other != null) {
            enter(other);
        } else if (connection.error != null) {
            ErrorKind kind = connection.error.kind();
            boolean isPlain = kind == ErrorKind.REJECTED || kind == ErrorKind.UNREACHABLE || kind == ErrorKind.CLOSED;
            RondoException error = connection.error;
            fail(null, isPlain ? error : new RondoException(ErrorKind.UNREACHABLE, "cannot send", error));
        } else if (entrant.sendBy <= now() || isCancelled.getAsBoolean()) {
            fail(null, new RondoException(ErrorKind.NOT_SENT, "the request timed out before it was sent"));
        } else if (!hasSent && request.isPaced() && generation != cluster.gate.window.generation) {
            finish(new Reply<>(null, null, QuotaGate.RECALLED));
        } else {
            hasSent = true;
            if (!isRead()) {
                withdrawAll();
            }
            entrants.add(entrant);
            entrant.sentAt = now();
            entrant.sent = connection.send(request, reply -> onReply(entrant, reply));
        }
    }

    /** Whether the connection has got no socket, and another shard can forward the request. */
    private boolean needsStandIn(Connection connection) {
        return connection.error != null && connection.error.isShortage() && request.opcode() != Opcode.CHANGES
                && request.opcode() != Opcode.HELLO;
    }

    private void onReply(Entrant entrant, Reply<T> reply) {
        if (reply.error() != null) {
            entrants.remove(entrant);
            fail(reply.connection(), reply.error());
            proceed();
            return;
        }
        if (request.opcode() == Opcode.GET) {
            cluster.hedging.note(now() - entrant.sentAt);
        }
        if (isRead()) {
            cluster.besideSilent.onSuccess(entrant.connection.peer == retried ? 2 : 1);
        }
        if (isPaid && entrants.get(0) != entrant) {
            cluster.hedging.refund();
        }
        finish(reply);
    }

    /** Keeps the more informative failure: a refusal, a request without a reply, a node that has not taken it, none. */
    private void fail(Connection connection, RondoException error) {
        Reply<T> reply = new Reply<>(connection, null, error);
        if (failure == null || weight(failure) <= weight(reply)) {
            failure = reply;
        }
    }

    private static int weight(Reply<?> reply) {
        ErrorKind kind = reply.error().kind();
        if (reply.connection() != null) {
            return kind.refusal != null ? 3 : 2;
        }
        return kind == ErrorKind.REJECTED || kind == ErrorKind.NOT_SENT ? 1 : 0;
    }

    private void finish(Reply<T> reply) {
        abandon();
        if (reply.error() != null && cluster.sites != null && !aim.stay().isProbe && !aim.stay().hasEnded) {
            cluster.sites.onFailure(reply.error());
        }
        caller.accept(reply);
    }

    /** Ends the race without a call of its caller. */
    void abandon() {
        isFinished = true;
        cluster.loop.cancel(timer);
        withdrawAll();
    }

    /** The node of the first entrant. The race must be in progress. */
    Peer peer() {
        return entrants.get(0).connection.peer;
    }

    /** When the request was sent, or empty while it waits for a connection. */
    OptionalLong sentAt() {
        Entrant sent = firstSent();
        return sent == null ? OptionalLong.empty() : OptionalLong.of(sent.sentAt);
    }

    private void withdrawAll() {
        for (Entrant entrant : entrants) {
            if (entrant.sent != null) {
                entrant.sent.abandon();
            } else {
                entrant.connection.unsubscribe(entrant);
            }
        }
        entrants.clear();
    }

    private int untried(boolean mustAnswer) {
        for (int index = 0; index < aim.route().size(); index++) {
            if (!tried.get(index) && (!mustAnswer || isAnswering(aim.route().get(index)))) {
                return index;
            }
        }
        return -1;
    }

    boolean isAnswering(Peer peer) {
        return peer.health.state(now(), cluster.hedging.delay, silence) == Health.State.ANSWERING;
    }

    private boolean mayHedge() {
        return aim.route().size() > 1 && (isRead() || firstSent() == null) && checkAt < request.deadline();
    }

    private long end() {
        return request.deadline() + (firstSent() != null ? Limits.ANSWER_GRACE : 0);
    }

    private Entrant firstSent() {
        for (Entrant entrant : entrants) {
            if (entrant.sent != null) {
                return entrant;
            }
        }
        return null;
    }

    private boolean isRead() {
        return request.reads() > 0;
    }
}
