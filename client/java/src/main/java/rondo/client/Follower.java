package rondo.client;

import static rondo.client.EventLoop.now;

import java.nio.ByteBuffer;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import java.util.function.Predicate;
import rondo.client.Request.Reply;

/**
 * The part that watches and feeds share. It keeps a long poll open at each shard, and reads each reported key at the
 * replica that reported it ("To watch keys" in docs/spec/wire.md). Invariants:
 *
 * <ol>
 *   <li>One read of a key counts at a time. A read that replaces a slow one voids it. So each accepted read began after
 *       the previous one had ended, and cannot return an older state.
 *   <li>A notice is dropped only after a read at its own replica that began after it had arrived, or when the last
 *       accepted read has its digest.
 * </ol>
 */
abstract class Follower {
    final Cluster cluster;
    final Options options;
    final List<Stream> streams = new ArrayList<>();
    final Queue<FeedEvent<byte[], byte[]>> events = new ArrayDeque<>();
    /** That of the streams. It is null before the first turn. */
    Stay stay;
    Topology routed;
    int copies;
    RondoException fatal;

    private final Map<ByteBuffer, KeyRead> reading = new HashMap<>();
    /** It waits for the end of the stay only while the consumer waits, so the stay keeps no unused subscription. */
    private final Runnable onStayEnded = this::turnSoon;
    private CompletableFuture<FeedEvent<byte[], byte[]>> demand;
    private boolean hasKeyspace;
    private boolean isTurnDue;
    /** Orders notices and reads. */
    private long sequence;
    private long stalledAt;
    /** The earliest time at which the current turn has found something to be due. */
    private long wake;
    private EventLoop.Timer timer;
    /** The era of the loop in which the streams have begun. */
    private int era;
    /** True if a recovery of the loop has ended the requests of the streams. */
    private boolean hasLostStreams;
    /** The bytes of the states that were accepted since the consumer last had no event. */
    private long eventBytes;
    /** The bytes of a large recent state. It decays with smaller ones. */
    private long stateBytes;

    /** The sequence of long polls to one shard. */
    static class Stream {
        final int member;
        final int shard;
        final Map<ByteBuffer, Notice> unread = new LinkedHashMap<>();
        final Failures pollFailures = new Failures();
        final Failures readFailures = new Failures();
        byte[] position = {};
        boolean isPolling;
        /** Voids the replies that are still on their way. */
        boolean isDropped;
        int reads;

        Stream(int member, int shard) {
            this.member = member;
            this.shard = shard;
        }

        boolean isFailing() {
            return pollFailures.count + readFailures.count > 0;
        }

        boolean isEpochRefused() {
            return pollFailures.count > 0 && pollFailures.error.kind() == ErrorKind.EPOCH_TOO_OLD;
        }
    }

    /** A replica's report that it has stored a key. Without a digest, a read at any replica resolves it. */
    record Notice(Long digest, long arrived, long retryAt) {}

    /** A decoded WATCH_GET_REPLY. */
    record State(long digest, long liveDigest, long expiredUntil, long expiresInMillis, Answer answer) {}

    /** A decoded CHANGES_REPLY. The status is 0 for a watch. */
    record Changes(long epoch, byte[] position, Map<ByteBuffer, Long> digests, int status, long watermark) {}

    private record KeyRead(Stream stream, long began, long slowAt, int replaced) {}

    /** The backoff state after consecutive failures. */
    static final class Failures {
        int count;
        long since;
        long retryAt;
        RondoException error;

        void add(RondoException latest) {
            long now = now();
            error = latest;
            since = count == 0 ? now : since;
            if (count == 0 || retryAt <= now) {
                retryAt = now + RetryPolicy.doubled(Limits.BACKOFF_FIRST, count++, Limits.BACKOFF_MAX);
            }
            if (latest.isRateRefusal()) {
                retryAt = Math.max(retryAt, now + latest.retryAfter().toNanos());
            }
        }
    }

