package rondo.client;

import java.time.Duration;
import java.util.Objects;

/**
 * A failed call. {@link #isOutcomeUnknown} says whether a write may have happened.
 *
 * <p>A test double of {@link KeyspaceOperations} creates one with {@link #of}, {@link #outcomeUnknown} or
 * {@link #standbyRefusal}.
 */
public final class RondoException extends RuntimeException {
    private static final long serialVersionUID = 1;

    /** The kind of failure. */
    private final ErrorKind kind;
    /** The message without the note on the outcome. */
    private final String reason;
    /** Whether a write may have happened. */
    private final boolean isOutcomeUnknown;
    /** The delay that the node asked for, in nanoseconds. */
    private final long retryAfter;
    /** Whether a cluster that is not the primary has refused the request. */
    private final boolean isStandbyRefusal;
    /** Whether the attempt has failed because its site is not the primary, and the client has others. */
    private final boolean awaitsPrimary;

    /** The cause of the error at an address where a node of another cluster answers. */
    static final class OtherCluster extends Exception {
        private static final long serialVersionUID = 1;

        OtherCluster() {
            super("make a new client to use that cluster, and start its feeds without a cursor", null, false, false);
        }
    }

    RondoException(ErrorKind kind, String reason) {
        this(kind, reason, null, false, 0);
    }

    RondoException(ErrorKind kind, String reason, Throwable cause) {
        this(kind, reason + ": " + Objects.requireNonNullElse(cause.getMessage(), cause.toString()), cause, false, 0);
    }

    private RondoException(ErrorKind kind, String reason, Throwable cause, boolean isOutcomeUnknown, long retryAfter) {
        this(kind, reason, cause, isOutcomeUnknown, retryAfter, false, false);
    }

    private RondoException(ErrorKind kind, String reason, Throwable cause, boolean isOutcomeUnknown, long retryAfter,
            boolean isStandbyRefusal, boolean awaitsPrimary) {
        super(isOutcomeUnknown ? reason + "; the write may have happened" : reason, cause);
        this.kind = kind;
        this.reason = reason;
        this.isOutcomeUnknown = isOutcomeUnknown;
        this.retryAfter = retryAfter;
        this.isStandbyRefusal = isStandbyRefusal;
        this.awaitsPrimary = awaitsPrimary;
    }

    /**
     * {@return the error of a call that has changed nothing}
     *
     * @param kind the kind of failure
     * @param message the reason
     */
    public static RondoException of(ErrorKind kind, String message) {
        return new RondoException(Objects.requireNonNull(kind), Objects.requireNonNull(message));
    }

    /**
     * {@return the error of a write that may have happened}
     *
     * @param kind usually {@link ErrorKind#UNKNOWN}, {@link ErrorKind#NO_ANSWER} or {@link ErrorKind#CONNECTION_LOST}
     * @param message the reason
     */
    public static RondoException outcomeUnknown(ErrorKind kind, String message) {
        return of(kind, message).withOutcomeUnknown(true);
    }

    /**
     * {@return an error for which {@link #isStandbyRefusal} is true}
     *
     * @param message the reason
     */
    public static RondoException standbyRefusal(String message) {
        return standbyRefusal(Objects.requireNonNull(message), false);
    }

    static RondoException standbyRefusal(String reason, boolean hasOtherSites) {
        return new RondoException(ErrorKind.REJECTED, reason, null, false, 0, true, hasOtherSites);
    }

    static RondoException moved() {
        String reason = "not sent: the client has moved to another site";
        return new RondoException(ErrorKind.NOT_SENT, reason, null, false, 0, false, true);
    }

    /** The error of a call that has waited for its quota, and that no node has refused. */
    static RondoException overQuota() {
        return new RondoException(ErrorKind.BUSY, "not sent: " + reasonOf(ErrorKind.BUSY, Limits.RATE_DELAY_MIN));
    }

    static RondoException refusal(ErrorKind kind) {
        return new RondoException(kind, "refused: " + kind.refusal);
    }

    static RondoException refusal(ErrorKind kind, String address, long retryAfter) {
        return new RondoException(kind, address + ": refused: " + reasonOf(kind, retryAfter), null, false, retryAfter);
    }

    /** A refusal because of a quota differs from the others only by its delay. */
    private static String reasonOf(ErrorKind kind, long retryAfter) {
        boolean isLasting = retryAfter == 10_000 * Limits.MILLISECOND;
        if (kind == ErrorKind.BUSY && isLasting) {
            return "the user is suspended; an admin ends that with `rondo user resume`";
        }
        if (kind == ErrorKind.BUSY && Limits.RATE_DELAY_MIN <= retryAfter) {
            return "the user has exceeded its quota, which `rondo quota list` shows; try later";
        }
        if (kind == ErrorKind.DISK_FULL && isLasting) {
            return "the keyspace has reached its quota and accepts only deletes";
        }
        return kind.refusal;
    }

    static void check(boolean isValid, String format, Object found) {
        if (!isValid) {
            throw new RondoException(ErrorKind.BAD_INPUT, format.formatted(found));
        }
    }

    /** {@return the kind of failure} */
    public ErrorKind kind() {
        return kind;
    }

    /** {@return true if a write may have happened or may still happen, and false if nothing has changed} */
    public boolean isOutcomeUnknown() {
        return isOutcomeUnknown;
    }

    /**
     * {@return true if a cluster has refused because it is not the primary} The kind is {@link ErrorKind#REJECTED}. The
     * error is retryable only for a client of several sites, which throws it if none becomes the primary in time.
     */
    public boolean isStandbyRefusal() {
        return isStandbyRefusal;
    }

    /** {@return whether the same call may succeed later} After an unknown outcome, a retry may write twice. */
    public boolean isRetryable() {
        return kind.retry != ErrorKind.Retry.NEVER || awaitsPrimary;
    }

    /** {@return the delay that the node asked for before a retry, or zero} */
    public Duration retryAfter() {
        return Duration.ofNanos(retryAfter);
    }

    /**
     * {@return a copy of this error with another {@link #retryAfter}}
     *
     * @param delay not negative
     */
    public RondoException withRetryAfter(Duration delay) {
        check(!delay.isNegative(), "a delay must not be negative, not %s", delay);
        return copy(isOutcomeUnknown, Options.nanos(delay));
    }

    /** True if nothing has changed, and the retry counts neither as an attempt nor against the budget. */
    boolean awaitsPrimary() {
        return awaitsPrimary;
    }

    boolean isRateRefusal() {
        return kind == ErrorKind.BUSY && Limits.RATE_DELAY_MIN <= retryAfter && retryAfter <= Limits.RATE_DELAY_MAX;
    }

    /** True if an attempt came too late to say anything about the request. */
    boolean isOutOfTime() {
        return kind == ErrorKind.NOT_SENT || kind == ErrorKind.DEADLINE_PASSED;
    }

    boolean isOtherCluster() {
        return getCause() instanceof OtherCluster;
    }

    /** Whether a connection has got no socket. */
    boolean isShortage() {
        return getCause() instanceof SocketBudget.Shortage;
    }

    /** Returns a copy, which has the stack trace of the current thread. */
    RondoException withOutcomeUnknown(boolean isUnknown) {
        return copy(isUnknown, retryAfter);
    }

    private RondoException copy(boolean isUnknown, long delay) {
        return new RondoException(kind, reason, getCause(), isUnknown, delay, isStandbyRefusal, awaitsPrimary);
    }
}
