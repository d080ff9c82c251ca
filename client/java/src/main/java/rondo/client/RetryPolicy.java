package rondo.client;

import java.util.concurrent.ThreadLocalRandom;
import rondo.client.ErrorKind.Retry;

/** Decides on retries. A budget limits those of all calls, because retry storms prolong an overload. */
final class RetryPolicy {
    static final long NEVER = -1;

    final int attemptsMax;
    final RetryBudget budget;

    RetryPolicy(int attemptsMax, long now) {
        this.attemptsMax = attemptsMax;
        this.budget = new RetryBudget(now);
    }

    static long doubled(long first, int times, long limit) {
        return Math.min(first << Math.min(times, 20), limit);
    }

    static long jittered(long first, int times, long limit) {
        return ThreadLocalRandom.current().nextLong(doubled(first, times, limit));
    }

    /** The last part of a time that is kept for the answer to a request that has to wait in the client. */
    static long reserveOf(long time) {
        return Math.min(Limits.QUOTA_RESERVE_MAX, time / 2);
    }

    /** Returns the delay before the next attempt, or {@link #NEVER}. Attempts count from 1. */
    long delay(RondoException error, boolean isRepeatable, int attempt, long now, long deadline) {
        long delay = paidDelay(error, isRepeatable, attempt, now, deadline);
        // A stopping node refuses all its requests at once, which may be more than the budget holds. Load causes no
        // such refusal.
        boolean isMoved = error.kind() == ErrorKind.STOPPING;
        boolean isFree = isMoved || error.isRateRefusal() || error.awaitsPrimary();
        return delay == NEVER || isFree || budget.withdraw(now) ? delay : NEVER;
    }

    /** Like {@link #delay}, for a retry that takes nothing from the budget. */
    long paidDelay(RondoException error, boolean isRepeatable, int attempt, long now, long deadline) {
        if (error.isRateRefusal()) {
            long asked = error.retryAfter().toNanos();
            return attemptsMax > 1 && asked < deadline - now ? asked : NEVER;
        }
        if (error.awaitsPrimary() && !error.isStandbyRefusal()) {
            // The client has moved already, and nothing was sent.
            return 0;
        }
        if (error.awaitsPrimary()) {
            boolean fits = Limits.PRIMARY_WAIT + Limits.LAST_RETRY_TIME_MIN <= deadline - now;
            return attemptsMax > 1 && fits ? Limits.PRIMARY_WAIT : NEVER;
        }
        Retry retry = error.kind().retry;
        if (retry == Retry.NEVER || error.isOutcomeUnknown() && !isRepeatable || attempt >= attemptsMax) {
            return NEVER;
        }
        long backoff =
                Math.max(jittered(Limits.BACKOFF_FIRST, attempt - 1, Limits.BACKOFF_MAX), error.retryAfter().toNanos());
        long delay = retry == Retry.LATER || attempt > 1 ? backoff : 0;
        return fitDelay(delay, error.retryAfter().toNanos(), deadline - now);
    }

    /** Fits a delay into the time that is left, or returns {@link #NEVER}. It never shrinks below {@code asked}. */
    static long fitDelay(long delay, long asked, long left) {
        long reserve = Math.min(Math.max(delay - asked, 0), Limits.LAST_RETRY_TIME_MIN);
        if (delay < left - reserve) {
            return delay;
        }
        long shorter = Math.max(left / 2, asked);
        return left - shorter < Limits.LAST_RETRY_TIME_MIN ? NEVER : shorter;
    }
}
