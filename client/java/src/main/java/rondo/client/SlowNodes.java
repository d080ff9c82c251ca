package rondo.client;

import java.util.ArrayList;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/**
 * Finds the nodes that answer, but much more slowly than the others or with refusals as busy. Two coordinators compete
 * for a register, so its requests must not change their node often:
 *
 * <ol>
 *   <li>A node is avoided for at least a second, and twice as long each time that it is still slow.
 *   <li>The slow requests must be for many keys. A contended register would be slow at the next node too.
 *   <li>The comparison is with the median of the other nodes. So nothing moves when most nodes are slow.
 * </ol>
 *
 * @param <N> the type of a node
 */
final class SlowNodes<N> {
    private final Map<N, Speed> nodes = new HashMap<>();
    /** Latencies are recorded until then. A slow request extends it. */
    private long recordsUntil = Long.MIN_VALUE;
    private boolean mayAvoid;

    private static final class Window {
        final long beganAt;
        int requests;
        long total;
        /** One bit for each of 64 classes of keys. */
        long slowKeys;

        Window(long beganAt) {
            this.beganAt = beganAt;
        }
    }

    private static final class Speed {
        Window window;
        /** The average of the last complete window, or 0. */
        long latency;
        boolean isAvoided;
        long avoidedFor;
        long avoidedUntil;

        Speed(long now) {
            window = new Window(now);
            avoidedUntil = now;
        }

        void avoid(long now) {
            boolean isStillSlow = now < avoidedUntil + avoidedFor;
            avoidedFor = isStillSlow ? Math.min(2 * avoidedFor, Limits.SLOW_AVOIDED_MAX) : Limits.SLOW_AVOIDED_FIRST;
            avoidedUntil = now + avoidedFor;
            isAvoided = true;
            window = new Window(avoidedUntil);
        }

        boolean avoids(long now) {
            return isAvoided && now < avoidedUntil;
        }
    }

    /** Records the latency of an attempt for one key that began at this node. */
    void record(N first, long token, long latency, long now) {
        boolean isSlow = latency >= Limits.SLOW_LATENCY_MIN;
        recordsUntil = isSlow ? now + Limits.SLOW_MEMORY : recordsUntil;
        if (recordsUntil <= now) {
            nodes.clear();
            mayAvoid = false;
            return;
        }
        Speed node = nodes.computeIfAbsent(first, absent -> new Speed(now));
        if (node.avoids(now)) {
            return;
        }
        Window window = node.window;
        window.requests++;
        window.total += latency;
        window.slowKeys |= isSlow ? 1L << (token & 63) : 0;
        if (window.requests >= Limits.SLOW_WINDOW_REQUESTS && now - window.beganAt >= Limits.SLOW_WINDOW) {
            endWindow(node, now);
        }
    }

    /** Returns the route with the avoided nodes at its end. */
    List<N> putLast(List<N> route, long now) {
        if (!mayAvoid) {
            return route;
        }
        List<N> sorted = new ArrayList<>(route);
        sorted.sort(Comparator.comparing(node -> isAvoided(node, now)));
        return sorted;
    }

    /** Returns how many of the first nodes of a route are not avoided. */
    int countUsed(List<N> route, int first, long now) {
        return mayAvoid ? (int) route.stream().limit(first).filter(node -> !isAvoided(node, now)).count() : first;
    }

    private boolean isAvoided(N node, long now) {
        Speed speed = nodes.get(node);
        return speed != null && speed.avoids(now);
    }

    /** Begins to avoid a node if it is much slower than the others, and ends that for nodes that are not. */
    private void endWindow(Speed ended, long now) {
        Window window = ended.window;
        ended.window = new Window(now);
        ended.latency = Math.max(window.total / window.requests, 1);
        nodes.values().removeIf(node -> now - node.window.beganAt >= Limits.SLOW_MEMORY);
        long[] latencies =
                nodes.values().stream().mapToLong(node -> node.latency).filter(it -> it != 0).sorted().toArray();
        // For a node above it, this is the median of the others, or the higher of two.
        long median = latencies[(latencies.length - 1) / 2];
        if (ended.latency >= Math.max(Limits.SLOW_LATENCY_MIN, Limits.SLOW_FACTOR * median)
                && Long.bitCount(window.slowKeys) >= Limits.SLOW_KEYS_MIN && ended.avoidedUntil <= now) {
            ended.avoid(now);
        }
        mayAvoid = false;
        for (Speed node : nodes.values()) {
            node.isAvoided = node.avoids(now) && node.latency >= Limits.SLOW_FACTOR * median / 2;
            mayAvoid |= node.isAvoided;
        }
    }
}
