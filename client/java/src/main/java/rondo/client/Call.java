package rondo.client;

import static rondo.client.EventLoop.now;

import java.security.SecureRandom;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;
import rondo.client.Request.Reply;
import rondo.client.Topology.KeyspaceInfo;

/** Runs operations until each has succeeded, has failed for good, or has timed out. */
final class Call {
    /** Two processes must never draw the same id for their changes. */
    static final SecureRandom RANDOM = new SecureRandom();

    private final Cluster cluster;
    private final Options options;
    private final List<Operation> operations;
    private final long deadline;
    private final long began = now();
    private final CompletableFuture<List<Answer>> future;
    private int open;
    private int equalReplicas;
    /** True if no other node can make a change without the first. */
    private boolean hasOneReplica;

    /** Operations of one kind for one shard. */
    private record Frame(Aim aim, List<Operation> operations, Encoder items) {}

    private record Group(Peer peer, int shard, Opcode opcode, int action) {}

    private Call(Cluster cluster, Options options, List<Operation> operations, long deadline,
            CompletableFuture<List<Answer>> future) {
        this.cluster = cluster;
        this.options = options;
        this.operations = operations;
        this.deadline = deadline;
        this.future = future;
    }

    /** The result has an answer for each operation. Cancelling the call prevents all further attempts. */
    static <T> Pending<List<Answer>, T> of(Cluster cluster, Options options, List<Operation> operations, long deadline,
            Function<List<Answer>, T> convert) {
        boolean mayWrite = mayWrite(operations);
        return new Pending<>(cluster, mayWrite,
                future -> new Call(cluster, options, operations, deadline, future).begin(mayWrite), convert);
    }

    private static boolean mayWrite(List<Operation> operations) {
        for (Operation operation : operations) {
            if (operation.kind.isWrite()) {
                return true;
            }
        }
        return false;
    }

    private void begin(boolean mayWrite) {
        cluster.retries.onCall();
        open = operations.size();
        List<Operation> valid = new ArrayList<>(open);
        for (Operation operation : operations) {
            try {
                operation.validate(cluster.limits);
                valid.add(operation);
            } catch (RondoException error) {
                end(operation, Answer.failed(error));
            }
        }
        if (operations.isEmpty()) {
            future.complete(List.of());
        } else if (mayWrite && !valid.isEmpty()) {
            cluster.withKeyspace(options.keyspace(), deadline, info -> prepare(valid, info), error -> {
                valid.forEach(operation -> end(operation, Answer.failed(error)));
            });
        } else {
            prepare(valid, cluster.topology.keyspaces.get(options.keyspace()));
        }
    }

    private void prepare(List<Operation> valid, KeyspaceInfo info) {
        boolean hasRegisters = info != null && info.hasRegisters();
        // Two coordinators would compete for a register, so its replicas keep their order.
        equalReplicas = info == null || hasRegisters ? 0 : info.replicas();
        hasOneReplica = info != null && info.replicas() == 1 || cluster.topology.members.size() == 1;
        for (Operation operation : valid) {
            operation.routedKey = options.routedKey(operation.key);
            if (operation.kind == Opcode.CHANGE || hasRegisters && operation.kind.isWrite()) {
                Operation.Changer idle = cluster.changers.poll();
                operation.opcode = Opcode.CHANGE;
                operation.changer = idle != null ? idle : new Operation.Changer(RANDOM.nextLong(), 0);
                operation.since = cluster.topology.epoch;
            }
        }
        attempt(valid);
    }

    /** Groups operations by shard and kind into frames of bounded size, and sends these. */
    private void attempt(List<Operation> due) {
        if (due.size() == 1) {
            Frame frame = new Frame(aimOf(due.get(0)), due, new Encoder());
            due.get(0).appendItem(frame.items);
            send(frame);
            return;
        }
        List<Frame> frames = new ArrayList<>(1);
        Map<Group, Frame> last = new HashMap<>();
        for (Operation operation : due) {
            Aim aim = aimOf(operation);
            Peer first = aim.route().get(0);
            Group group = new Group(first, first.shardOf(aim.vnode()), operation.opcode, operation.action);
            Frame frame = last.get(group);
            // A quarter of the limit leaves space for the largest item.
            if (frame == null || frame.operations.size() == cluster.limits.batchItems()
                    || frame.items.size >= cluster.limits.frameBodyBytes() / 4) {
                frame = new Frame(aim, new ArrayList<>(1), new Encoder());
                last.put(group, frame);
                frames.add(frame);
            }
            frame.operations.add(operation);
            operation.appendItem(frame.items);
        }
        frames.forEach(this::send);
    }

    private Aim aimOf(Operation operation) {
        boolean isGet = operation.opcode == Opcode.GET;
        Aim.Preference prefer = new Aim.Preference(equalReplicas, isGet, operation.failedAt, operation.skipped);
        return cluster.aimAt(Xxh3.high128(operation.routedKey), prefer);
    }