    Follower(Cluster cluster, Options options) {
        this.cluster = cluster;
        this.options = options;
    }

    /** Queues the events and sends the polls that are due. Returns the error of a stall, or null. */
    abstract RondoException turn(long now);

    /** Returns false to reject a state, which is then read again. */
    abstract boolean onState(ByteBuffer key, State state);

    /** Forgets all that it has learnt at the former site. */
    abstract void onMove();

    /** Forgets what a failed turn of the loop may have recorded without its event. */
    void onRecovery() {}

    /** Completes the future with the next event. */
    final void demand(CompletableFuture<FeedEvent<byte[], byte[]>> future) {
        demand = future;
        if (era != cluster.loop.era) {
            era = cluster.loop.era;
            isTurnDue = false;
            hasLostStreams = true;
            onRecovery();
        }
        if (hasKeyspace || fatal != null) {
            turnSoon();
            return;
        }
        cluster.withKeyspace(options.keyspace(), now() + options.timeout(), info -> {
            hasKeyspace = true;
            turnSoon();
        }, future::completeExceptionally);
    }

    final void close() {
        cluster.loop.submit(() -> {
            fatal = new RondoException(ErrorKind.CLOSED, "the subscription is closed");
            events.clear();
            dropStreams(stream -> true);
            turnSoon();
        });
    }

    /** Takes over the client's topology. Returns true if the caller must create new streams. */
    final boolean reroute() {
        Topology old = routed;
        int oldCopies = copies;
        if (old == cluster.topology && !hasLostStreams) {
            return false;
        }
        Topology.KeyspaceInfo info = cluster.topology.keyspaces.get(options.keyspace());
        if (info == null) {
            fatal = RondoException.refusal(ErrorKind.UNKNOWN_KEYSPACE);
            return false;
        }
        routed = cluster.topology;
        copies = Math.min(info.replicas(), routed.preferenceList(0).size());
        boolean isStale = hasLostStreams || old == null || oldCopies != copies || !routed.hasSameRing(old);
        hasLostStreams = false;
        return isStale;
    }

    /** Drops the streams that match, with their notices and reads. */
    final void dropStreams(Predicate<Stream> matches) {
        streams.forEach(stream -> stream.isDropped = matches.test(stream));
        streams.removeIf(stream -> stream.isDropped);
        reading.values().removeIf(read -> read.stream.isDropped);
    }

    final int shardsOf(int member) {
        return Math.max(routed.members.get(member).shards(), 1);
    }

    /** Returns whether a time has come, and otherwise has the next turn begin by then. */
    final boolean isDue(long at, long now) {
        wake = now < at ? Math.min(wake, at) : wake;
        return at <= now;
    }

    final boolean mayPoll(Stream stream, long now) {
        return !stream.isPolling && (stream.pollFailures.count == 0 || isDue(stream.pollFailures.retryAt, now));
    }

    final void poll(Stream stream, long wait, Encoder filter, Consumer<Changes> onChanges) {
        Encoder body = new Encoder().u64(routed.epoch).u32(wait / Limits.MILLISECOND).sized(stream.position);
        long deadline = now() + options.timeout() + wait;
        stream.isPolling = true;
        start(stream,
                new Request<>(Opcode.CHANGES, body.bytes(filter.toArray()).toArray(), deadline, 0, Follower::changes),
                reply -> {
                    stream.isPolling = false;
                    if (reply.error() != null) {
                        stream.pollFailures.add(reply.error());
                        fatal = reply.error().kind() == ErrorKind.UNKNOWN_KEYSPACE ? reply.error() : fatal;
                        return;
                    }
                    cluster.noticeEpoch(reply.value().epoch, reply.peer());
                    stream.position = reply.value().position;
                    stream.pollFailures.count = 0;
                    onChanges.accept(reply.value());
                });
    }

