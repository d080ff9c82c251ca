package rondo.client;

import java.nio.ByteBuffer;
import java.util.Arrays;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import java.util.function.Function;
import rondo.client.Topology.KeyspaceInfo;

/**
 * A read-modify-write that loses no concurrent write. Siblings are replaced with the version of the read. A register is
 * written only if it is unchanged, and otherwise read again.
 *
 * <p>After a conflict, no change is sent in the reserve of the timeout. A contended update then ends as refused, and
 * not with a last change whose answer comes too late.
 *
 * @param <R> the type of the result
 */
final class Update<R> implements Task<R> {
    private final Requests<?, ?> requests;
    private final byte[] key;
    private final Consumer<KeyspaceInfo> check;
    private final Function<Answer, Step<R>> decide;
    private final long deadline;
    private final long reserve;
    private boolean isRegister;
    private int conflicts;

    /**
     * What follows a read.
     *
     * @param write gets whether the key is a register; null if nothing is written
     * @param result gets the answer to the write, or else the read; it returns null to have the key read again
     */
    private record Step<R>(Function<Boolean, Operation> write, Function<Answer, R> result) {}

    private Update(
            Requests<?, ?> requests, byte[] key, Consumer<KeyspaceInfo> check, Function<Answer, Step<R>> decide) {
        // A repetition has the same version, so at worst it stores the value twice, as two siblings.
        this.requests = requests.with(requests.options().repeatable()).with(Admission.CONTINUED);
        this.key = key;
        this.check = check;
        this.decide = decide;
        this.deadline = requests.deadline();
        this.reserve = RetryPolicy.reserveOf(requests.options().timeout());
    }

    static <K, V> Update<Optional<V>> merging(Requests<K, V> requests, K name, Function<List<V>, Optional<V>> merge) {
        byte[] key = requests.key(name);
        return new Update<>(requests, key, Update::refuseLastWriteWins, read -> {
            var distinct = read.values().stream().map(ByteBuffer::wrap).distinct().map(ByteBuffer::array).toList();
            Optional<V> merged = merge.apply(distinct.stream().map(requests.values().decode()).toList());
            byte[] value = merged.map(requests::value).orElse(null);
            if (value == null && distinct.isEmpty()) {
                // There is nothing to delete.
                return new Step<>(null, same -> merged);
            }
            return new Step<>(
                    isRegister -> isRegister && distinct.isEmpty()
                            ? Operation.replace(key, null, value)
                            : Operation.write(key, value, read.version()),
                    written -> written.status() == Answer.CONFLICT ? null : merged);
        });
    }

    /** A conditional put that reads the register's expiry time, and writes with it if the version is unchanged. */
    static <K, V> Update<Change<V>> keepingExpiry(Requests<K, V> requests, K name, V put, Condition<V> condition) {
        byte[] key = requests.key(name);
        byte[] value = requests.value(put);
        byte[] expected = condition.expected == null ? null : requests.value(condition.expected);
        Function<Answer, Change<V>> change = answer -> answer.change(requests.values());
        return new Update<>(requests, key, info -> {}, read -> {
            if (read.values().size() > 1) {
                throw RondoException.refusal(ErrorKind.OTHER_POLICY);
            }
            if (expected != null && !Arrays.equals(expected, read.value())) {
                return new Step<>(null, change);
            }
            // If the caller's version is still current, it is the one that was read.
            Version version = expected == null ? condition.version : read.version();
            return new Step<>(isRegister -> Operation.change(key, value, Operation.IF_UNCHANGED, null, version),
                    written -> written.status() == Answer.CONFLICT && expected != null ? null : change.apply(written));
        });
    }

    @Override
    public R await() {
        CompletableFuture<Void> end = new CompletableFuture<>();
        requests.cluster().calls.admitTask(end);
        try {
            begin(requests.info(deadline).await());
            for (; ; pause().await()) {
                R result = write(read().await()).await();
                if (result != null) {
                    return result;
                }
            }
        } finally {
            end.complete(null);
        }
    }

    /** Cancelling the future prevents the steps that have not begun. */
    @Override
    public CompletableFuture<R> async() {
        CompletableFuture<R> future = new CompletableFuture<>();
        requests.cluster().calls.admitTask(future);
        repeatAfter(requests.info(deadline).async().thenAccept(this::begin), future);
        return future;
    }

    private void repeatAfter(CompletableFuture<?> before, CompletableFuture<R> future) {
        before.thenCompose(ready -> read().async())
                .thenCompose(read -> future.isDone() ? future : write(read).async())
                .thenAccept(result -> {
                    if (result != null) {
                        future.complete(result);
                    } else if (!future.isDone()) {
                        repeatAfter(pause().async(), future);
                    }
                })
                .exceptionally(error -> {
                    future.completeExceptionally(error.getCause());
                    return null;
                });
    }

    private static void refuseLastWriteWins(KeyspaceInfo info) {
        if (info.isLastWriteWins()) {
            throw new RondoException(ErrorKind.REJECTED,
                    "an update could lose a concurrent write, because the last write "
                            + "wins in this keyspace; use a keyspace of siblings or of registers");
        }
    }

    private void begin(KeyspaceInfo info) {
        check.accept(info);
        isRegister = info.hasRegisters();
    }

    private Pending<?, Answer> read() {
        return requests.one(Operation.get(key), deadline, Answer::orThrow);
    }

    private Pending<?, R> write(Answer read) {
        Step<R> step = decide.apply(read);
        if (step.write == null) {
            return new Pending<Answer, R>(
                    requests.cluster(), Admission.CONTINUED, future -> future.complete(read), step.result);
        }
        if (conflicts > 0) {
            requireTimeAt(EventLoop.now());
        }
        Operation write = step.write.apply(isRegister);
        write.reserve = reserve;
        return requests.with(requests.options().replacing(read))
                .one(write, deadline, step.result.compose(Answer::orThrow));
    }

    private Pending<?, Void> pause() {
        long until = EventLoop.now()
                + RetryPolicy.jittered(Limits.CONFLICT_BACKOFF_FIRST, conflicts++, Limits.CONFLICT_BACKOFF_MAX);
        requireTimeAt(until);
        Cluster cluster = requests.cluster();
        return new Pending<Void, Void>(cluster, Admission.CONTINUED,
                future -> cluster.loop.schedule(until, () -> future.complete(null)), none -> none);
    }

    private void requireTimeAt(long time) {
        if (deadline - reserve <= time) {
            throw new RondoException(ErrorKind.BUSY, "other clients keep changing the key");
        }
    }
}
