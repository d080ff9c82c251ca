package rondo.client;

import java.nio.ByteBuffer;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;
import rondo.client.Topology.KeyspaceInfo;

/**
 * A read-modify-write that loses no concurrent write. Siblings are replaced with the version of the read. A register is
 * written only if it is unchanged, and otherwise read again.
 */
final class Update<V> {
    private final Requests<?, V> requests;
    private final byte[] key;
    private final Function<List<V>, Optional<V>> merge;
    private final long deadline;
    private boolean isRegister;
    private Optional<V> merged;
    private int conflicts;

    <K> Update(Requests<K, V> requests, K key, Function<List<V>, Optional<V>> merge) {
        // A repetition has the same version, so at worst it stores the value twice, as two siblings.
        this.requests = requests.with(requests.options().repeatable());
        this.key = requests.key(key);
        this.merge = merge;
        this.deadline = requests.deadline();
    }

    Optional<V> await() {
        check(requests.info(deadline).await());
        while (!write(read().await()).await()) {
            pause().await();
        }
        return merged;
    }

    /** Cancelling the future prevents the steps that have not begun. */
    CompletableFuture<Optional<V>> async() {
        CompletableFuture<Optional<V>> future = new CompletableFuture<>();
        repeatAfter(requests.info(deadline).async().thenAccept(this::check), future);
        return future;
    }

    private void repeatAfter(CompletableFuture<?> before, CompletableFuture<Optional<V>> future) {
        before.thenCompose(ready -> read().async())
                .thenCompose(read -> future.isDone() ? CompletableFuture.completedFuture(true) : write(read).async())
                .thenAccept(isWritten -> {
                    if (isWritten) {
                        future.complete(merged);
                    } else {
                        repeatAfter(pause().async(), future);
                    }
                })
                .exceptionally(error -> {
                    future.completeExceptionally(error.getCause());
                    return null;
                });
    }

    private void check(KeyspaceInfo info) {
        if (info.isLastWriteWins()) {
            throw new RondoException(ErrorKind.REJECTED,
                    "an update could lose a concurrent write, because the last write "
                            + "wins in this keyspace; use a keyspace of siblings or of registers");
        }
        isRegister = info.hasRegisters();
    }

    private Pending<?, Answer> read() {
        return requests.one(Operation.get(key), deadline, Answer::orThrow);
    }

    /** The result is false if the register has changed since the read. */
    private Pending<?, Boolean> write(Answer read) {
        var distinct = read.values().stream().map(ByteBuffer::wrap).distinct().map(ByteBuffer::array).toList();
        merged = merge.apply(distinct.stream().map(requests.values().decode()).toList());
        byte[] value = merged.map(requests::value).orElse(null);
        if (value == null && distinct.isEmpty()) {
            // Without a version, a delete would remove values that were written since the read.
            return new Pending<Void, Boolean>(requests.cluster(), false, future -> future.complete(null), none -> true);
        }
        boolean isFirst = isRegister && distinct.isEmpty();
        Operation write = isFirst ? Operation.replace(key, null, value) : Operation.write(key, value, read.version());
        return requests.one(write, deadline, answer -> answer.orThrow().status() != Answer.CONFLICT);
    }

    private Pending<?, Void> pause() {
        long until = EventLoop.now()
                + RetryPolicy.jittered(Limits.CONFLICT_BACKOFF_FIRST, conflicts++, Limits.CONFLICT_BACKOFF_MAX);
        if (until >= deadline) {
            throw new RondoException(ErrorKind.BUSY, "other clients keep changing the key");
        }
        Cluster cluster = requests.cluster();
        return new Pending<Void, Void>(
                cluster, false, future -> cluster.loop.schedule(until, () -> future.complete(null)), none -> none);
    }
}
