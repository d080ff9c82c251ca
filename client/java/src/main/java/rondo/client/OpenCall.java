package rondo.client;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicLongFieldUpdater;

/**
 * A call in progress: the task that begins it on the loop, and its undecoded result. It completes on the loop, so no
 * code of the program may depend on it.
 *
 * <p>Cancelling it only stops further attempts. It counts against the client's limits until the loop has completed it
 * too, because the loop holds its memory until then.
 */
final class OpenCall<R> extends CompletableFuture<R> implements Runnable {
    @SuppressWarnings("rawtypes")
    private static final AtomicLongFieldUpdater<OpenCall> BYTES =
            AtomicLongFieldUpdater.newUpdater(OpenCall.class, "bytes");

    final Pending<R, ?> pending;
    final Long number;
    /** Wakes a blocking caller. Null for other calls. */
    CompletableFuture<Void> signal;
    /** Completes the future of an asynchronous caller. Null for other calls. */
    Delivery<R, ?> delivery;
    /** The bytes that it has taken from the memory budget. */
    volatile long bytes;
    /** True while all its operations wait for the quota, and none may have written. */
    volatile boolean isHeldBack;
    /** Set if the calling thread has failed between admitting the call and submitting it. */
    volatile boolean isAbandoned;
    /** True from its beginning on the loop until its completion. */
    boolean isActive;
    private boolean isHandedOver;

    OpenCall(Pending<R, ?> pending) {
        this.pending = pending;
        this.number = calls().nextNumber();
    }

    @Override
    public void run() {
        if (isDone()) {
            end();
            return;
        }
        calls().active++;
        isActive = true;
        pending.begin().accept(this);
    }

    @Override
    public boolean complete(R value) {
        boolean isFirst = super.complete(value);
        end();
        return isFirst;
    }

    @Override
    public boolean completeExceptionally(Throwable error) {
        boolean isFirst = super.completeExceptionally(error);
        end();
        return isFirst;
    }

    /** Fails the call, whatever its requests are doing. */
    void abort(RondoException reason) {
        completeExceptionally(reason.withOutcomeUnknown(pending.mayWrite() && isActive && !isHeldBack));
    }

    /** Counts a reply that must wait for the executor. Returns false if the caller must drop it for lack of memory. */
    boolean keepReply(long replyBytes) {
        MemoryBudget memory = calls().memory;
        long counted = delivery == null ? 0 : Math.min(replyBytes, memory.callBytesMax() - bytes);
        if (counted <= 0) {
            return true;
        }
        boolean fits = memory.takeForReply(counted);
        if (fits) {
            BYTES.addAndGet(this, counted);
        }
        return fits;
    }

    void releaseMemory() {
        if (bytes != 0) {
            calls().memory.release(BYTES.getAndSet(this, 0));
        }
    }

    /** Ends the call's claims on the client's limits. It may be repeated. */
    void forget() {
        releaseMemory();
        calls().remove(this);
    }

    /** Whether the caller has its result, or has left. */
    boolean isDelivered() {
        return delivery != null ? delivery.future.isDone() : isDone();
    }

    /** Each step may be repeated, because the recovery of the loop aborts a call whose end was cut short. */
    private void end() {
        if (signal != null) {
            pending.cluster().loop.signal(signal);
        }
        if (delivery == null || isCancelled()) {
            forget();
        } else if (!isHandedOver) {
            Pending.onCallbacks(pending.cluster(), delivery);
            isHandedOver = true;
        }
        if (isActive) {
            calls().active--;
            isActive = false;
        }
    }

    private Calls calls() {
        return pending.cluster().calls;
    }
}
