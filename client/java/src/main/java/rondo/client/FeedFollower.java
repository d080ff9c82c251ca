package rondo.client;

import java.math.BigInteger;
import java.nio.ByteBuffer;
import java.util.HashMap;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.function.Predicate;
import java.util.stream.Collectors;
import rondo.client.FeedCursor.Watermark;

/**
 * Follows every shard of every member.
 *
 * <pre>
 * STARTING ──enough shards have a watermark──► LISTING ──Loaded──► FOLLOWING ◄── with a cursor
 *     ▲                                           │                    │
 *     ╰───────────────Reset: the floor has expired┴────────────────────╯
 * </pre>
 *
 * A stream polls again only when all keys of its last reply are read. Only then does its watermark advance.
 */
final class FeedFollower extends Follower {
    // Statuses of a reply.
    private static final int PARTIAL = 1;
    private static final int COMPLETE = 2;
    private static final int EXPIRED = 3;
    private static final int RECREATED = 4;

    // Where the tokens begin, counted from the end of the selection.
    private static final int FIRST_TOKEN = 32;
    private static final int LAST_TOKEN = 16;

    private enum Stage { STARTING, LISTING, FOLLOWING }

    /** The encoded keyspace, prefix and token range. */
    private final byte[] selection;
    private final boolean hasListingCursors;
    private final long createdAt = EventLoop.now();
    /** The digests of recently read keys, the oldest first. */
    private final Map<ByteBuffer, Digests> states = new LinkedHashMap<>();
    private long statesBytes;
    private Stage stage = Stage.FOLLOWING;
    private boolean lists;
    private FeedCursor resume;
    /** A watermark that all members of one epoch have reached. */
    private Watermark floor = new Watermark(0, 0);
    private ReplicaSets sets;
    /** The latest watermark of any shard. */
    private long latest;
    /** The latest watermark of the cursor, until the shard that has signed it has accepted it. */
    private long unconfirmed;
    /** The top 63 bits of the token up to which the listing is complete. */
    private long listed;
    /** When the members are next asked whether they have the epoch of the cursor. */
    private long surveyAt;
    private boolean hasAdvanced;
    private long progressAt;

    private record Digests(long stored, long live) {}

    private record ShardId(long node, int shard, int shards) {}

    /** A shard's unfinished scan for changes, with the epoch of its first reply. */
    private record Scan(byte[] position, long epoch, boolean isOfFormerRing) {}

    private static final class FeedStream extends Stream {
        final ShardId id;
        final boolean isListing;
        /** The watermark of the last reply, and the latest one whose keys are all read. Null before the first. */
        Watermark ahead;
        Watermark done;
        /** They belong to those two watermarks. Null outside a scan. */
        Scan scanAhead;
        Scan scanDone;
        /** The epoch of the last complete reply. Long polls would delay the first one of an epoch. */
        long completeIn;
        boolean hasReplied;
        /** They are to a listing what the watermarks are to changes, as the top 63 bits of tokens. */
        long listedAhead;
        long listedDone;

        FeedStream(int member, ShardId id, boolean isListing, Watermark start) {
            super(member, id.shard);
            this.id = id;
            this.isListing = isListing;
            ahead = start;
            done = start;
        }

        void resumeScan(Scan scan) {
            position = scan.position;
            scanAhead = new Scan(scan.position, scan.epoch, true);
            scanDone = scanAhead;
        }

        /**
         * Returns the epoch for which a reply counts. A scan that began under another ring may have passed vnodes that
         * the shard has gained. So its watermark keeps the former epoch, and the next scan reads those vnodes.
         */
        long followScan(Changes changes) {
            Scan scan = scanAhead != null ? scanAhead : new Scan(position, changes.epoch(), false);
            scanAhead = null;
            if (changes.status() == PARTIAL && changes.watermark() == 0) {
                scanAhead = new Scan(position, scan.epoch, scan.isOfFormerRing);
            } else if (scan.isOfFormerRing) {
                position = new byte[0];
                return scan.epoch;
            }
            return changes.epoch();
        }
    }

    FeedFollower(Cluster cluster, Options options, byte[] prefix, FeedOptions wanted) {
        super(cluster, options);
        NodeLimits.checkSize("prefix", prefix, cluster.limits.keyBytes());
        BigInteger highest = BigInteger.ONE.shiftLeft(128).subtract(BigInteger.ONE);
        BigInteger size = highest.divide(BigInteger.valueOf(wanted.parts)).add(BigInteger.ONE);
        BigInteger first = size.multiply(BigInteger.valueOf(wanted.part));
        BigInteger last = wanted.part + 1 == wanted.parts ? highest : first.add(size).subtract(BigInteger.ONE);
        Encoder out = new Encoder().sized(Codec.utf8(options.keyspace())).sized(prefix);
        List.of(first, last).forEach(token -> out.u64(token.longValue()).u64(token.shiftRight(64).longValue()));
        selection = out.toArray();
        hasListingCursors = wanted.hasListingCursors;
        if (wanted.cursor == null) {
            restart(wanted.lists);
        } else {
            continueAt(wanted.cursor);
        }
    }

