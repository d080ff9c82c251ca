package rondo.client;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.channels.Selector;
import java.util.ArrayDeque;
import java.util.Queue;
import java.util.TreeSet;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicReference;
import java.util.concurrent.locks.LockSupport;
import java.util.function.BooleanSupplier;

/**
 * Runs the client's I/O in turns. All state of connections, requests and subscriptions belongs to the thread that runs
 * the turns, and needs no locks.
 *
 * <p>That is usually the I/O thread. But handing a call to it and back costs more than the call itself, unless many
 * calls share the cost. So a lone blocking caller borrows the loop, and runs the turns until its call has ended.
 *
 * <pre>
 * I/O thread ──the only call, a blocking one, ends──► vacant ──a blocking call──► borrowed
 *   ▲  ▲                                              │  ▲                         │  │
 *   │  ╰──another task, or no borrower for a while────╯  ╰──no other call is left──╯  │
 *   ╰──other calls are in progress, the borrower is interrupted, or the loop stops────╯
 * </pre>
 *
 * <ol>
 *   <li>Only {@link #runner} touches the state. Each change of that field publishes the state to the next runner.
 *   <li>The loop becomes vacant only while no call is in progress, so no caller waits for a vacant loop.
 *   <li>A submitter adds its task and then reads the runner. A thread that vacates the loop clears the runner and then
 *       reads the tasks. So one of them alerts the I/O thread.
 * </ol>
 */
final class EventLoop {
    private static final long ORIGIN = System.nanoTime() - Limits.LEASE_MAX;

    final Selector selector;
    final Thread thread;
    /** The thread that runs the turns, or null while the loop is vacant. */
    private final AtomicReference<Thread> runner;
    private final BooleanSupplier hasCalls;
    private final Queue<Runnable> submitted = new ConcurrentLinkedQueue<>();
    private final AtomicBoolean isAwake = new AtomicBoolean(true);
    private final Queue<Runnable> deferred = new ArrayDeque<>();
    private final TreeSet<Timer> timers = new TreeSet<>();
    /** The signals of the blocking callers whose calls have ended in this turn. */
    private final Queue<CompletableFuture<Void>> signals = new ArrayDeque<>();
    private long timersCreated;
    private volatile boolean wasBorrowed;
    private volatile boolean isStopping;

    record Timer(long at, long number, Runnable task) implements Comparable<Timer> {
        @Override
        public int compareTo(Timer other) {
            return at != other.at ? Long.compare(at, other.at) : Long.compare(number, other.number);
        }
    }

    /** {@code atEnd} runs on the I/O thread when the loop is stopped or fails. */
    EventLoop(BooleanSupplier hasCalls, Runnable atEnd) {
        this.hasCalls = hasCalls;
        try {
            selector = Selector.open();
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
        thread = new Thread(() -> run(atEnd), "rondo-io");
        thread.setDaemon(true);
        runner = new AtomicReference<>(thread);
    }

    /** Monotonic nanoseconds. The time 0 is long past. */
    static long now() {
        return System.nanoTime() - ORIGIN;
    }

    /** Runs a task on the loop, unless that stops first. Any thread may call this. */
    void submit(Runnable task) {
        if (isStopping) {
            return;
        }
        submitted.add(task);
        if (runner.get() == null) {
            LockSupport.unpark(thread);
        }
        if (!isAwake.getAndSet(true)) {
            selector.wakeup();
        }
    }

    /**
     * Like {@link #submit}, for a caller that then waits for {@code call}. If the loop is vacant, this thread runs it
     * until the call has ended, the thread is interrupted, or the loop stops.
     */
    void submitOrRun(Runnable task, Future<?> call) {
        Thread caller = Thread.currentThread();
        if (runner.get() != null || isVirtual(caller) || !runner.compareAndSet(null, caller)) {
            submit(task);
            return;
        }
        boolean isIntact = false;
        try {
            task.run();
            runDeferred();
            while (!call.isDone() && !caller.isInterrupted() && !isStopping) {
                sendSignals();
                turn();
            }
            sendSignals();
            isIntact = true;
        } finally {
            if (!isIntact) {
                stop();
            }
            giveBack();
        }
    }

    /** Completes the signal of a blocking caller. The runner does so after its turn, because the caller preempts it. */
    void signal(CompletableFuture<Void> signal) {
        if (isRunner()) {
            signals.add(signal);
        } else {
            signal.complete(null);
        }
    }

    boolean isRunner() {
        return runner.get() == Thread.currentThread();
    }

    /** Runs a task at the end of this turn. */
    void defer(Runnable task) {
        deferred.add(task);
    }

    Timer schedule(long at, Runnable task) {
        Timer timer = new Timer(at, timersCreated++, task);
        timers.add(timer);
        return timer;
    }

    void cancel(Timer timer) {
        if (timer != null) {
            timers.remove(timer);
        }
    }

    void stop() {
        isStopping = true;
        selector.wakeup();
        LockSupport.unpark(thread);
    }

    private void run(Runnable atEnd) {
        try (selector) {
            try {
                while (!isStopping) {
                    turn();
                    if (signals.size() == 1 && !hasCalls.getAsBoolean()) {
                        lend(signals.remove());
                    } else {
                        sendSignals();
                    }
                }
            } finally {
                isStopping = true;
                atEnd.run();
                sendSignals();
            }
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    /** Leaves the loop vacant for the caller that waits for {@code signal}. Returns when this thread has it again. */
    private void lend(CompletableFuture<Void> signal) {
        wasBorrowed = true;
        runner.set(null);
        signal.complete(null);
        while (!isRunner()) {
            boolean isNeeded = !wasBorrowed || !submitted.isEmpty() || isStopping;
            if (!isNeeded || !runner.compareAndSet(null, thread)) {
                wasBorrowed = false;
                LockSupport.parkNanos(Limits.VACANCY_CHECK_INTERVAL);
            }
        }
    }

    private void giveBack() {
        boolean hasWork = hasCalls.getAsBoolean();
        wasBorrowed = true;
        runner.set(hasWork ? thread : null);
        if (hasWork || !submitted.isEmpty() || isStopping) {
            LockSupport.unpark(thread);
        }
    }

    private void turn() {
        isAwake.set(false);
        long wait = timers.isEmpty() ? Limits.SECOND : timers.first().at - now();
        try {
            if (wait > 0 && submitted.isEmpty()) {
                selector.select((wait - 1) / Limits.MILLISECOND + 1);
            } else {
                selector.selectNow();
            }
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
        isAwake.set(true);
        // Timers that become due during this turn wait until the sockets are read again, because a reply may be there.
        long now = now();
        selector.selectedKeys().forEach(key -> ((Connection) key.attachment()).onReady());
        selector.selectedKeys().clear();
        for (int i = 0; i < Limits.TASKS_PER_TURN_MAX && !submitted.isEmpty(); i++) {
            submitted.remove().run();
        }
        while (!timers.isEmpty() && timers.first().at <= now) {
            timers.pollFirst().task.run();
        }
        runDeferred();
    }

    private void runDeferred() {
        while (!deferred.isEmpty()) {
            deferred.remove().run();
        }
    }

    private void sendSignals() {
        while (!signals.isEmpty()) {
            signals.remove().complete(null);
        }
    }

    /** A virtual thread would block its carrier in the selector. Java 17 lacks {@code Thread.isVirtual}. */
    private static boolean isVirtual(Thread caller) {
        return caller.getClass().getName().endsWith("VirtualThread");
    }
}
