package rondo.client;

import static rondo.client.EventLoop.now;

import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.function.Function;
import java.util.function.Supplier;
import rondo.client.Topology.KeyspaceInfo;

/** Prepares the calls that {@link Keyspace} awaits and {@link AsyncKeyspace} returns as futures. */
record Requests<K, V>(Cluster cluster, Admission admission, Options options, Codec<K> keys, Codec<V> values) {
    Requests<K, V> with(Options other) {
        return new Requests<>(cluster, admission, other, keys, values);
    }

    Requests<K, V> with(Admission other) {
        return new Requests<>(cluster, other, options, keys, values);
    }

    Task<Entry<V>> get(K key) {
        return hooked("get", one(Operation.get(key(key)), deadline(), answer -> answer.entry(values)));
    }

    Task<Written> put(K key, V value, Version replaced) {
        return hooked("put", one(Operation.write(key(key), value(value), replaced), deadline(), Answer::written));
    }

    Task<Written> delete(K key, Version replaced) {
        return hooked("delete", one(Operation.write(key(key), null, replaced), deadline(), Answer::written));
    }

    Task<Change<V>> putIf(K key, V value, Condition<V> condition) {
        boolean mustRead = options.keepsExpiry() && condition.code != Operation.IF_ABSENT;
        return hooked("put_if",
                mustRead ? Update.keepingExpiry(this, key, value, condition) : change(key, value(value), condition));
    }

    Task<Change<V>> deleteIf(K key, Condition<V> condition) {
        return hooked("delete_if", change(key, null, condition));
    }

    Task<Optional<V>> update(K key, Function<List<V>, Optional<V>> merge) {
        return hooked("update", Update.merging(this, key, merge));
    }

    Task<Optional<Lock>> tryLock(K name, Duration lease, Duration wait) {
        return hooked("lock", new Acquisition(new Lease(this, key(name), Options.nanos(lease)), Options.nanos(wait)));
    }

    Task<Long> add(K key, long amount) {
        return hooked("add", one(Operation.add(key(key), amount), deadline(), answer -> {
            if (answer.orThrow().status() == Answer.CONFLICT) {
                throw new RondoException(ErrorKind.CONFLICT, "the value is not a 64-bit integer, or the sum overflows");
            }
            Long sum = numberOf(answer.value());
            if (sum == null) {
                throw new RondoException(ErrorKind.PROTOCOL, "the node sent no sum").withOutcomeUnknown(true);
            }
            return sum;
        }));
    }

    Task<List<Result<V>>> batch(List<Op<K, V>> ops) {
        List<Operation> operations = ops.stream()
                .map(op -> op.version == null
                        ? Operation.get(key(op.key))
                        : Operation.write(key(op.key), op.value == null ? null : value(op.value), op.version))
                .toList();
        Task<List<Result<V>>> batch = Call.of(this, operations, deadline(), answers -> {
            List<Result<V>> results = new ArrayList<>(answers.size());
            for (Answer answer : answers) {
                try {
                    boolean isGet = operations.get(results.size()).kind == Opcode.GET;
                    results.add(isGet ? Result.of(answer.entry(values)) : Result.of(answer.written()));
                } catch (RondoException error) {
                    results.add(Result.failed(error));
                }
            }
            return results;
        });
        return hooked("batch", operations.size(), batch,
                results -> results.stream().flatMap(result -> result.error().stream()).findFirst().orElse(null));
    }