    /** Begins again at a cursor, or with a listing if that is null. */
    private void continueAt(FeedCursor cursor) {
        restart(cursor == null);
        if (cursor != null) {
            resume = cursor;
            floor = cursor.floor();
            latest = cursor.latest();
            unconfirmed = latest;
            stage = cursor.listed() == null ? Stage.FOLLOWING : Stage.LISTING;
            listed = Objects.requireNonNullElse(cursor.listed(), 0L);
        }
    }

    @Override
    RondoException turn(long now) {
        boolean isOfOtherCluster = resume != null && resume.clusterId() != stay.clusterId;
        if (isOfOtherCluster && (cluster.sites == null || !cluster.sites.isInFamily(resume.clusterId()))
                || resume != null && resume.selection() != Xxh3.sum64(selection)) {
            String reason = "the cursor belongs to another cluster, keyspace, prefix or part: start without it";
            fatal = new RondoException(ErrorKind.REJECTED, reason);
            return null;
        }
        if (isOfOtherCluster) {
            continueAt(resume.handedOver(stay));
        }
        if (resume != null && cluster.topology.epoch < floor.epoch()) {
            survey(now);
            return now - createdAt < options.timeout() ? null : RondoException.refusal(ErrorKind.EPOCH_TOO_OLD);
        }
        if (routed != null && cluster.topology.epoch < routed.epoch) {
            restart(true);
        }
        fatal = fatal != null ? fatal : cluster.sockets.checkFeed(cluster.topology.shards);
        if (fatal == null && reroute()) {
            createStreams();
        }
        if (fatal != null) {
            return null;
        }
        advance(now);
        RondoException stalled = null;
        Set<Integer> down = new HashSet<>();
        for (FeedStream stream : feedStreams()) {
            RondoException error = downBy(stream, now);
            if (error != null) {
                down.add(stream.member);
                stalled = error;
            }
            if (stream.unread.isEmpty() && mayPoll(stream, now)) {
                pollFeed(stream);
            }
        }
        return sets.tolerate(down) ? null : stalled;
    }

    @Override
    boolean onState(ByteBuffer key, State state) {
        Digests old = states.put(key, new Digests(state.digest(), state.liveDigest()));
        if (old == null || old.live != state.liveDigest()) {
            emit(key, state);
        }
        statesBytes += old == null ? Limits.FEED_STATE_BYTES + key.capacity() : 0;
        for (var oldest = states.keySet().iterator(); statesBytes > Limits.FEED_STATES_BYTES_MAX; oldest.remove()) {
            statesBytes -= Limits.FEED_STATE_BYTES + oldest.next().capacity();
        }
        return true;
    }

    @Override
    void onMove() {
        // A cursor that is not used yet is handed over in the next turn.
        if (resume == null) {
            Long token = stage == Stage.LISTING ? listed : null;
            var cursor = new FeedCursor(stay.clusterId, Xxh3.sum64(selection), floor, 0, Map.of(), 0, token);
            continueAt(stage == Stage.STARTING ? null : cursor.handedOver(cluster.stay));
        }
    }

    @Override
    void onRecovery() {
        states.clear();
        statesBytes = 0;
        surveyAt = 0;
    }

    /** The client's topology is older than the cursor: it is outdated, or the cluster was restored. */
    private void survey(long now) {
        if (!isDue(surveyAt, now)) {
            return;
        }
        surveyAt = Long.MAX_VALUE;
        Survey.start(cluster, hasMajority -> {
            surveyAt = EventLoop.now() + Limits.RECONNECT_INTERVAL;
            if (hasMajority && fatal == null && resume != null && cluster.topology.epoch < floor.epoch()) {
                restart(true);
            }
            turnSoon();
        });
    }

    private void restart(boolean withListing) {
        dropStreams(stream -> true);
        stage = Stage.STARTING;
        lists = withListing;
        routed = null;
        resume = null;
        latest = 0;
        unconfirmed = 0;
        listed = 0;
        states.clear();
        statesBytes = 0;
        if (lists) {
            events.add(new FeedEvent.Reset<>());
        }
    }

