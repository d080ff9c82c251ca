package rondo.client;

import static rondo.client.AllTests.expect;
import static rondo.client.Limits.MILLISECOND;

import java.util.ArrayDeque;
import java.util.Queue;
import java.util.function.IntBinaryOperator;

/** The rules for an overload and for slow nodes, with a simulated clock. */
final class OverloadTests {
    /** The millisecond of the last refusal or 0, and the highest latency of the last five seconds. */
    private record Played(int refusedAt, int slowest) {}

    public void atTwiceTheCapacityTheServedCallsStayFast() {
        Played played = playQueue(2, 0, (millis, calls) -> 4);
        expect(true, played.refusedAt > 0 && played.slowest < 500);
    }

    public void aQueueThatDoesNotKeepGrowingIsNotRefused() {
        expect(0, playQueue(2, 0, (millis, calls) -> millis < 400 ? 20 : 0).refusedAt);
        expect(0, playQueue(2, 0, (millis, calls) -> 4000 - calls).refusedAt);
        expect(0, playQueue(100, 80, (millis, calls) -> 1 + millis / 500).refusedAt);
    }

    public void refusalsEndAfterAnOverloadAlthoughManyCallersRemain() {
        int refusedAt = playQueue(2, 0, (millis, calls) -> millis < 4000 ? 4 : 600 - calls).refusedAt;
        expect(true, 0 < refusedAt && refusedAt < 6000);
    }

    /** Plays ten seconds of a queue that serves that many calls a millisecond, each after the distance or later. */
    private static Played playQueue(int capacity, int distance, IntBinaryOperator arrivals) {
        Backlog backlog = new Backlog();
        Queue<Integer> queue = new ArrayDeque<>();
        int refusedAt = 0;
        int slowest = 0;
        for (int millis = 0; millis < 10_000; millis++) {
            for (int count = arrivals.applyAsInt(millis, queue.size()); count > 0; count--) {
                if (backlog.isFull(millis * MILLISECOND)) {
                    refusedAt = millis;
                } else {
                    queue.add(millis);
                    backlog.calls++;
                }
            }
            for (int served = 0; served < capacity && !queue.isEmpty() && millis - queue.peek() >= distance; served++) {
                int latency = millis - queue.remove();
                backlog.onSuccess(latency * MILLISECOND, 5 * Limits.SECOND, millis * MILLISECOND);
                backlog.calls--;
                slowest = millis < 5000 ? 0 : Math.max(slowest, latency);
            }
        }
        return new Played(refusedAt, slowest);
    }
}
