package rondo.client;

import java.util.function.BooleanSupplier;
import java.util.function.Consumer;
import java.util.function.Supplier;
import rondo.client.Request.Reply;

/** One attempt of a listing or of a subscription's read. It waits at the gate, and repeats after rate refusals. */
final class PacedRead<T> extends QuotaGate.Waiter {
    private final Cluster cluster;
    private final Request<T> request;
    private final Supplier<Aim> aim;
    private final BooleanSupplier isCancelled;
    private final Consumer<Reply<T>> caller;
    private final long began = EventLoop.now();
    /** The latest rate refusal, or null. */
    private Reply<T> refusal;

    PacedRead(Cluster cluster, Request<T> request, Supplier<Aim> aim, BooleanSupplier isCancelled,
            Consumer<Reply<T>> caller) {
        this.cluster = cluster;
        this.request = request;
        this.aim = aim;
        this.isCancelled = isCancelled;
        this.caller = caller;
    }

    void start() {
        if (cluster.gate.isOpenFor(1)) {
            pass(1);
        } else {
            hold();
        }
    }

    private void hold() {
        cluster.gate.hold(this, began, request.deadline(), refusal != null);
    }

    @Override
    boolean pass(int items) {
        long generation = cluster.gate.onSent(1);
        Race.start(cluster, request, aim.get(), isCancelled, reply -> onReply(generation, reply));
        return true;
    }

    @Override
    void expire(RondoException overQuota) {
        caller.accept(new Reply<>(null, null, overQuota));
    }

    private void onReply(long generation, Reply<T> reply) {
        RondoException error = reply.error();
        boolean isRefused = error != null && error.isRateRefusal();
        cluster.gate.onEnded(generation, 1, QuotaGate.isAdmitted(error) ? 1 : 0, isRefused ? error : null);
        refusal = isRefused ? reply : refusal;
        long delay = isRefused && !isCancelled.getAsBoolean()
                ? cluster.retryDelay(error, true, 1, request.deadline(), false)
                : RetryPolicy.NEVER;
        if (error == QuotaGate.RECALLED) {
            hold();
        } else if (delay != RetryPolicy.NEVER) {
            cluster.loop.schedule(EventLoop.now() + delay, this::hold);
        } else {
            caller.accept(refusal != null && error != null && error.isOutOfTime() ? refusal : reply);
        }
    }
}