    /** Keeps only the positions of unfinished scans, which may take longer than each step of a move. */
    private void createStreams() {
        Map<ShardId, FeedStream> known = new HashMap<>();
        feedStreams().stream().filter(stream -> !stream.isListing).forEach(stream -> known.put(stream.id, stream));
        dropStreams(stream -> true);
        sets = new ReplicaSets(routed, copies, tokenAt(FIRST_TOKEN), tokenAt(LAST_TOKEN));
        for (int member = 0; member < routed.members.size(); member++) {
            for (int shard = 0; shard < shardsOf(member); shard++) {
                ShardId id = new ShardId(routed.members.get(member).id(), shard, shardsOf(member));
                FeedStream former = known.get(id);
                Watermark start = former != null ? former.done : stage == Stage.STARTING ? null : floor;
                var stream = new FeedStream(member, id, false, resume != null ? resume.watermarkOf(id.node) : start);
                if (former != null && former.scanDone != null) {
                    stream.resumeScan(former.scanDone);
                }
                streams.add(stream);
            }
        }
        resume = null;
        unconfirmed = feedStreams().stream().anyMatch(this::mustConfirm) ? unconfirmed : 0;
        if (stage == Stage.LISTING) {
            addListings();
        }
    }

    private void addListings() {
        feedStreams().forEach(stream -> streams.add(new FeedStream(stream.member, stream.id, true, null)));
    }

    /** Moves watermarks, floor and stage past all replies whose keys are read. */
    private void advance(long now) {
        Watermark lowest = new Watermark(Long.MAX_VALUE, Long.MAX_VALUE);
        boolean isOneEpoch = true;
        for (FeedStream stream : feedStreams()) {
            if (stream.isListing) {
                continue;
            }
            if (stream.unread.isEmpty()) {
                hasAdvanced |= !Objects.equals(stream.done, stream.ahead);
                stream.done = stream.ahead;
                stream.scanDone = stream.scanAhead;
            }
            isOneEpoch &= stream.done != null && stream.done.epoch() == routed.epoch;
            if (stream.done != null) {
                lowest = new Watermark(
                        Math.min(lowest.epoch(), stream.done.epoch()), Math.min(lowest.time(), stream.done.time()));
            }
        }
        floor = isOneEpoch ? lowest : floor;
        if (stage == Stage.STARTING && mayLeaveOut(stream -> stream.done == null)) {
            floor = lowest;
            feedStreams().stream().filter(stream -> stream.done == null).forEach(stream -> {
                stream.position = new byte[0];
                stream.ahead = floor;
                stream.done = floor;
            });
            stage = lists ? Stage.LISTING : Stage.FOLLOWING;
            if (lists) {
                addListings();
            }
        }
        if (unconfirmed != 0 && feedStreams().stream().anyMatch(stream -> mustConfirm(stream) && !stream.isFailing())) {
            return;
        }
        if (stage == Stage.LISTING) {
            advanceListing();
        }
        if (stage == Stage.FOLLOWING && hasAdvanced && isDue(progressAt, now)) {
            hasAdvanced = false;
            progressAt = now + Limits.PROGRESS_INTERVAL;
            events.add(new FeedEvent.Progress<>(cursor()));
        }
    }

    private void advanceListing() {
        // A resumed listing must not end before the shards could refuse its cursor.
        if (mayLeaveOut(stream -> stream.isListing && (stream.completeIn == 0 || !stream.unread.isEmpty()))
                && mayLeaveOut(stream -> !stream.isListing && !stream.hasReplied)) {
            stage = Stage.FOLLOWING;
            dropStreams(stream -> ((FeedStream) stream).isListing);
            events.add(new FeedEvent.Loaded<>(cursor()));
            return;
        }
        Map<Integer, Long> progress = new HashMap<>();
        boolean hasMoved = false;
        for (FeedStream stream : feedStreams()) {
            if (stream.isListing) {
                if (stream.unread.isEmpty() && stream.listedDone != stream.listedAhead) {
                    stream.listedDone = stream.listedAhead;
                    hasMoved = true;
                }
                progress.merge(stream.member, stream.listedDone, Math::min);
            }
        }
        long reached = hasMoved ? sets.reached(progress::get) : listed;
        if (listed < reached && reached < Long.MAX_VALUE) {
            listed = reached;
            if (hasListingCursors) {
                events.add(new FeedEvent.Listing<>(cursor()));
            }
        }
    }

    /** True if the shard of a stream has signed the unconfirmed watermark. */
    private boolean mustConfirm(FeedStream stream) {
        return unconfirmed != 0 && !stream.isListing && (short) unconfirmed == (short) (stream.id.node + stream.shard);
    }

