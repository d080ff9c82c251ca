package rondo.client;

import static rondo.client.AllTests.expect;
import static rondo.client.Limits.MILLISECOND;

import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.List;
import java.util.Queue;
import java.util.function.IntBinaryOperator;

/** The rules for an overload and for slow nodes, with a simulated clock. */
final class OverloadTests {
    /** The millisecond of the last refusal or 0, and the highest latency of the last five seconds. */
    private record Played(int refusedAt, int slowest) {}

    private interface Slowness {
        boolean test(int millis, int node, boolean isAvoided);
    }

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

    public void aSlowNodeIsAvoidedForGrowingTimesUntilItHasRecovered() {
        expect(List.of(1, 2, 4, 8, 16, 16), avoidances(999, (millis, node, isAvoided) -> node == 0 && millis < 40_000));
    }

    public void neitherAContendedKeyNorASlowMajorityMovesRequests() {
        expect(List.of(), avoidances(9, (millis, node, isAvoided) -> node == 0));
        expect(List.of(), avoidances(999, (millis, node, isAvoided) -> node != 2));
    }

    public void aNodeIsUsedAgainIfTheOthersCannotTakeItsLoad() {
        List<Integer> times = avoidances(999, (millis, node, isAvoided) -> node == 0 || isAvoided);
        expect(true, times.size() < 10 && times.stream().allMatch(seconds -> seconds == 0));
    }

    /** Plays a minute of requests for that many keys. Returns the times for which node 0 was avoided, in seconds. */
    private static List<Integer> avoidances(int keys, Slowness slowness) {
        SlowNodes<Integer> slow = new SlowNodes<>();
        List<Integer> times = new ArrayList<>();
        for (int millis = 0, since = 0; millis < 60_000; millis++) {
            List<Integer> route = slow.putLast(List.of(0, 1, 2), millis * MILLISECOND);
            boolean isAvoided = route.get(0) != 0;
            if (isAvoided && since == 0) {
                since = millis - 1;
            } else if (!isAvoided && since != 0) {
                times.add((millis - since) / 1000);
                since = 0;
            }
            int first = route.get(millis % keys % (isAvoided ? 2 : 3));
            long latency = slowness.test(millis, first, isAvoided) ? 100 : 2;
            slow.record(first, millis % keys, latency * MILLISECOND, millis * MILLISECOND);
        }
        return times;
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
