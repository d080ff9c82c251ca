package rondo.client;

import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;

/**
 * Counts the bytes that calls hold. Requests are admitted while less than half of the limit is used, which leaves space
 * for their replies. One call counts for at most a quarter, so that a batch of any size runs beside other calls.
 */
final class MemoryBudget {
    final long limit;
    private final AtomicLong used = new AtomicLong();
    private volatile int waiters;

    MemoryBudget(long limit) {
        this.limit = limit;
    }

    long callBytesMax() {
        return limit / 4;
    }

    boolean takeForRequest(long bytes) {
        return takeBelow(limit / 2, bytes);
    }

    boolean takeForReply(long bytes) {
        return takeBelow(limit, bytes);
    }

    /** Like {@link #takeForRequest}, but waits for space until the deadline. */
    synchronized boolean awaitForRequest(long bytes, long deadline) throws InterruptedException {
        waiters++;
        try {
            while (!takeForRequest(bytes)) {
                long left = deadline - EventLoop.now();
                if (left <= 0) {
                    return false;
                }
                TimeUnit.NANOSECONDS.timedWait(this, left);
            }
            return true;
        } finally {
            waiters--;
        }
    }

    void release(long bytes) {
        if (used.addAndGet(-bytes) < limit / 2 && waiters > 0) {
            synchronized (this) {
                notifyAll();
            }
        }
    }

    private boolean takeBelow(long bound, long bytes) {
        for (long seen; (seen = used.get()) < bound; ) {
            if (used.compareAndSet(seen, seen + bytes)) {
                return true;
            }
        }
        return false;
    }
}