    /** True if the streams that match are all failing, and the feed can do without their members. */
    private boolean mayLeaveOut(Predicate<FeedStream> matches) {
        List<FeedStream> open = feedStreams().stream().filter(matches).toList();
        return open.stream().allMatch(Stream::isFailing)
                && sets.tolerate(open.stream().map(stream -> stream.member).collect(Collectors.toSet()));
    }

    /** Returns the upper half of a token of the selection. */
    private long tokenAt(int fromEnd) {
        return Decoder.number(selection, selection.length - fromEnd + 8, 8);
    }

    private void pollFeed(FeedStream stream) {
        int bytes = Math.min(
                Math.max(Limits.FEED_BYTES / streams.size(), Limits.FEED_REPLY_BYTES_MIN), Limits.FEED_REPLY_BYTES_MAX);
        Encoder filter = new Encoder().u8(2).bytes(selection);
        int first = filter.size - FIRST_TOKEN;
        int last = filter.size - LAST_TOKEN;
        filter.u32(stream.id.node).u16(stream.shard).u16(stream.id.shards).u32(bytes);
        if (stream.isListing) {
            if (stream.position.length == 0 && tokenAt(FIRST_TOKEN) >>> 1 < listed) {
                filter.set(first, 0, 8);
                filter.set(first + 8, listed << 1, 8);
            }
            if (stream.completeIn == 0) {
                poll(stream, 0, filter.u8(2), changes -> onChanges(stream, changes, false));
            }
        } else if (mustConfirm(stream)) {
            // Only the status of the reply counts, so the request selects a single token.
            System.arraycopy(filter.array, first, filter.array, last, last - first);
            filter.u8(3).u64(floor.epoch()).u64(unconfirmed).u64(floor.time());
            poll(stream, 0, filter, changes -> onChanges(stream, changes, false));
        } else if (stream.ahead == null) {
            poll(stream, Limits.BACKOFF_FIRST, filter.u8(1), changes -> {
                if (stage == Stage.STARTING) {
                    onChanges(stream, changes, true);
                } else {
                    // The stream was left out of the start. This later position would skip the changes since the floor.
                    stream.position = new byte[0];
                }
            });
        } else if (stage != Stage.STARTING) {
            filter.u8(3).u64(stream.ahead.epoch()).u64(stream.ahead.time()).u64(floor.time());
            poll(stream, stream.completeIn == routed.epoch ? Limits.POLL_WAIT : 0, filter,
                    changes -> onChanges(stream, changes, false));
        }
    }

    private void onChanges(FeedStream stream, Changes changes, boolean isFirst) {
        switch (changes.status()) {
            case PARTIAL, COMPLETE -> {
                if (mustConfirm(stream)) {
                    unconfirmed = 0;
                    stream.position = new byte[0];
                } else {
                    accept(stream, changes, isFirst);
                }
            }
            case EXPIRED -> restart(true);
            case RECREATED ->
                fatal = new RondoException(
                        ErrorKind.REJECTED, "the keyspace was created again: start without a cursor");
            default ->
                fatal = new RondoException(ErrorKind.PROTOCOL, "a reply to a feed has the status " + changes.status());
        }
    }

    private void accept(FeedStream stream, Changes changes, boolean isFirst) {
        stream.hasReplied = true;
        long epoch = stream.isListing || isFirst ? changes.epoch() : stream.followScan(changes);
        if (changes.watermark() != 0) {
            stream.ahead = new Watermark(epoch, changes.watermark());
            latest = Math.max(latest, changes.watermark());
        }
        changes.digests().forEach((key, digest) -> {
            Digests known = states.get(key);
            boolean isKnown = known != null && (stream.isListing || known.stored == digest);
            notify(stream, key, stream.isListing ? null : digest, isKnown);
        });
        if (changes.status() == COMPLETE && !isFirst) {
            stream.completeIn = epoch;
            stream.listedAhead = Long.MAX_VALUE;
        } else if (stream.isListing) {
            changes.digests().keySet().stream().reduce((earlier, later) -> later)
                    .ifPresent(key -> stream.listedAhead = Xxh3.high128(options.routedKey(key.array())) >>> 1);
        }
    }

    private String cursor() {
        Map<Long, Long> times = new HashMap<>();
        feedStreams().stream().filter(stream -> !stream.isListing)
                .forEach(stream -> times.merge(stream.id.node, stream.done.time(), Math::min));
        return FeedCursor.of(stay.clusterId, Xxh3.sum64(selection), floor, times,
                unconfirmed != 0 ? unconfirmed : latest, stage == Stage.LISTING ? listed : null).toString();
    }

    private List<FeedStream> feedStreams() {
        return streams.stream().map(FeedStream.class::cast).toList();
    }
}