    /** Records a notice, unless {@code isKnown} says that the key's last accepted read has resolved it already. */
    final void notify(Stream stream, ByteBuffer key, Long digest, boolean isKnown) {
        if (isKnown && !reading.containsKey(key)) {
            stream.unread.remove(key);
        } else {
            stream.unread.compute(key, (same, old) -> new Notice(digest, ++sequence, old == null ? 0 : old.retryAt));
        }
    }

    /** Returns the error of a stream that has been failing for the timeout, or in a way that will last; else null. */
    final RondoException downBy(Stream stream, long now) {
        for (Failures failed : List.of(stream.pollFailures, stream.readFailures)) {
            if (failed.count == 0) {
                continue;
            }
            boolean isLasting = failed.error.kind() == ErrorKind.REJECTED && !failed.error.awaitsPrimary();
            if (isLasting || now - failed.since >= options.timeout()) {
                return failed.error;
            }
        }
        return null;
    }

    final void emit(ByteBuffer key, State state) {
        events.add(new KeyState<>(key.array().clone(), state.answer.entry(Codec.BYTES)));
    }

    final void turnSoon() {
        if (isTurnDue) {
            return;
        }
        isTurnDue = true;
        cluster.loop.defer(() -> {
            isTurnDue = false;
            cluster.loop.cancel(timer);
            cluster.stay.waiting.remove(onStayEnded);
            if (demand != null && !demand.isDone()) {
                serveDemand(now());
            }
        });
    }

    private void serveDemand(long now) {
        RondoException stalled = null;
        wake = Long.MAX_VALUE;
        if (events.isEmpty() && fatal == null) {
            eventBytes = 0;
            followMove();
            stalled = turn(now);
            startReads(now, false);
            startReads(now, true);
        }
        if (!events.isEmpty()) {
            demand.complete(events.remove());
        } else if (fatal != null) {
            demand.completeExceptionally(fatal);
        } else if (stalled != null && now - stalledAt >= options.timeout()) {
            stalledAt = now;
            if (stalled.isOtherCluster() && streams.stream().anyMatch(stream -> !stream.isFailing())) {
                stalled = new RondoException(ErrorKind.UNREACHABLE, "too few replicas answer", stalled);
            }
            fatal = stalled.isRetryable() ? null : stalled;
            if (streams.stream().anyMatch(Stream::isEpochRefused)) {
                Survey.start(cluster, hasMajority -> turnSoon());
            }
            demand.completeExceptionally(stalled);
        } else {
            timer = wake == Long.MAX_VALUE ? null : cluster.loop.schedule(wake, this::turnSoon);
            if (cluster.sites != null) {
                stay.waiting.add(onStayEnded);
            }
        }
    }

    private void followMove() {
        if (stay != null && stay != cluster.stay) {
            dropStreams(stream -> true);
            routed = null;
            onMove();
        }
        stay = cluster.stay;
    }

    /** Replicas whose requests fail come last. */
    private void startReads(long now, boolean ofFailing) {
        long fitting = Limits.EVENT_BYTES_MAX / Math.max(stateBytes * streams.size(), 1);
        long readsMax = Math.max(Math.min(fitting, Limits.READS_PER_SHARD_MAX), 1);
        // A read that waits for the quota is not slow, and its replacement would wait longer.
        long patience = cluster.gate.window.isActive(now) ? Limits.QUOTA_MEMORY : 0;
        for (Stream stream : streams) {
            if (stream.unread.isEmpty()) {
                stream.readFailures.count = 0;
            }
            var notices = stream.unread.entrySet().iterator();
            while (stream.isFailing() == ofFailing && stream.reads < readsMax && notices.hasNext()) {
                var notice = notices.next();
                KeyRead old = reading.get(notice.getKey());
                if (isDue(notice.getValue().retryAt, now)
                        && (old == null || old.stream != stream && isDue(old.slowAt + patience, now))) {
                    startRead(stream, notice.getKey(), old == null ? 0 : old.replaced + 1, now);
                }
            }
        }
    }