    Task<KeyPage<K>> page(K prefix, long cursor) {
        byte[] name = Codec.utf8(options.keyspace());
        NodeLimits.checkSize("prefix", key(prefix), cluster.limits.keyBytes());
        RondoException.check(cursor >= 0, "%d is not the cursor of a page", cursor);
        Encoder body = options.encode(Opcode.KEYS, false).u8(name.length).bytes(name);
        body.u64(cursor).u16(Limits.PAGE_KEYS).sized(key(prefix));
        var request = new Request<>(Opcode.KEYS, body.toArray(), deadline(), Limits.PAGE_KEYS, (in, address) -> {
            cluster.noticeEpoch(Receipt.decode(in).epoch(), null);
            long next = in.u64();
            List<byte[]> page = new ArrayList<>();
            for (int count = in.count(4); count > 0; count--) {
                page.add(in.sized());
            }
            return new KeyPage<>(page, next);
        });
        return hooked("keys", new Pending<KeyPage<byte[]>, KeyPage<K>>(cluster, admission, call -> {
            // A cursor is the top 63 bits of a token.
            attempt(request, cursor << 1, null, 1, call);
        }, page -> new KeyPage<>(page.keys().stream().map(keys.decode()).toList(), page.next())));
    }

    Pending<?, KeyspaceInfo> info(long deadline) {
        return new Pending<KeyspaceInfo, KeyspaceInfo>(cluster, admission, future -> {
            cluster.withKeyspace(options.keyspace(), deadline, future::complete, future::completeExceptionally);
        }, Function.identity());
    }

    <T> Pending<?, T> one(Operation operation, long deadline, Function<Answer, T> convert) {
        return Call.of(this, List.of(operation), deadline, answers -> convert.apply(answers.get(0)));
    }

    /** Has the program's hook, if there is one, observe a task. */
    <T> Task<T> hooked(String operation, Task<T> task) {
        return hooked(operation, 1, task, result -> null);
    }

    long deadline() {
        return now() + options.timeout();
    }

    byte[] key(K key) {
        return Objects.requireNonNull(keys.encode().apply(Objects.requireNonNull(key, "key")));
    }

    byte[] value(V value) {
        return Objects.requireNonNull(values.encode().apply(Objects.requireNonNull(value, "value")));
    }

    /** Returns null unless the bytes are a decimal number. */
    static Long numberOf(byte[] digits) {
        try {
            return digits == null ? null : Long.valueOf(new String(digits, StandardCharsets.US_ASCII));
        } catch (NumberFormatException notANumber) {
            return null;
        }
    }

    private <T> Task<T> hooked(String operation, int items, Task<T> task, Function<T, Throwable> errorOf) {
        CallHook<?> hook = cluster.settings.hook();
        if (hook == null) {
            return task;
        }
        var info = new CallHook.CallInfo(operation, options.keyspace(), items);
        return new HookedTask<>(cluster.calls, hook, info, task, errorOf);
    }

    private Pending<?, Change<V>> change(K key, byte[] value, Condition<V> condition) {
        byte[] expected = condition.expected == null ? null : value(condition.expected);
        Operation change = Operation.change(key(key), value, condition.code, expected, condition.version);
        return one(change, deadline(), answer -> answer.change(values));
    }

    private void attempt(
            Request<KeyPage<byte[]>> request, long token, Peer failedAt, int attempt, OpenCall<KeyPage<byte[]>> call) {
        Supplier<Aim> aim = () -> cluster.aimAt(token, Aim.Preference.after(failedAt));
        Stay stay = cluster.stay;
        new PacedRead<>(cluster, request, aim, call::isDone, reply -> {
            if (reply.error() == null) {
                cluster.retries.budget.onSuccess(attempt);
            }
            // A rate refusal comes here only if there is no time for its delay.
            long delay = reply.error() == null || reply.error().isRateRefusal() || call.isDone()
                    ? RetryPolicy.NEVER
                    : cluster.retryDelay(reply.error(), true, attempt, request.deadline(), false);
            if (delay != RetryPolicy.NEVER) {
                int next = reply.error().awaitsPrimary() ? attempt : attempt + 1;
                cluster.scheduleRetry(stay, delay, () -> attempt(request, token, reply.peer(), next, call));
            } else if (reply.error() == null && !call.keepReply(bytesOf(reply.value()))) {
                call.completeExceptionally(cluster.calls.outOfMemory());
            } else {
                Cluster.complete(call, reply);
            }
        }).start();
    }

    private static long bytesOf(KeyPage<byte[]> page) {
        return page.keys().stream().mapToLong(key -> key.length).sum();
    }
}
