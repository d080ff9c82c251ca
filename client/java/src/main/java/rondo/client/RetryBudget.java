package rondo.client;

/**
 * A token bucket for further attempts, which successes and time fill.
 *
 * <p>A retry that succeeds returns its token. So one node that fails all its requests does not empty the bucket,
 * although it gets more than a tenth of them.
 */
final class RetryBudget {
    private double retries = Limits.RETRIES_SAVED_MAX / 4;
    private long filledAt;

    RetryBudget(long now) {
        filledAt = now;
    }

    /** Credits the success of the attempt of this number. */
    void onSuccess(int attempt) {
        earn(attempt == 1 ? 1.0 / Limits.SUCCESSES_PER_RETRY : 1);
    }

    /** Takes one retry from the budget, or returns false if it is empty. */
    boolean withdraw(long now) {
        earn((double) (now - filledAt) / Limits.SECOND * Limits.RETRIES_PER_SECOND);
        filledAt = now;
        boolean hasBudget = retries >= 1;
        retries -= hasBudget ? 1 : 0;
        return hasBudget;
    }

    private void earn(double amount) {
        retries = Math.min(retries + amount, Limits.RETRIES_SAVED_MAX);
    }
}
