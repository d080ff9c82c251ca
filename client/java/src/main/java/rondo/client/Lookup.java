package rondo.client;

import java.io.IOException;
import java.util.concurrent.Callable;
import java.util.concurrent.Future;
import java.util.function.BiConsumer;
import java.util.function.Consumer;

/** Runs a blocking step of connecting on a worker, and returns its result to the loop within a time limit. */
final class Lookup<T> {
    private final EventLoop loop;
    private final int era;
    private final BiConsumer<T, Throwable> caller;
    private final Consumer<T> discard;
    private EventLoop.Timer timer;
    private Future<?> work;
    private volatile boolean isOver;
    /** The result on its way to the loop. The first thread that takes it must use or discard it. */
    private T result;

    /** {@code caller} gets a result or a failure. {@code discard} gets a result that comes too late. */
    Lookup(EventLoop loop, BiConsumer<T, Throwable> caller, Consumer<T> discard) {
        this.loop = loop;
        this.era = loop.era;
        this.caller = caller;
        this.discard = discard;
    }

    void start(Workers workers, String what, Callable<T> step) {
        timer = loop.schedule(EventLoop.now() + Limits.LOOKUP_TIMEOUT, () -> {
            cancel();
            caller.accept(null, new IOException(what + " has taken more than 20 s"));
        });
        work = workers.submit(() -> {
            try {
                put(step.call());
                loop.submit(() -> finish(null));
            } catch (Throwable thrown) {
                loop.submit(() -> finish(thrown));
            }
        });
    }

    /** Ends it without a call of its caller. */
    void cancel() {
        loop.cancel(timer);
        isOver = true;
        work.cancel(true);
        discardResult();
    }

    private void finish(Throwable failure) {
        if (isOver || era != loop.era) {
            discardResult();
            return;
        }
        loop.cancel(timer);
        caller.accept(take(), failure);
    }

    private void put(T value) {
        synchronized (this) {
            result = value;
        }
        if (isOver) {
            discardResult();
        }
    }

    private synchronized T take() {
        T taken = result;
        result = null;
        return taken;
    }

    private void discardResult() {
        T late = take();
        if (late != null) {
            discard.accept(late);
        }
    }
}
