package rondo.client;

import static rondo.client.Limits.GETS_PER_HEDGE;
import static rondo.client.Limits.LATENCY_STEP;

import java.util.Arrays;

/** Derives from the latencies of gets when to hedge one, and holds the budget for hedges. */
final class HedgePolicy {
    long delay = Limits.HEDGE_DELAY_MAX;
    /** A histogram of recent gets. The last bucket takes all slower ones. */
    private final int[] latencies = new int[(int) (Limits.HEDGE_DELAY_MAX / 4 / LATENCY_STEP)];
    private int samples;
    private long average;
    /** It falls by 1 with each get, and a hedge adds {@link Limits#GETS_PER_HEDGE}. */
    private int debt;

    /** The time after which a node counts as silent. It grows with the distance of the cluster. */
    long silence() {
        return Math.max(Limits.SILENT_AFTER, 4 * average);
    }

    boolean spend() {
        boolean hasBudget = debt + GETS_PER_HEDGE <= GETS_PER_HEDGE * Limits.HEDGES_SAVED_MAX;
        debt += hasBudget ? GETS_PER_HEDGE : 0;
        return hasBudget;
    }

    void refund() {
        debt = Math.max(debt - GETS_PER_HEDGE, 0);
    }

    /** Records a completed get. */
    void note(long latency) {
        // The cap keeps one long stall from making the client patient with a hung node.
        average += (Math.min(latency, silence()) - average) / 8;
        debt = Math.max(debt - 1, 0);
        int bucket = latencies.length - 1;
        latencies[(int) Math.min(latency / LATENCY_STEP, bucket)]++;
        if (++samples < Limits.HEDGE_SAMPLES) {
            return;
        }
        for (int slower = Arrays.stream(latencies).sum() / 10; bucket > 0 && latencies[bucket] <= slower; bucket--) {
            slower -= latencies[bucket];
        }
        long p90 = LATENCY_STEP * (bucket + 1);
        delay = Math.max(4 * p90, Limits.HEDGE_DELAY_MIN);
        Arrays.setAll(latencies, i -> latencies[i] / 2);
        samples = 0;
    }
}
