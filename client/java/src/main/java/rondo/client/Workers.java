package rondo.client;

import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.RejectedExecutionException;

/** Runs tasks that may block. Each gets a thread of its own, so none delays another. */
final class Workers {
    private static final String NAME = "rondo-blocking";

    private final ExecutorService pool = Executors.newCachedThreadPool(task -> daemon(NAME, task));

    static Thread daemon(String name, Runnable task) {
        Thread thread = new Thread(task, name);
        thread.setDaemon(true);
        return thread;
    }

    /**
     * Overflows the caller's stack now if it is nearly full. An overflow inside an executor could leave its lock held,
     * and so stop all other threads that use it.
     */
    static void probeStack() {
        descend(Limits.STACK_PROBE_FRAMES);
    }

    /** Also works after {@link #close}, because futures must complete then too. */
    void run(Runnable task) {
        probeStack();
        try {
            pool.execute(task);
        } catch (RejectedExecutionException closed) {
            daemon(NAME, task).start();
        }
    }

    /** Like {@link #run}. Cancelling the future interrupts the task. */
    Future<?> submit(Runnable task) {
        FutureTask<?> future = new FutureTask<>(task, null);
        run(future);
        return future;
    }

    void close() {
        pool.shutdown();
    }

    private static int descend(int frames) {
        return frames == 0 ? 0 : descend(frames - 1) + 1;
    }
}
