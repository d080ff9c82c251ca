package rondo.client;

import static rondo.client.EventLoop.now;

import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;
import rondo.client.Topology.KeyspaceInfo;

/** Prepares the calls that {@link Keyspace} awaits and {@link AsyncKeyspace} returns as futures. */
record Requests<K, V>(Cluster cluster, Options options, Codec<K> keys, Codec<V> values) {
    Requests<K, V> with(Options other) {
        return new Requests<>(cluster, other, keys, values);
    }

    Pending<?, Entry<V>> get(K key) {
        return one(Operation.get(key(key)), deadline(), answer -> answer.entry(values));
    }

    Pending<?, Written> put(K key, V value, Version replaced) {
        return one(Operation.write(key(key), value(value), replaced), deadline(), Answer::written);
    }

    Pending<?, Written> delete(K key, Version replaced) {
        return one(Operation.write(key(key), null, replaced), deadline(), Answer::written);
    }

    Task<Change<V>> putIf(K key, V value, Condition<V> condition) {
        if (options.keepsExpiry() && condition.code != Operation.IF_ABSENT) {
            return Update.keepingExpiry(this, key, value, condition);
        }
        return change(key, value(value), condition);
    }

    Pending<?, Change<V>> deleteIf(K key, Condition<V> condition) {
        return change(key, null, condition);
    }

    Pending<?, Long> add(K key, long amount) {
        return one(Operation.add(key(key), amount), deadline(), answer -> {
            if (answer.orThrow().status() == Answer.CONFLICT) {
                throw new RondoException(ErrorKind.CONFLICT, "the value is not a 64-bit integer, or the sum overflows");
            }
            Long sum = numberOf(answer.value());
            if (sum == null) {
                throw new RondoException(ErrorKind.PROTOCOL, "the node sent no sum").withOutcomeUnknown(true);
            }
            return sum;
        });
    }

    Pending<?, List<Result<V>>> batch(List<Op<K, V>> ops) {
        List<Operation> operations = ops.stream()
                .map(op -> op.version == null
                        ? Operation.get(key(op.key))
                        : Operation.write(key(op.key), op.value == null ? null : value(op.value), op.version))
                .toList();
        return Call.of(cluster, options, operations, deadline(), answers -> {
            List<Result<V>> results = new ArrayList<>(answers.size());
            for (Answer answer : answers) {
                try {
                    boolean isGet = operations.get(results.size()).kind == Opcode.GET;
                    results.add(isGet ? new Result<>(answer.entry(values), null, null)
                                      : new Result<>(null, answer.written(), null));
                } catch (RondoException error) {
                    results.add(new Result<>(null, null, error));
                }
            }
            return results;
        });
    }

    Pending<?, KeyPage<K>> page(K prefix, long cursor) {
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
        return new Pending<KeyPage<byte[]>, KeyPage<K>>(cluster, false, future -> {
            cluster.retries.onCall();
            // A cursor is the top 63 bits of a token.
            attempt(request, cursor << 1, null, 1, future);
        }, page -> new KeyPage<>(page.keys().stream().map(keys.decode()).toList(), page.next()));
    }

    Pending<?, KeyspaceInfo> info(long deadline) {
        return new Pending<KeyspaceInfo, KeyspaceInfo>(cluster, false, future -> {
            cluster.withKeyspace(options.keyspace(), deadline, future::complete, future::completeExceptionally);
        }, Function.identity());
    }

    <T> Pending<?, T> one(Operation operation, long deadline, Function<Answer, T> convert) {
        return Call.of(cluster, options, List.of(operation), deadline, answers -> convert.apply(answers.get(0)));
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

    private Pending<?, Change<V>> change(K key, byte[] value, Condition<V> condition) {
        byte[] expected = condition.expected == null ? null : value(condition.expected);
        Operation change = Operation.change(key(key), value, condition.code, expected, condition.version);
        return one(change, deadline(), answer -> answer.change(values));
    }

    private <T> void attempt(Request<T> request, long token, Peer failedAt, int attempt, CompletableFuture<T> future) {
        Race.start(cluster, request, cluster.aimAt(token, Aim.Preference.after(failedAt)), future::isDone, reply -> {
            long delay = reply.error() == null || future.isDone()
                    ? RetryPolicy.NEVER
                    : cluster.retryDelay(reply.error(), true, attempt, request.deadline());
            if (delay == RetryPolicy.NEVER) {
                Cluster.complete(future, reply);
            } else {
                cluster.loop.schedule(now() + delay, () -> attempt(request, token, reply.peer(), attempt + 1, future));
            }
        });
    }
}
