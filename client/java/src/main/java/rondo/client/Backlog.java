package rondo.client;

import static rondo.client.Limits.BACKLOG_MEMORY;

/**
 * Limits the calls in progress while the program starts them faster than they succeed.
 *
 * <p>A long queue alone is no overload. A burst, or a fixed number of callers, has one too, and all its calls succeed.
 * So the sign is growth. A limit hides that sign, and therefore ends by itself. Only successes are evidence: during an
 * outage, calls wait for their whole timeouts.
 */
final class Backlog {
    static final RondoException REFUSAL =
            new RondoException(ErrorKind.BUSY, "not sent: calls start faster than they succeed; try later");

    int calls;
    private int limit;
    private long limitedUntil = Long.MIN_VALUE;
    /** Null unless the latest success was slow. */
    private Growth growth;

    /** A period in which all successes were slow. */
    private final class Growth {
        final long beganAt;
        final long firstLatency;
        long successes;
        /** The most calls in progress. */
        int peak;
        long steppedAt;
        int peakAtStep = calls;
        long fastestSinceStep = Long.MAX_VALUE;

        Growth(long latency, long now) {
            beganAt = now;
            steppedAt = now;
            firstLatency = latency;
        }

        /** Records a success. A rising rate at a distant cluster also makes steps, but leaves the latency as it is. */
        boolean showsOverload(long latency, long timeout, long now) {
            boolean isRecent = now < limitedUntil + BACKLOG_MEMORY;
            long step = Math.min(isRecent ? Limits.BACKLOG_STEP_AGAIN : Limits.BACKLOG_STEP, timeout / 16);
            successes++;
            peak = Math.max(peak, calls);
            long fastest = Math.min(fastestSinceStep, latency);
            if (now - steppedAt <= step || peak < peakAtStep + peakAtStep / 8) {
                fastestSinceStep = fastest;
                return false;
            }
            // The first step may be a burst, or the end of an outage.
            boolean isFurther = steppedAt > beganAt;
            steppedAt = now;
            peakAtStep = peak;
            fastestSinceStep = Long.MAX_VALUE;
            return isFurther && now - beganAt >= 4 * step && (isRecent || fastest >= 2 * firstLatency);
        }
    }

    /** Whether a new call must be refused. */
    boolean isFull(long now) {
        return now < limitedUntil && limit <= calls;
    }

    /** Records the success of a call that still counts as in progress. */
    void onSuccess(long latency, long timeout, long now) {
        if (latency < Limits.BACKLOG_LATENCY_MIN || calls < Limits.BACKLOG_CALLS_MIN) {
            growth = null;
        } else if (now < limitedUntil) {
            limitedUntil = calls > 2L * limit ? now + BACKLOG_MEMORY : limitedUntil;
        } else if (growth == null || growth.steppedAt + Math.max(BACKLOG_MEMORY, latency) <= now) {
            growth = new Growth(latency, now);
        } else if (growth.showsOverload(latency, timeout, now)) {
            double share = (double) Math.min(Limits.BACKLOG_TIME, timeout / 4) / (now - growth.beganAt);
            limit = Math.max(Limits.BACKLOG_CALLS_MIN, (int) (growth.successes * share));
            limitedUntil = now + BACKLOG_MEMORY;
            growth = null;
        }
    }
}
