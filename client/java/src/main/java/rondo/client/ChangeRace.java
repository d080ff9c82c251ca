package rondo.client;

import static rondo.client.EventLoop.now;

import java.util.ArrayList;
import java.util.List;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;
import java.util.function.ObjIntConsumer;
import rondo.client.Request.Reply;

/**
 * Sends a change of a register, or a batch of them, and repeats it at other nodes while its own is silent. Each copy
 * has the same client id and number, so the register applies it once. Invariants:
 *
 * <ol>
 *   <li>A node is awaited until it answers or another one reports an outcome. Its reply may be the only one that can
 *       succeed: the other nodes may be unreachable, or unable to tell whether the change is new.
 *   <li>No refusal is reported while another copy may take effect. The caller would report that nothing has changed, or
 *       send the change with a new version, and the register could then apply it twice.
 *   <li>Each copy counts as an attempt.
 * </ol>
 */
final class ChangeRace {
    private final Cluster cluster;
    private final Request<List<Answer>> request;
    private final Aim aim;
    private final int attemptsBefore;
    private final BooleanSupplier isCancelled;
    private final ObjIntConsumer<Reply<List<Answer>>> caller;
    private final List<Copy> open = new ArrayList<>(1);
    private int copies;
    /** The node of the latest copy, or null for the first. */
    private Peer latest;
    private EventLoop.Timer timer;
    /** True if the retry policy has allowed the next copy. */
    private boolean isGranted;
    /** The error of a copy that has failed, but may take effect. */
    private RondoException doubt;

    private final class Copy implements Consumer<Reply<List<Answer>>> {
        final int number = ++copies;
        final Race<List<Answer>> race;

        Copy(Aim to) {
            race = new Race<>(cluster, request, to, isCancelled, this);
        }

        @Override
        public void accept(Reply<List<Answer>> reply) {
            onReply(this, reply);
        }
    }

    /** {@code caller} gets the first reply with an outcome or else the last failure, and the number of copies. */
    ChangeRace(Cluster cluster, Request<List<Answer>> request, Aim aim, int attempt, BooleanSupplier isCancelled,
            ObjIntConsumer<Reply<List<Answer>>> caller) {
        this.cluster = cluster;
        this.request = request;
        this.aim = aim;
        this.attemptsBefore = attempt - 1;
        this.isCancelled = isCancelled;
        this.caller = caller;
    }

    void start() {
        send(aim);
    }

    private void send(Aim to) {
        checkAt(dueAt(now()));
        Copy copy = new Copy(to);
        open.add(copy);
        copy.race.proceed();
    }

    /** Sends a copy to the next node that answers, if the nodes of all open copies are silent or down. */
    private void check() {
        if (isCancelled.getAsBoolean() || aim.stay().hasEnded
                || !isGranted && attemptsBefore + copies >= cluster.retries.attemptsMax) {
            return;
        }
        long now = now();
        Race<List<Answer>> first = open.get(0).race;
        // The first copy may have waited for its connection.
        boolean isDue = copies > 1 || first.sentAt().isPresent() && dueAt(first.sentAt().getAsLong()) <= now;
        Peer next = isDue ? nextAnswering(first) : null;
        boolean isUseless = next == null || open.stream().anyMatch(copy -> first.isAnswering(copy.race.peer()));
        if (isUseless || !isGranted && !request.isUrgent() && !cluster.retries.budget.withdraw(now)) {
            checkAt(now + Math.min(cluster.hedging.silence(), dueAt(now) - now + Limits.MILLISECOND));
            return;
        }
        if (!isGranted) {
            cluster.report(listener -> listener.onRetry(unanswered()));
        }
        latest = next;
        isGranted = false;
        send(new Aim(List.of(next), aim.vnode(), false));
    }

    private Peer nextAnswering(Race<?> first) {
        List<Peer> route = aim.route();
        int after = route.indexOf(latest != null ? latest : first.peer());
        for (int step = 1; step <= route.size(); step++) {
            Peer peer = route.get((after + step) % route.size());
            if (first.isAnswering(peer)) {
                return peer;
            }
        }
        return null;
    }

    private void onReply(Copy copy, Reply<List<Answer>> reply) {
        open.remove(copy);
        if (open.isEmpty() || reply.error() == null && reply.value().stream().anyMatch(it -> it.error() == null)) {
            finish(reply);
            return;
        }
        List<RondoException> errors =
                reply.error() != null ? List.of(reply.error()) : reply.value().stream().map(Answer::error).toList();
        doubt = errors.stream().filter(RondoException::isOutcomeUnknown).findFirst().orElse(doubt);
        if (copy.number == copies) {
            RondoException error =
                    errors.stream().filter(RondoException::isRetryable).findFirst().orElse(errors.get(0));
            long delay = cluster.retryDelay(error, true, attemptsBefore + copies, request.deadline(),
                    request.isUrgent());
            isGranted = delay != RetryPolicy.NEVER;
            checkAt(isGranted ? now() + delay : request.deadline());
        }
    }

    private void finish(Reply<List<Answer>> reply) {
        cluster.loop.cancel(timer);
        doubt = open.isEmpty() ? doubt : unanswered();
        open.forEach(copy -> copy.race.abandon());
        caller.accept(doubt == null ? reply : doubted(reply), copies);
    }

    /** Puts the doubt in place of each error that says that nothing has changed. */
    private Reply<List<Answer>> doubted(Reply<List<Answer>> reply) {
        if (reply.error() != null) {
            return reply.error().isOutcomeUnknown() ? reply : new Reply<>(reply.connection(), null, doubt);
        }
        List<Answer> answers = reply.value().stream()
                .map(it -> it.error() == null || it.error().isOutcomeUnknown() ? it : Answer.failed(doubt)).toList();
        return new Reply<>(reply.connection(), answers, null);
    }

    private RondoException unanswered() {
        String reason = open.get(0).race.peer().name + ": no reply";
        return new RondoException(ErrorKind.NO_ANSWER, reason).withOutcomeUnknown(true);
    }

    private long dueAt(long sentAt) {
        return sentAt + Math.min(Limits.CHANGE_REPEAT_AFTER, (request.deadline() - sentAt) / 2);
    }

    private void checkAt(long time) {
        cluster.loop.cancel(timer);
        timer = time < request.deadline() ? cluster.loop.schedule(time, this::check) : null;
    }
}
