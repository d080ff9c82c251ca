package rondo.client;

import static rondo.client.EventLoop.now;

import java.util.Arrays;
import java.util.HexFormat;
import java.util.function.Function;

/**
 * Takes, renews and releases the key of a lock ("Locks" in docs/spec/wire.md). An interrupt prevents further
 * requests, but a write that has begun is awaited, because it could otherwise take effect after the clean-up.
 */
final class Lease {
    /** The counter from which all locks of a keyspace draw their fencing numbers. */
    private static final byte[] FENCE_KEY = Codec.utf8("rondo:fence");

    final Requests<byte[], byte[]> requests;
    final byte[] name;
    final long duration;
    /** True if the key may have this holder's name. */
    volatile boolean mayHold;
    /** When another client was last seen to hold the lock or to wait for it. */
    volatile long holderSeenAt;
    /** Limits the deadlines of the requests that acquire the lock. */
    long requestsEndBy = Long.MAX_VALUE;
    private final byte[] holder = Codec.utf8("pid " + ProcessHandle.current().pid() + " " + randomId());

    Lease(Requests<?, ?> keyspace, byte[] name, long duration) {
        Options plain = Options.of(keyspace.options().keyspace(), keyspace.options().timeout());
        this.requests = new Requests<>(keyspace.cluster(), Admission.CONTINUED, plain, Codec.BYTES, Codec.BYTES);
        this.name = name;
        this.duration = duration;
        requests.cluster().limits.checkKey(name);
        if (duration < Limits.LEASE_MIN || duration > Limits.LEASE_MAX || Arrays.equals(name, FENCE_KEY)) {
            throw new RondoException(
                    ErrorKind.REJECTED, "a lock needs a lease of 2 s to one day, and another name than rondo:fence");
        }
    }

    static String randomId() {
        return HexFormat.of().toHexDigits(Call.RANDOM.nextLong()) + HexFormat.of().toHexDigits(Call.RANDOM.nextLong());
    }

    void checkKeyspace() {
        Topology.KeyspaceInfo info = requests.info(deadline()).await();
        if (!info.hasRegisters() || info.ttlMax() != 0) {
            throw new RondoException(ErrorKind.REJECTED, "locks need a keyspace of registers without ttl-max: "
                    + "create one with `rondo keyspace create NAME --policy register`");
        }
    }

    /**
     * Takes the key, draws the fencing number, and renews the lease. The renewal proves that the key was held while the
     * number was drawn. Returns null if another client holds the lock.
     */
    Lock attempt() {
        boolean hasTried = mayHold;
        mayHold = true;
        Answer taken = tryTo(Operation.replace(name, null, holder), duration);
        mayHold = taken.error() != null
                ? hasTried || taken.error().isOutcomeUnknown()
                : taken.status() == Answer.CHANGED || Arrays.equals(taken.value(), holder);
        taken.orThrow();
        holderSeenAt = mayHold ? 0 : now();
        Answer key = mayHold ? get(name) : null;
        if (key == null || !Arrays.equals(key.value(), holder)) {
            return null;
        }
        long fence = drawFence(key.detail() * 1000 - duration / 1000);
        long validUntil = now() + usable();
        Stay stay = requests.cluster().stay;
        boolean isRenewed = tryTo(urgent(), renewal(), duration).orThrow().status() == Answer.CHANGED;
        return isRenewed ? Lock.start(this, fence, validUntil, stay) : null;
    }

    /** Undoes what the attempts have left behind. After an error, the keys expire. The waiter may be null. */
    void cleanUp(boolean isAcquired, LockWaiter waiter) {
        requestsEndBy = Long.MAX_VALUE;
        if (!isAcquired && mayHold) {
            tryTo(urgent(), release(), 0);
        }
        if (waiter != null) {
            waiter.leave();
        }
    }

    /** For renewals and releases. */
    Requests<byte[], byte[]> urgent() {
        return requests.with(Admission.URGENT);
    }

    long usable() {
        return duration - Limits.LEASE_MARGIN;
    }

    Operation renewal() {
        return Operation.replace(name, holder, holder);
    }

    Operation release() {
        return Operation.replace(name, holder, null);
    }

    Answer get(byte[] key) {
        return tryTo(Operation.get(key), 0).orThrow();
    }

    /** Returns a failure as an answer. */
    Answer tryTo(Operation operation, long ttl) {
        return tryTo(requests, operation, ttl);
    }

    private Answer tryTo(Requests<?, ?> by, Operation operation, long ttl) {
        if (Thread.currentThread().isInterrupted()) {
            return Answer.failed(Pending.interrupted());
        }
        try {
            var call = by.with(by.options().withTtl(ttl)).one(operation, deadline(), Function.identity());
            return operation.kind.isWrite() ? call.awaitUninterruptibly() : call.await();
        } catch (RondoException error) {
            return Answer.failed(error);
        }
    }

    private long deadline() {
        return Math.min(requests.deadline(), requestsEndBy);
    }

    /**
     * Raises the counter to at least the cluster's time in microseconds, so that the numbers also rise across a
     * restore.
     */
    private long drawFence(long floor) {
        for (Answer counter = get(FENCE_KEY); ; ) {
            Long count = counter.value() == null ? Long.valueOf(0) : Requests.numberOf(counter.value());
            if (count == null || count == Long.MAX_VALUE) {
                throw new RondoException(
                        ErrorKind.REJECTED, "cannot take the lock: the key rondo:fence is not a counter");
            }
            if (count < floor) {
                Operation raise = Operation.replace(FENCE_KEY, counter.value(), Codec.utf8(Long.toString(floor)));
                counter = tryTo(raise, Options.FOREVER).orThrow();
                if (counter.status() == Answer.CHANGED) {
                    return floor;
                }
            } else if (counter.status() == Answer.CHANGED) {
                return count;
            } else {
                counter = tryTo(Operation.add(FENCE_KEY, 1), Options.FOREVER).orThrow();
            }
        }
    }
}
