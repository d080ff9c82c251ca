package rondo.client;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.channels.SelectionKey;
import java.nio.channels.Selector;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.List;
import java.util.Queue;
import java.util.TreeSet;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicReferenceFieldUpdater;
import java.util.concurrent.locks.LockSupport;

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
 *   │  ╰──another task, or no borrower for a while────╯  ╰──the call has ended─────╯  │
 *   ╰──another task, the borrower is interrupted or fails, or the loop stops──────────╯
 * </pre>
 *
 * <ol>
 *   <li>Only {@link #runner} touches the state. Each change of that field publishes the state to the next runner.
 *   <li>The loop becomes vacant only while no call is active, so no caller waits for a vacant loop.
 *   <li>A submitter adds its task and then reads the runner. A thread that vacates the loop clears the runner and then
 *       reads the tasks. So one of them alerts the I/O thread.
 *   <li>A borrower runs no task of another thread. Its stack may overflow at any method call, and that must harm no
 *       other call.
 *   <li>After anything is thrown in a turn, no data structure of the loop is trusted. The I/O thread replaces timers,
 *       sockets and the host's state, and a new {@link #era} begins. Submitted tasks are kept.
 * </ol>
 */
final class EventLoop {
    private static final long ORIGIN = System.nanoTime() - Limits.LEASE_MAX;
    private static final AtomicReferenceFieldUpdater<EventLoop, Thread> RUNNER =
            AtomicReferenceFieldUpdater.newUpdater(EventLoop.class, Thread.class, "runner");

    final Selector selector;
    final Thread thread;
    /** Counts the recoveries. The timers, deferred tasks and sockets of earlier eras are gone. */
    int era;

    private final Host host;
    private final Workers workers;
    /** The thread that runs the turns, or null while the loop is vacant. */
    private volatile Thread runner;
    private final Queue<Runnable> submitted = new ConcurrentLinkedQueue<>();
    private final Queue<Runnable> urgent = new ConcurrentLinkedQueue<>();
    private final AtomicBoolean isAwake = new AtomicBoolean(true);
    private Queue<Runnable> deferred = new ArrayDeque<>();
    private TreeSet<Timer> timers = new TreeSet<>();
    /** The signals of the blocking callers whose calls have ended in this turn. */
    private final List<CompletableFuture<Void>> signals = new ArrayList<>();
    private long timersCreated;
    /** What was thrown in a turn, until the I/O thread has recovered. */
    private Throwable failure;
    private volatile boolean wasBorrowed;
    private volatile boolean isStopping;

    /** The owner of the state that the loop runs. Only {@link #hasCalls} is also called by borrowers. */
    interface Host {
        boolean hasCalls();

        void afterTurn();

        /** Replaces its state, which an unfinished turn may have left inconsistent. */
        void recover(Throwable failure);

        void onStopped();
    }

    /** The attachment of a socket's key. */
    interface Handler {
        void onReady();
    }

    record Timer(long at, long number, Runnable task) implements Comparable<Timer> {
        @Override
        public int compareTo(Timer other) {
            return at != other.at ? Long.compare(at, other.at) : Long.compare(number, other.number);
        }
    }

    EventLoop(Host host, Workers workers) {
        this.host = host;
        this.workers = workers;
        try {
            selector = Selector.open();
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
        thread = Workers.daemon("rondo-io", this::run);
        runner = thread;
    }

    /** Monotonic nanoseconds. The time 0 is long past. */
    static long now() {
        return System.nanoTime() - ORIGIN;
    }

    /** Runs a task on the I/O thread, unless the loop stops first. Any thread may call this. */
    void submit(Runnable task) {
        enqueue(submitted, task);
    }

    /** Like {@link #submit}, but ahead of the tasks that wait. */
    void submitUrgent(Runnable task) {
        enqueue(urgent, task);
    }

    /**
     * Like {@link #submit}, for a caller that then waits for {@code call}. If the loop is vacant, this thread runs it
     * until the call has ended or the I/O thread must take over.
     */
    void submitOrRun(Runnable task, Future<?> call) {
        Thread caller = Thread.currentThread();
        if (runner != null || isVirtual(caller) || !RUNNER.compareAndSet(this, null, caller)) {
            submit(task);
            return;
        }
        Thread next = thread;
        try {
            task.run();
            runDeferred();
            while (!call.isDone() && !caller.isInterrupted() && !isStopping && !hasTasks()) {
                turn(false);
            }
            sendSignals();
            next = host.hasCalls() ? thread : null;
        } catch (Throwable thrown) {
            // The stack may be full, so these blocks call no method. The I/O thread polls the runner.
            failure = thrown;
            throw thrown;
        } finally {
            wasBorrowed = true;
            runner = next;
        }
        if (next != null || hasTasks() || isStopping) {
            LockSupport.unpark(thread);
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
        return runner == Thread.currentThread();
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

    private void enqueue(Queue<Runnable> queue, Runnable task) {
        if (isStopping) {
            return;
        }
        queue.add(task);
        if (runner == null) {
            LockSupport.unpark(thread);
        }
        if (!isAwake.getAndSet(true)) {
            try {
                selector.wakeup();
            } catch (StackOverflowError overflow) {
                // Otherwise the next submitters would rely on this wake-up.
                isAwake.set(false);
                throw overflow;
            }
        }
    }

    private boolean hasTasks() {
        return !submitted.isEmpty() || !urgent.isEmpty();
    }

    private void run() {
        while (!isStopping) {
            try {
                recoverIfFailed();
                // An interrupt from the program would turn each select into a busy loop.
                Thread.interrupted();
                turn(true);
                host.afterTurn();
                if (signals.size() == 1 && !host.hasCalls() && !hasTasks()) {
                    lend();
                } else {
                    sendSignals();
                }
            } catch (Throwable thrown) {
                failure = thrown;
                LockSupport.parkNanos(Limits.RECOVERY_PAUSE);
            }
        }
        try (selector) {
            try {
                recoverIfFailed();
            } finally {
                host.onStopped();
                sendSignals();
                submitted.clear();
            }
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    private void recoverIfFailed() {
        if (failure == null) {
            return;
        }
        era++;
        timers = new TreeSet<>();
        deferred = new ArrayDeque<>();
        selector.selectedKeys().clear();
        for (SelectionKey key : List.copyOf(selector.keys())) {
            key.cancel();
            // Closing waits for the socket's locks, one of which a failed borrower may never release.
            workers.run(() -> Transport.close(key.channel()));
        }
        host.recover(failure);
        sendSignals();
        failure = null;
    }

    /** Leaves the loop vacant for the caller that waits for the only signal. Returns when this thread has it again. */
    private void lend() {
        CompletableFuture<Void> signal = signals.remove(0);
        wasBorrowed = true;
        runner = null;
        try {
            signal.complete(null);
        } finally {
            while (runner != thread) {
                boolean isNeeded = !wasBorrowed || hasTasks() || isStopping;
                if (!isNeeded || !RUNNER.compareAndSet(this, null, thread)) {
                    wasBorrowed = false;
                    LockSupport.parkNanos(Limits.VACANCY_CHECK_INTERVAL);
                }
            }
        }
    }

    private void turn(boolean runsTasks) {
        isAwake.set(false);
        long wait = timers.isEmpty() ? Limits.SECOND : timers.first().at - now();
        try {
            if (wait > 0 && !hasTasks()) {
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
        selector.selectedKeys().forEach(key -> ((Handler) key.attachment()).onReady());
        selector.selectedKeys().clear();
        if (runsTasks && hasTasks()) {
            runTasks();
        }
        while (!timers.isEmpty() && timers.first().at <= now) {
            timers.pollFirst().task.run();
        }
        runDeferred();
    }

    private void runTasks() {
        if (!urgent.isEmpty()) {
            while (!urgent.isEmpty()) {
                urgent.remove().run();
            }
            // This writes their requests.
            runDeferred();
        }
        long endAt = now() + Limits.TASKS_TIME_PER_TURN_MAX;
        for (int i = 0; i < Limits.TASKS_PER_TURN_MAX && !submitted.isEmpty() && (i == 0 || now() < endAt); i++) {
            submitted.remove().run();
        }
    }

    private void runDeferred() {
        while (!deferred.isEmpty()) {
            deferred.remove().run();
        }
    }

    private void sendSignals() {
        for (int i = 0; i < signals.size(); i++) {
            signals.get(i).complete(null);
        }
        signals.clear();
    }

    /** A virtual thread would block its carrier in the selector. Java 17 lacks {@code Thread.isVirtual}. */
    private static boolean isVirtual(Thread caller) {
        return caller.getClass().getName().endsWith("VirtualThread");
    }
}