    private void send(Frame frame) {
        List<Operation> sent = frame.operations;
        Opcode opcode = sent.get(0).opcode;
        int count = sent.size();
        Encoder body = options.encode(opcode, sent.get(0).takesTtl());
        (count > 1 ? body.u32(count) : body).bytes(frame.items.toArray());
        Request.Parser<List<Answer>> parser = (in, address) -> {
            if (count == 1) {
                return List.of(Answer.decode(in, opcode, address).orThrow());
            }
            Decoder.require(in.u32() == count, "a batch has a wrong number of answers");
            List<Answer> answers = new ArrayList<>(count);
            while (answers.size() < count) {
                answers.add(Answer.decode(in, opcode, address));
            }
            return answers;
        };
        int reads = opcode == Opcode.GET ? count : 0;
        var request = new Request<>(count > 1 ? opcode.batched() : opcode, body.toArray(), deadline, reads, parser);
        if (opcode == Opcode.CHANGE && !hasOneReplica) {
            int attempt = sent.get(0).attempts + 1;
            new ChangeRace(cluster, request, frame.aim, attempt, future::isDone,
                    (reply, copies) -> onReply(sent, reply, copies)).start();
        } else {
            Race.start(cluster, request, frame.aim, future::isDone, reply -> onReply(sent, reply, 1));
        }
    }

    private void onReply(List<Operation> sent, Reply<List<Answer>> reply, int attempts) {
        List<Operation> again = new ArrayList<>(0);
        long longest = 0;
        for (int i = 0; i < sent.size(); i++) {
            Operation operation = sent.get(i);
            operation.attempts += attempts;
            operation.failedAt = reply.peer();
            long delay = settle(operation, reply.error() != null ? Answer.failed(reply.error()) : reply.value().get(i));
            if (delay != RetryPolicy.NEVER) {
                again.add(operation);
                longest = Math.max(longest, delay);
            }
        }
        if (!again.isEmpty()) {
            cluster.loop.schedule(now() + longest, () -> attempt(again));
        }
    }

    /** Records the answer to an attempt. Returns the delay before the caller must make another one, or NEVER. */
    private long settle(Operation operation, Answer answer) {
        RondoException error = answer.error();
        if (error == null) {
            cluster.noticeEpoch(answer.receipt().epoch(), operation.failedAt);
            boolean hasPut = answer.status() == Answer.CHANGED && operation.action == Operation.PUT;
            end(operation, hasPut ? answer.with(Answer.CHANGED, 1) : answer);
            return RetryPolicy.NEVER;
        }
        // A later refusal must not hide that an earlier attempt may have written.
        boolean isDoubtful = operation.result != null && operation.result.error().isOutcomeUnknown();
        boolean isOver = error.kind() == ErrorKind.NOT_SENT || error.kind() == ErrorKind.DEADLINE_PASSED;
        if (operation.result == null || !isOver && (error.isOutcomeUnknown() || !isDoubtful)) {
            operation.result = answer;
        }
        boolean isChange = operation.opcode == Opcode.CHANGE;
        if (error.kind() == ErrorKind.NOT_REMEMBERED && isChange && !isDoubtful
                && operation.attempts < cluster.retries.attemptsMax) {
            readVersion(operation);
            return RetryPolicy.NEVER;
        }
        long delay = future.isDone()
                ? RetryPolicy.NEVER
                : cluster.retryDelay(error, isChange || options.isRepeatable(), operation.attempts, deadline);
        if (delay == RetryPolicy.NEVER) {
            end(operation, operation.result);
        }
        return delay;
    }

    /** Gives a change that no attempt has applied the key's current version, which proves that the change is new. */
    private void readVersion(Operation change) {
        CompletableFuture<List<Answer>> read = new CompletableFuture<>();
        read.thenAccept(answers -> {
            Answer current = answers.get(0);
            if (current.error() != null) {
                end(change, change.result);
            } else if (change.condition == Operation.IF_UNCHANGED) {
                // With the current version the condition would always hold.
                end(change, current.with(Answer.CONFLICT, 0));
            } else {
                change.version = current.version();
                attempt(List.of(change));
            }
        });
        new Call(cluster, options, List.of(Operation.get(change.key)), deadline, read).begin(false);
    }

    private void end(Operation operation, Answer result) {
        operation.result = result;
        if (operation.changer != null) {
            cluster.changers.push(new Operation.Changer(operation.changer.client(), operation.changer.number() + 1));
        }
        cluster.report(listener -> listener.onCall(operation.label(), Duration.ofNanos(now() - began), result.error()));
        if (--open == 0) {
            future.complete(
                    operations.size() == 1 ? List.of(result) : operations.stream().map(ended -> ended.result).toList());
        }
    }
}