    private void startRead(Stream stream, ByteBuffer key, int replaced, long now) {
        long slowAt = now + RetryPolicy.doubled(Limits.READ_SLOW_AFTER, replaced, Limits.TIMEOUT_MAX);
        KeyRead read = new KeyRead(stream, ++sequence, slowAt, replaced);
        reading.put(key, read);
        stream.reads++;
        byte[] body = new Encoder().u64(0).sized(options.routedKey(key.array())).toArray();
        start(stream, new Request<>(Opcode.WATCH_GET, body, now + options.timeout(), 0, Follower::state), reply -> {
            stream.reads--;
            boolean isCurrent = reading.remove(key, read);
            if (reply.error() == null && isCurrent && !hasSpaceFor(reply.value())) {
                // The notice stays, so the key is read again.
                return;
            }
            if (reply.error() != null || isCurrent && !onState(key, reply.value())) {
                stream.readFailures.add(
                        reply.error() != null ? reply.error() : RondoException.refusal(ErrorKind.CLOCK_SKEW));
                stream.unread.computeIfPresent(
                        key, (same, old) -> new Notice(old.digest, old.arrived, stream.readFailures.retryAt));
            } else if (isCurrent) {
                stream.readFailures.count = 0;
                for (Stream other : streams) {
                    Notice notice = other.unread.get(key);
                    if (notice != null && (notice.digest == null || notice.digest == reply.value().digest
                            || other == stream && notice.arrived < read.began)) {
                        other.unread.remove(key);
                    }
                }
            }
        });
    }

    private boolean hasSpaceFor(State state) {
        long bytes = state.answer.valueBytes();
        stateBytes = Math.max(bytes, stateBytes - stateBytes / 8);
        if (eventBytes >= Limits.EVENT_BYTES_MAX) {
            return false;
        }
        eventBytes += bytes;
        return true;
    }

    /** Sends a request to exactly the shard of a stream. The reply is never handled within a turn. */
    private <T> void start(Stream stream, Request<T> request, Consumer<Reply<T>> onReply) {
        Topology.Member member = routed.members.get(stream.member);
        Peer peer = cluster.peerOf(member);
        Consumer<Reply<T>> caller = reply -> cluster.loop.defer(() -> {
            if (stream.isDropped || stay != cluster.stay) {
                return;
            }
            if (reply.error() != null && !reply.error().isRateRefusal() && !reply.error().isShortage()) {
                cluster.refreshSoon(reply.error().kind() == ErrorKind.EPOCH_TOO_OLD ? peer : null);
            }
            onReply.accept(reply);
            turnSoon();
        });
        if (peer == null) {
            String reason = "the address of node " + member.name() + " is not known yet";
            caller.accept(new Reply<>(null, null, new RondoException(ErrorKind.UNREACHABLE, reason)));
            return;
        }
        Aim aim = new Aim(List.of(peer), stream.shard, true);
        if (request.isPaced()) {
            new PacedRead<>(cluster, request, () -> aim, () -> stream.isDropped, caller).start();
        } else {
            Race.start(cluster, request, aim, () -> stream.isDropped, caller);
        }
    }

    private static State state(Decoder in, String address) throws Decoder.Malformed {
        return new State(in.u64(), in.u64(), in.u64(), in.u32(), Answer.decode(in, Opcode.GET, address).orThrow());
    }

    private static Changes changes(Decoder in, String address) throws Decoder.Malformed {
        long epoch = in.u64();
        in.skip(1);
        byte[] position = in.sized();
        Map<ByteBuffer, Long> digests = new LinkedHashMap<>();
        for (int count = in.count(12); count > 0; count--) {
            digests.put(ByteBuffer.wrap(in.sized()), in.u64());
        }
        boolean isFeed = in.u8() != 0;
        return new Changes(epoch, position, digests, isFeed ? in.u8() : 0, isFeed ? in.u64() : 0);
    }
}
