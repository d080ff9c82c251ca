package rondo.client;

/**
 * Decides how many items a client may send while it is over its quota ("Rules for clients" in docs/spec/wire.md).
 *
 * <pre>
 * inactive ──rate refusal──► pause ──► window ──1.5 s without a rate refusal──► inactive
 *                              ▲         │
 *                              ╰─────────╯ rate refusal of this generation
 * </pre>
 */
final class QuotaWindow {
    /** Counts the pauses. */
    long generation;
    long pausedUntil;
    long activeUntil;
    private double window;
    /** The unanswered items that were sent in this generation. */
    private long unanswered;
    /** The items that were admitted since the last pause began. */
    private long admitted;

    boolean isActive(long now) {
        return now < activeUntil;
    }

    /** Returns the number of further items that the window has space for. */
    int space(long now) {
        if (!isActive(now)) {
            return Integer.MAX_VALUE;
        }
        return now < pausedUntil ? 0 : (int) Math.max(Math.ceil(window - unanswered), 0);
    }

    void onSent(int items) {
        unanswered += items;
    }

    /** Records the end of a request. Items without an answer, and those with a rate refusal, are not admitted. */
    void onEnded(long sentIn, int items, int admittedItems) {
        unanswered -= sentIn == generation ? items : 0;
        admitted += admittedItems;
        window += admittedItems / 2.0;
    }

    void onRefusal(long sentIn, long delay, long now) {
        boolean wasActive = isActive(now);
        if (sentIn == generation || !wasActive) {
            // The items of an unlimited time say nothing about the quota.
            window = wasActive ? Math.max(admitted / 4, 1) : 1;
            pausedUntil = Math.max(pausedUntil, now + Math.min(delay, Limits.QUOTA_PAUSE_MAX));
            generation++;
            unanswered = 0;
            admitted = 0;
        }
        activeUntil = now + Limits.QUOTA_MEMORY;
    }
}
