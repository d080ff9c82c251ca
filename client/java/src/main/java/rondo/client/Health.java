package rondo.client;

import java.util.ArrayDeque;
import java.util.Queue;

/**
 * Whether the node at an address answers, and how late. Connections report here, not callers, so a timeout or
 * cancellation does not change what is learnt.
 *
 * <p>An answer counts for the oldest request of its kind. So one slow request among many quick ones does not make the
 * node overdue.
 */
final class Health {
    /** From best to worst. */
    enum State { ANSWERING, SILENT, DOWN }

    /** When the unanswered requests were sent. */
    private final Queue<Long> gets = new ArrayDeque<>();
    private final Queue<Long> others = new ArrayDeque<>();
    private long answeredAt;
    /** 0 unless the node is down. */
    private long probeAt;

    State state(long now, long hedgeDelay, long silence) {
        if (probeAt != 0) {
            return State.DOWN;
        }
        return Math.min(overdueBy(now, hedgeDelay), now - answeredAt) >= silence ? State.SILENT : State.ANSWERING;
    }

    long overdueBy(long now, long hedgeDelay) {
        return Math.max(Math.max(age(gets, now) - hedgeDelay, age(others, now) - Limits.WRITE_OVERDUE_AFTER), 0);
    }

    void onRequest(Opcode opcode, long now) {
        if (opcode != Opcode.CHANGES) {
            queue(opcode).add(now);
        }
    }

    void onAnswer(Opcode opcode, long now) {
        if (opcode != Opcode.CHANGES) {
            queue(opcode).remove();
            answeredAt = now;
            probeAt = 0;
        }
    }

    /** Marks the node as down, because a request will get no answer. Returns true if the node was up. */
    boolean onLoss(Opcode opcode, long nextProbe) {
        boolean wasUp = probeAt == 0;
        if (opcode != Opcode.CHANGES) {
            queue(opcode).remove();
            probeAt = nextProbe;
        }
        return wasUp;
    }

    /** Forgets a request that has never left this process. */
    void onWithdrawn(Opcode opcode) {
        queue(opcode).remove();
    }

    /** Returns true once a second while the node is down. */
    boolean takeProbe(long now) {
        if (probeAt == 0 || now < probeAt) {
            return false;
        }
        probeAt = now + Limits.RECONNECT_INTERVAL;
        return true;
    }

    private Queue<Long> queue(Opcode opcode) {
        return opcode == Opcode.GET || opcode == Opcode.WATCH_GET || opcode == Opcode.PING ? gets : others;
    }

    private static long age(Queue<Long> times, long now) {
        return times.isEmpty() ? 0 : now - times.element();
    }
}
