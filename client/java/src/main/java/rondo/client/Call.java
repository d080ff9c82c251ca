package rondo.client;

import static rondo.client.EventLoop.now;

import java.security.SecureRandom;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.function.ObjIntConsumer;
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
    private final OpenCall<?> owner;
    /** True if the answers are not the owner's result, but those of a read on its behalf. */
    private final boolean isStep;
    private final Consumer<List<Answer>> onAnswers;
    private final boolean isUrgent;
    private int open;
    private boolean hasRegisters;
    /** The stay for which the next two fields are set. */
    private Stay stay;
    private int equalReplicas;
    /** True if no other node can make a change without the first. */
    private boolean hasOneReplica;
    /** The retries up to this one are paid for. Each round of attempts costs a call once, and earns once. */
    private int paidRetries;
    /** The latest attempt whose success has earned for the budget. */
    private int earnedAttempt;
    /** The number of operations that wait for the quota, and cannot have written. */
    private int heldBack;

    /** Operations of one kind for one shard. */
    private record Frame(Aim aim, List<Operation> operations, Encoder items) {}

    private record Group(Peer peer, int shard, Opcode opcode, int action) {}

    /** The operations of one frame, while they wait for the quota. They pass in parts that fit into the window. */
    private final class Held extends QuotaGate.Waiter {
        private final List<Operation> all;
        private int passed;

        Held(List<Operation> all) {
            this.all = all;
            count(all, 1);
        }

        @Override
        boolean pass(int items) {
            List<Operation> part = all.subList(passed, passed + Math.min(items, all.size() - passed));
            passed += part.size();
            count(part, -1);
            // If the time runs out now, the quota is the reason.
            part.stream().filter(operation -> operation.result == null)
                    .forEach(operation -> operation.result = Answer.OVER_QUOTA);
            moveToCurrentSite(part);
            framesOf(part).forEach(Call.this::send);
            return passed == all.size();
        }

        @Override
        void expire(RondoException overQuota) {
            List<Operation> rest = all.subList(passed, all.size());
            count(rest, -1);
            Answer refused = Answer.failed(overQuota);
            rest.forEach(operation -> end(operation, operation.isDoubtful() ? operation.result : refused));
        }

        private void count(List<Operation> some, int sign) {
            heldBack += sign * (int) some.stream().filter(operation -> !operation.isDoubtful()).count();
            if (!isStep) {
                owner.isHeldBack = heldBack == operations.size();
            }
        }
    }

    private Call(Options options, List<Operation> operations, OpenCall<?> owner, boolean isStep,
            Consumer<List<Answer>> onAnswers) {
        this.cluster = owner.pending.cluster();
        this.options = options;
        this.operations = operations;
        this.deadline = owner.pending.deadline();
        this.owner = owner;
        this.isStep = isStep;
        this.onAnswers = onAnswers;
        this.isUrgent = owner.pending.admission() == Admission.URGENT;
    }

    /** The result has an answer for each operation. Cancelling the call prevents all further attempts. */
    static <T> Pending<List<Answer>, T> of(
            Requests<?, ?> requests, List<Operation> operations, long deadline, Function<List<Answer>, T> convert) {
        boolean mayWrite = false;
        long bytes = 0;
        for (Operation operation : operations) {
            mayWrite |= operation.kind.isWrite();
            bytes += operation.memoryBytes();
        }
        Options options = requests.options();
        return new Pending<>(requests.cluster(), requests.admission(), mayWrite, bytes, deadline,
                call -> new Call(options, operations, call, false, call::complete).begin(call.pending.mayWrite()),
                convert);
    }

    private void begin(boolean mayWrite) {
        open = operations.size();
        boolean isRefused = !isUrgent && !isStep && cluster.backlog.isFull(began);
        cluster.backlog.calls += open > 0 ? 1 : 0;
        if (isRefused && open > 0) {
            operations.forEach(operation -> end(operation, Answer.failed(Backlog.REFUSAL)));
        } else {
            validateSlice(new ArrayList<>(open), 0, mayWrite);
        }
    }

    /** A large batch is validated and started over several turns, so that the loop serves other calls meanwhile. */
    private void validateSlice(List<Operation> valid, int from, boolean mayWrite) {
        int to = Math.min(from + Limits.SLICE_OPERATIONS_MAX, operations.size());
        for (int i = from; i < to; i++) {
            Operation operation = operations.get(i);
            try {
                operation.validate(cluster.limits);
                valid.add(operation);
            } catch (RondoException error) {
                end(operation, Answer.failed(error));
            }
        }
        if (to < operations.size()) {
            cluster.loop.submit(() -> validateSlice(valid, to, mayWrite));
        } else if (operations.isEmpty()) {
            onAnswers.accept(List.of());
        } else if (mayWrite && !valid.isEmpty()) {
            cluster.withKeyspace(options.keyspace(), deadline, info -> start(valid, info), error -> {
                valid.forEach(operation -> end(operation, Answer.failed(error)));
            });
        } else {
            start(valid, cluster.topology.keyspaces.get(options.keyspace()));
        }
    }

    private void start(List<Operation> valid, KeyspaceInfo info) {
        hasRegisters = info != null && info.hasRegisters();
        countReplicas(info);
        if (valid.size() != 1) {
            startSlice(valid, 0);
        } else if (prepare(valid.get(0))) {
            attempt(valid);
        }
    }

    private void countReplicas(KeyspaceInfo info) {
        stay = cluster.stay;
        // Two coordinators would compete for a register, so its replicas keep their order.
        equalReplicas = info == null || hasRegisters ? 0 : info.replicas();
        hasOneReplica = info != null && info.replicas() == 1 || cluster.topology.members.size() == 1;
    }

    private void startSlice(List<Operation> valid, int from) {
        List<Operation> slice = new ArrayList<>();
        int to = from;
        int end = Math.min(from + Limits.SLICE_OPERATIONS_MAX, valid.size());
        for (long bytes = 0; to < end && bytes < Limits.SLICE_BYTES_MAX; to++) {
            bytes += valid.get(to).memoryBytes();
            if (prepare(valid.get(to))) {
                slice.add(valid.get(to));
            }
        }
        attempt(slice);
        int next = to;
        if (next < valid.size()) {
            cluster.loop.submit(() -> startSlice(valid, next));
        }
    }

    /** Returns false if the operation has ended without a request. */
    private boolean prepare(Operation operation) {
        if (!hasRegisters && operation.kind == Opcode.DELETE && operation.version == Version.ABSENT) {
            // Without a context, the node would delete all that it holds.
            end(operation, Answer.NOTHING_DELETED);
            return false;
        }
        operation.routedKey = options.routedKey(operation.key);
        operation.token = Xxh3.high128(operation.routedKey);
        if (operation.kind == Opcode.CHANGE || hasRegisters && operation.kind.isWrite()) {
            Operation.Changer idle = cluster.changers.poll();
            operation.opcode = Opcode.CHANGE;
            operation.changer = idle != null ? idle : new Operation.Changer(RANDOM.nextLong(), 0);
        }
        operation.moveTo(cluster.stay, cluster.since());
        return true;
    }

    private void moveToCurrentSite(List<Operation> due) {
        if (cluster.sites == null) {
            return;
        }
        if (stay != cluster.stay) {
            countReplicas(cluster.topology.keyspaces.get(options.keyspace()));
        }
        due.forEach(operation -> operation.moveTo(stay, cluster.since()));
    }

    private void attempt(List<Operation> due) {
        moveToCurrentSite(due);
        if (due.size() == 1) {
            offer(frameOf(due));
        } else {
            framesOf(due).forEach(this::offer);
        }
    }

    private Frame frameOf(List<Operation> single) {
        Frame frame = new Frame(aimOf(single.get(0)), single, new Encoder());
        single.get(0).appendItem(frame.items);
        return frame;
    }

    /** Groups operations by shard and kind into frames of bounded size. */
    private List<Frame> framesOf(List<Operation> due) {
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
        return frames;
    }

    private Aim aimOf(Operation operation) {
        boolean isGet = operation.opcode == Opcode.GET;
        Aim.Preference prefer = new Aim.Preference(equalReplicas, isGet, operation.failedAt, operation.skipped);
        return cluster.aimAt(operation.token, prefer);
    }

    /** A frame that must wait is encoded and aimed again afterwards. */
    private void offer(Frame frame) {
        if (isUrgent || cluster.gate.isOpenFor(frame.operations.size())) {
            send(frame);
        } else {
            cluster.gate.hold(new Held(frame.operations), began, deadline, false);
        }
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
        var request =
                new Request<>(count > 1 ? opcode.batched() : opcode, body.toArray(), deadline, reads, parser, isUrgent);
        long generation = isUrgent ? 0 : cluster.gate.onSent(count);
        long sentAt = now();
        ObjIntConsumer<Reply<List<Answer>>> onEnd = (reply, copies) -> {
            if (count == 1 && reply.connection() != null) {
                recordLatency(frame, sentAt, reply.error());
            }
            onReply(sent, generation, reply, copies);
        };
        if (opcode == Opcode.CHANGE && !hasOneReplica) {
            int attempt = sent.get(0).attempts + 1;
            new ChangeRace(cluster, request, frame.aim, attempt, owner::isDone, onEnd).start();
        } else {
            Race.start(cluster, request, frame.aim, owner::isDone, reply -> onEnd.accept(reply, 1));
        }
    }

    private void recordLatency(Frame single, long sentAt, RondoException error) {
        long now = now();
        boolean isBusy = error != null && error.kind() == ErrorKind.BUSY
                && error.retryAfter().toNanos() < Limits.RATE_DELAY_MIN;
        long latency = isBusy ? Limits.SLOW_BUSY_LATENCY : now - sentAt;
        cluster.slowNodes.record(single.aim.route().get(0), single.operations.get(0).token, latency, now);
    }

    private void onReply(List<Operation> sent, long generation, Reply<List<Answer>> reply, int copies) {
        informGate(sent.size(), generation, reply);
        if (reply.error() == QuotaGate.RECALLED) {
            cluster.gate.hold(new Held(sent), began, deadline, false);
            return;
        }
        Retries retries = null;
        for (int i = 0; i < sent.size(); i++) {
            Operation operation = sent.get(i);
            Answer answer = reply.error() != null ? Answer.failed(reply.error()) : reply.value().get(i);
            if (answer.error() == null) {
                earn(operation.attempts + copies);
                succeed(operation, answer, reply.peer());
            } else {
                retries = retries != null ? retries : new Retries(reply);
                retries.add(operation, answer, copies);
            }
        }
        if (retries != null) {
            retries.schedule();
        }
    }

    private void informGate(int items, long generation, Reply<List<Answer>> reply) {
        int admitted = 0;
        RondoException refusal = null;
        for (int i = 0; i < items; i++) {
            RondoException error = reply.error() != null ? reply.error() : reply.value().get(i).error();
            admitted += QuotaGate.isAdmitted(error) ? 1 : 0;
            refusal = error != null && error.isRateRefusal() ? error : refusal;
        }
        if (!isUrgent) {
            cluster.gate.onEnded(generation, items, admitted, refusal);
        } else if (refusal != null) {
            cluster.gate.onUrgentRefusal(refusal);
        }
    }

    private void earn(int attempt) {
        if (!isUrgent && earnedAttempt < attempt) {
            earnedAttempt = attempt;
            cluster.retries.budget.onSuccess(attempt);
        }
    }

    private void succeed(Operation operation, Answer answer, Peer from) {
        cluster.noticeEpoch(answer.receipt().epoch(), from);
        boolean hasRead = answer.status() == Answer.FOUND || answer.status() == Answer.CONFLICT;
        if (hasRead && !isStep && !isUrgent && !owner.keepReply(answer.valueBytes())) {
            end(operation, Answer.failed(cluster.calls.outOfMemory()));
        } else {
            boolean hasPut = answer.status() == Answer.CHANGED && operation.action == Operation.PUT;
            end(operation, hasPut ? answer.with(Answer.CHANGED, 1) : answer);
        }
    }

    /** Ends the failed operations of one reply, or sends them again. */
    private final class Retries {
        private final Reply<List<Answer>> reply;
        /** If the reply has space for some items, asking again for the others is progress and no retry. */
        private final boolean hasProgress;
        private final List<Operation> unfit = new ArrayList<>(0);
        private final List<Operation> overQuota = new ArrayList<>(0);
        private final List<Operation> failed = new ArrayList<>(0);
        private long quotaDelay;
        private long backoff;

        Retries(Reply<List<Answer>> reply) {
            this.reply = reply;
            hasProgress = reply.error() == null && reply.value().stream().anyMatch(answer -> answer.error() == null);
        }

        void add(Operation operation, Answer answer, int copies) {
            RondoException error = answer.error();
            // A later refusal must not hide that an earlier attempt may have written.
            boolean isDoubtful = operation.isDoubtful();
            if (operation.result == null || !error.isOutOfTime() && (error.isOutcomeUnknown() || !isDoubtful)) {
                operation.result = answer;
            }
            if (error.kind() == ErrorKind.REPLY_FULL && hasProgress) {
                unfit.add(operation);
                return;
            }
            operation.attempts += error.isRateRefusal() || error.awaitsPrimary() ? copies - 1 : copies;
            // The delay of a rate refusal is that of its node.
            operation.failedAt = error.isRateRefusal() ? operation.failedAt : reply.peer();
            boolean isChange = operation.opcode == Opcode.CHANGE;
            if (error.kind() == ErrorKind.NOT_REMEMBERED && isChange && !isDoubtful
                    && operation.attempts < cluster.retries.attemptsMax) {
                readVersion(operation);
                return;
            }
            boolean isRepeatable = isChange || options.isRepeatable();
            boolean isPaid = isUrgent || operation.attempts <= paidRetries;
            long retryBy = operation.isDoubtful() ? deadline : deadline - operation.reserve;
            long delay = owner.isDone()
                    ? RetryPolicy.NEVER
                    : cluster.retryDelay(error, isRepeatable, operation.attempts, retryBy, isPaid);
            if (delay == RetryPolicy.NEVER) {
                end(operation, operation.result);
            } else if (error.isRateRefusal() && !isUrgent) {
                overQuota.add(operation);
                quotaDelay = Math.max(quotaDelay, delay);
            } else {
                failed.add(operation);
                backoff = Math.max(backoff, delay);
                paidRetries = Math.max(paidRetries, operation.attempts);
            }
        }

        void schedule() {
            if (!unfit.isEmpty()) {
                cluster.loop.defer(() -> attempt(unfit));
            }
            if (!overQuota.isEmpty()) {
                Held held = new Held(overQuota);
                cluster.loop.schedule(now() + quotaDelay, () -> cluster.gate.hold(held, began, deadline, true));
            }
            if (!failed.isEmpty()) {
                cluster.scheduleRetry(failed.get(0).stay, backoff, () -> attempt(failed));
            }
        }
    }

    /** Gives a change that no attempt has applied the key's current version, which proves that the change is new. */
    private void readVersion(Operation change) {
        new Call(options, List.of(Operation.get(change.key)), owner, true, answers -> {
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
        }).begin(false);
    }

    private void leaveBacklog() {
        long now = now();
        // Calls that wait for their quota fail only for lack of time.
        if (earnedAttempt > 0 && !cluster.gate.window.isActive(now)) {
            cluster.backlog.onSuccess(now - began, options.timeout(), now);
        }
        cluster.backlog.calls--;
    }

    private void end(Operation operation, Answer result) {
        operation.result = result;
        if (operation.changer != null && cluster.changers.size() < Limits.IDLE_CHANGERS_MAX) {
            cluster.changers.push(new Operation.Changer(operation.changer.client(), operation.changer.number() + 1));
        }
        cluster.report(listener -> listener.onCall(operation.label(), Duration.ofNanos(now() - began), result.error()));
        if (--open == 0) {
            leaveBacklog();
            onAnswers.accept(
                    operations.size() == 1 ? List.of(result) : operations.stream().map(ended -> ended.result).toList());
        }
    }
}
