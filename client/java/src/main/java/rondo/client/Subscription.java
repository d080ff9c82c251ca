package rondo.client;

import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.function.Function;

/**
 * The events of a watch or a feed, for one consumer. It sends no further requests while an event is not taken, and
 * keeps about 16 MiB of events at most.
 *
 * <p>While too few replicas answer, a wait fails with a {@linkplain RondoException#isRetryable retryable} error, once
 * per timeout of the keyspace. The next wait continues without a gap, as it does after a timeout, an interrupt or a
 * cancellation. Other errors of the cluster end the subscription.
 *
 * @param <E> the type of events
 */
public final class Subscription<E> implements AutoCloseable {
    private final Follower follower;
    private final Function<FeedEvent<byte[], byte[]>, E> convert;
    /** The request for the next event. It outlives a wait that ends early. */
    private CompletableFuture<FeedEvent<byte[], byte[]>> asked;
    /** The future that the last {@link #nextAsync} has returned. */
    private CompletableFuture<E> promised = CompletableFuture.completedFuture(null);

    Subscription(Follower follower, Function<FeedEvent<byte[], byte[]>, E> convert) {
        this.follower = follower;
        this.convert = convert;
    }

    /** {@return the next event} It waits without a limit. */
    public E next() {
        return poll(Duration.ofNanos(Long.MAX_VALUE)).orElseThrow();
    }

    /**
     * {@return the next event, if one arrives in time}
     *
     * @param timeout how long to wait
     */
    public Optional<E> poll(Duration timeout) {
        Pending.checkThread(follower.cluster);
        try {
            FeedEvent<byte[], byte[]> event = ask().get(Options.nanos(timeout), TimeUnit.NANOSECONDS);
            setAsked(null);
            return Optional.of(convert.apply(event));
        } catch (ExecutionException failed) {
            setAsked(null);
            throw Pending.rethrown(failed.getCause());
        } catch (InterruptedException interruption) {
            throw Pending.interrupted();
        } catch (TimeoutException none) {
            return Optional.empty();
        }
    }

    /** {@return the next event, as a future} It fails unless the previous one is completed or cancelled. */
    public synchronized CompletableFuture<E> nextAsync() {
        if (!promised.isDone()) {
            return CompletableFuture.failedFuture(stillPromised());
        }
        var raw = ask();
        CompletableFuture<E> future = new CompletableFuture<>();
        promised = future;
        raw.whenComplete((event, error) -> Pending.onCallbacks(follower.cluster, () -> deliver(raw, future)));
        return future;
    }

    /** Ends the subscription. A wait in progress fails with {@link ErrorKind#CLOSED}. */
    @Override
    public void close() {
        follower.close();
    }

    private void deliver(CompletableFuture<FeedEvent<byte[], byte[]>> raw, CompletableFuture<E> future) {
        if (future.isDone()) {
            return;
        }
        E event = null;
        Throwable failure = null;
        try {
            event = convert.apply(Pending.join(raw));
        } catch (RuntimeException | Error thrown) {
            failure = thrown;
        }
        synchronized (this) {
            if (future.isDone()) {
                return;
            }
            // The consumer's callback runs within `complete`, and may ask for the next event.
            asked = null;
        }
        if (!(failure == null ? future.complete(event) : future.completeExceptionally(failure))) {
            setAsked(raw);
        }
    }

    private synchronized CompletableFuture<FeedEvent<byte[], byte[]>> ask() {
        if (!promised.isDone()) {
            throw stillPromised();
        }
        if (asked == null) {
            asked = new Pending<FeedEvent<byte[], byte[]>, E>(
                    follower.cluster, Admission.EVENT, follower::demand, convert).submit();
        }
        return asked;
    }

    private static IllegalStateException stillPromised() {
        return new IllegalStateException("the future of the previous event has not completed");
    }

    private synchronized void setAsked(CompletableFuture<FeedEvent<byte[], byte[]>> request) {
        asked = request;
    }
}
