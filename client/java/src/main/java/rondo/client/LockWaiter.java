package rondo.client;

import static rondo.client.EventLoop.now;

import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.locks.LockSupport;

/**
 * Waits in the queue of a lock, a linked list in registers. Each waiter watches the key of the one ahead, so a release
 * wakes only the first. The queue only orders the attempts: exclusion does not depend on it.
 */
final class LockWaiter {
    private final Lease lease;
    private final byte[] id = Codec.utf8(Lease.randomId());
    /** The key of the queue, or null if the lock's name is too long to have one. */
    private final byte[] tail;
    /** The id of the predecessor. Until the waiter has joined, it is the last seen value of the tail. */
    private byte[] ahead;
    /** The last seen value of the watched key. */
    private byte[] seen;
    private boolean hasArrived;
    private boolean hasJoined;
    /** When the waiter's own key must be written again; 0 before the first write. */
    private long renewAt;
    private long giveUpAt;
    private int pauses;

    LockWaiter(Lease lease) {
        this.lease = lease;
        byte[] key = new Encoder().bytes(Codec.utf8("rondo:queue:")).bytes(lease.name).toArray();
        tail = key.length <= lease.requests.cluster().limits.keyBytes() ? key : null;
    }

    /** Returns null if another client still holds the lock at the end. {@link #leave} must follow. */
    Lock await(long end) {
        long began = now();
        giveUpAt = end;
        while (now() < giveUpAt) {
            if (Thread.currentThread().isInterrupted()) {
                throw Pending.interrupted();
            }
            try {
                Lock lock = step();
                if (lock != null) {
                    return lock;
                }
            } catch (RondoException error) {
                boolean isTransient =
                        error.isRetryable() || error.isOutcomeUnknown() || error.kind() == ErrorKind.NOT_REMEMBERED;
                // A call that has never had an answer gives up when a holder would.
                if (!isTransient || error.kind() == ErrorKind.CLOSED
                        || !hasArrived && now() - began >= lease.duration) {
                    throw error;
                }
                pause();
            }
        }
        return lease.attempt();
    }

    private Lock step() {
        if (!hasArrived) {
            ahead = tail == null ? null : lease.get(tail).value();
            Lock lock = ahead == null ? lease.attempt() : null;
            hasArrived = true;
            return lock;
        }
        if (!hasJoined && tail != null) {
            join();
            return null;
        }
        // A waiter whose key expires only lets its successor move up.
        keepAlive();
        if (!hasPredecessor()) {
            return lease.mayHold || awaitAbsent(lease.name) ? lease.attempt() : null;
        }
        if (awaitAbsent(keyOf(ahead))) {
            ahead = seen;
            seen = null;
            renewAt = hasPredecessor() ? now() : renewAt;
        }
        return null;
    }

    private void join() {
        // The key must exist before a successor can learn the id.
        RondoException unwritten = keepAlive();
        if (unwritten != null) {
            renewAt = now();
            throw unwritten;
        }
        for (int attempt = 0; attempt < 2; attempt++) {
            Answer joined = lease.tryTo(Operation.replace(tail, ahead, id), Limits.LOCK_QUEUE_TTL);
            // An unknown outcome counts as success, because joining twice could close a cycle.
            hasJoined = joined.error() != null && joined.error().isOutcomeUnknown()
                    || joined.orThrow().status() == Answer.CHANGED;
            if (hasJoined) {
                return;
            }
            ahead = joined.value();
            renewAt = now();
        }
        pause();
    }

    /** Writes the waiter's key if that is due. Returns the error, or null. */
    private RondoException keepAlive() {
        if (now() < renewAt) {
            return null;
        }
        renewAt = now() + Limits.LOCK_WAITER_RENEWAL;
        Operation put = Operation.write(keyOf(id), hasPredecessor() ? ahead : new byte[0], Version.NONE);
        return tail == null ? null : lease.tryTo(put, Limits.LOCK_WAITER_TTL).error();
    }

    /** Returns true when a key is absent, and false when the waiter's own key is due or the wait ends. */
    private boolean awaitAbsent(byte[] key) {
        byte[] value = lease.get(key).value();
        if (value == null) {
            return true;
        }
        lease.holderSeenAt = now();
        var follower = new WatchFollower(
                lease.requests.cluster(), lease.requests.options(), List.of(key), Limits.LOCK_WAITER_RENEWAL);
        try (var watch = new Subscription<>(follower, event -> ((KeyState<byte[], byte[]>) event).entry())) {
            while (value != null) {
                seen = value;
                var entry = watch.poll(Duration.ofNanos(Math.min(renewAt, giveUpAt) - now()));
                if (entry.isEmpty()) {
                    return false;
                }
                value = entry.get().value().orElse(null);
            }
            return true;
        } catch (RondoException error) {
            // While the watch fails, the waiter polls.
            pause();
            return false;
        }
    }

    /** Wakes the successor. Errors are harmless: the key expires, and a tail without a key is skipped. */
    void leave() {
        if (tail != null && renewAt != 0) {
            lease.tryTo(Operation.write(keyOf(id), null, Version.NONE), 0);
            lease.tryTo(Operation.replace(tail, id, hasPredecessor() ? ahead : null), Limits.LOCK_QUEUE_TTL);
        }
    }

    private boolean hasPredecessor() {
        return ahead != null && ahead.length == id.length && !Arrays.equals(ahead, id);
    }

    private void pause() {
        LockSupport.parkNanos(RetryPolicy.jittered(Limits.BACKOFF_FIRST, pauses++, Limits.LOCK_PAUSE_MAX));
    }

    private static byte[] keyOf(byte[] waiter) {
        return new Encoder().bytes(Codec.utf8("rondo:waiter:")).bytes(waiter).toArray();
    }
}
