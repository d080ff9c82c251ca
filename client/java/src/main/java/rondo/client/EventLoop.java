package rondo.client;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.channels.Selector;
import java.util.ArrayDeque;
import java.util.Queue;
import java.util.TreeSet;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.atomic.AtomicBoolean;

/** The client's I/O thread. All state of connections, requests and subscriptions belongs to it, and needs no locks. */
final class EventLoop {
    private static final long ORIGIN = System.nanoTime() - Limits.LEASE_MAX;

    final Selector selector;
    final Thread thread;
    private final Queue<Runnable> submitted = new ConcurrentLinkedQueue<>();
    private final AtomicBoolean isAwake = new AtomicBoolean(true);
    private final Queue<Runnable> deferred = new ArrayDeque<>();
    private final TreeSet<Timer> timers = new TreeSet<>();
    private long timersCreated;
    private volatile boolean isStopping;

    record Timer(long at, long number, Runnable task) implements Comparable<Timer> {
        @Override
        public int compareTo(Timer other) {
            return at != other.at ? Long.compare(at, other.at) : Long.compare(number, other.number);
        }
    }

    /** {@code atEnd} runs on the thread when it is stopped or fails. */
    EventLoop(Runnable atEnd) {
        try {
            selector = Selector.open();
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
        thread = new Thread(() -> run(atEnd), "rondo-io");
        thread.setDaemon(true);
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
        if (!isAwake.getAndSet(true)) {
            selector.wakeup();
        }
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
    }

    private void run(Runnable atEnd) {
        try (selector) {
            try {
                while (!isStopping) {
                    turn();
                }
            } finally {
                isStopping = true;
                atEnd.run();
            }
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    private void turn() throws IOException {
        isAwake.set(false);
        long wait = timers.isEmpty() ? Limits.SECOND : timers.first().at - now();
        if (wait > 0 && submitted.isEmpty()) {
            selector.select((wait - 1) / Limits.MILLISECOND + 1);
        } else {
            selector.selectNow();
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
        while (!deferred.isEmpty()) {
            deferred.remove().run();
        }
    }
}
