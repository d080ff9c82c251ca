package rondo.client;

import static rondo.client.EventLoop.now;

import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;

/** Admits calls within the client's limits, and knows those in progress. Any thread may admit one. */
final class Calls {
    final MemoryBudget memory;
    /** The number of calls that have begun on the loop and are not complete. Only the loop's runner may use it. */
    int active;
    /** Set together with {@link OpenCall#isAbandoned}. */
    volatile boolean hasAbandoned;
    volatile boolean isClosed;

    /** Their numbers hash faster than their futures. */
    private final Map<Long, OpenCall<?>> open = new ConcurrentHashMap<>();
    private final AtomicLong created = new AtomicLong();
    /** The ends of tasks that consist of more than one call. */
    private final Set<Future<?>> tasks = ConcurrentHashMap.newKeySet();
    private volatile boolean isDraining;

    Calls(long memoryBytes) {
        memory = new MemoryBudget(memoryBytes);
    }

    long nextNumber() {
        return created.incrementAndGet();
    }

    /** Returns why the call is refused, or null. A blocking caller waits for memory until its deadline. */
    RondoException admit(OpenCall<?> call, boolean mayWait) {
        if (call.pending.admission() != Admission.URGENT && open.size() >= Limits.CALLS_MAX) {
            String reason = "the client has " + Limits.CALLS_MAX + " calls in progress: wait for some to complete";
            return new RondoException(ErrorKind.NOT_SENT, reason);
        }
        // The call is registered before the flags are read, so a close either sees it or is seen.
        open.put(call.number, call);
        Admission admission = call.pending.admission();
        boolean isLate = isClosed || isDraining && (admission == Admission.NEW || admission == Admission.EVENT);
        RondoException refusal = isLate ? Cluster.closed() : takeMemory(call, mayWait);
        if (refusal != null) {
            call.forget();
        }
        return refusal;
    }

    void remove(OpenCall<?> call) {
        open.remove(call.number);
    }

    /** Makes a draining close wait for a task of several calls, or throws if the client is closing. */
    void admitTask(CompletableFuture<?> end) {
        track(end);
        if (isClosed || isDraining) {
            end.cancel(false);
            throw Cluster.closed();
        }
    }

    /** Makes a draining close wait for a future. */
    void track(CompletableFuture<?> end) {
        tasks.add(end);
        end.whenComplete((value, error) -> tasks.remove(end));
    }

    RondoException outOfMemory() {
        String reason = "requests and undelivered replies fill the client's memory limit of " + memory.limit
                + " bytes: wait for some calls to complete, or raise memoryLimit()";
        return new RondoException(ErrorKind.NOT_SENT, reason);
    }

    void refuseNewCalls() {
        isDraining = true;
    }

    /** Returns false if calls are still in progress at the deadline. */
    boolean awaitDrained(long deadline) throws InterruptedException {
        while (!tasks.stream().allMatch(Future::isDone) || open.values().stream()
                .anyMatch(call -> call.pending.admission() != Admission.EVENT && !call.isDelivered())) {
            if (deadline <= now()) {
                return false;
            }
            TimeUnit.NANOSECONDS.sleep(Math.min(deadline - now(), Limits.DRAIN_CHECK_INTERVAL));
        }
        return true;
    }

    /** Ends the calls that their threads have admitted and perhaps never submitted. It runs on the loop. */
    void endAbandoned() {
        hasAbandoned = false;
        open.values().stream().filter(call -> call.isAbandoned).forEach(call -> {
            call.cancel(false);
            if (!call.isActive) {
                call.abort(new RondoException(ErrorKind.NOT_SENT, "the calling thread has failed"));
            }
        });
    }

    /** Fails the calls whose state on the loop is lost. Those that have not begun are unaffected. */
    void abortActive(RondoException reason) {
        open.values().stream().filter(call -> call.isActive).forEach(call -> call.abort(reason));
        active = 0;
    }

    void close() {
        isClosed = true;
        open.values().forEach(call -> {
            call.abort(Cluster.closed());
            call.releaseMemory();
        });
    }

    private RondoException takeMemory(OpenCall<?> call, boolean mayWait) {
        long bytes = Math.min(call.pending.bytes(), memory.callBytesMax());
        if (bytes == 0 || call.pending.admission() == Admission.URGENT) {
            return null;
        }
        try {
            if (!memory.takeForRequest(bytes) && !(mayWait && memory.awaitForRequest(bytes, call.pending.deadline()))) {
                return outOfMemory();
            }
        } catch (InterruptedException interruption) {
            return Pending.interrupted();
        }
        call.bytes = bytes;
        return isClosed ? Cluster.closed() : null;
    }
}
