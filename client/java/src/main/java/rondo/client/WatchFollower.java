package rondo.client;

import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/** Follows single keys at each of their replicas. */
final class WatchFollower extends Follower {
    private final Map<ByteBuffer, WatchedKey> keys = new HashMap<>();
    private final Map<Stream, List<ByteBuffer>> keysByStream = new HashMap<>();
    private final long pollWait;

    private static final class WatchedKey {
        final List<Stream> replicas = new ArrayList<>();
        /** Those of the last accepted read, or null. */
        Long digest;
        Long liveDigest;
        /** The latest expiry among the values that a read has left out. */
        long expiredUntil;
        /** When to read the key again, because replicas do not report an expiry. */
        long expiresAt = Long.MAX_VALUE;
    }

    WatchFollower(Cluster cluster, Options options, List<byte[]> watched, long pollWait) {
        super(cluster, options);
        this.pollWait = pollWait;
        watched.forEach(cluster.limits::checkKey);
        watched.forEach(key -> keys.put(ByteBuffer.wrap(key), new WatchedKey()));
        long bytes = keys.keySet().stream().mapToLong(ByteBuffer::capacity).sum();
        boolean fits = !keys.isEmpty() && keys.size() <= Limits.WATCH_KEYS_MAX && bytes <= Limits.WATCH_KEYS_BYTES_MAX;
        String found = keys.size() + " of " + bytes + " bytes";
        RondoException.check(fits, "a watch has 1 to 1024 keys of 256 KiB together, not %s", found);
    }

    @Override
    RondoException turn(long now) {
        if (reroute()) {
            createStreams();
        }
        RondoException stalled = null;
        for (var entry : keys.entrySet()) {
            List<Stream> replicas = entry.getValue().replicas;
            boolean isExpired = isDue(entry.getValue().expiresAt, now);
            int up = replicas.size();
            for (Stream stream : replicas) {
                if (isExpired && !stream.unread.containsKey(entry.getKey())) {
                    notify(stream, entry.getKey(), null, false);
                }
                RondoException down = downBy(stream, now);
                stalled = down != null && --up <= replicas.size() / 2 ? down : stalled;
            }
        }
        keysByStream.forEach((stream, replicated) -> {
            if (mayPoll(stream, now)) {
                Encoder filter = new Encoder().u8(1).sized(Codec.utf8(options.keyspace())).u32(replicated.size());
                replicated.forEach(key -> filter.sized(key.array()));
                poll(stream, pollWait, filter, changes -> changes.digests().forEach((key, digest) -> {
                    if (keys.containsKey(key)) {
                        notify(stream, key, digest, digest.equals(keys.get(key).digest));
                    }
                }));
            }
        });
        return stalled;
    }

    @Override
    boolean onState(ByteBuffer key, State state) {
        WatchedKey watched = keys.get(key);
        long expiry = state.answer().detail();
        // A node whose clock is behind would bring an expired value back.
        if (expiry != 0 && Long.compareUnsigned(expiry << 16, watched.expiredUntil) <= 0) {
            return false;
        }
        if (watched.liveDigest == null || watched.liveDigest != state.liveDigest()) {
            emit(key, state);
        }
        watched.digest = state.digest();
        watched.liveDigest = state.liveDigest();
        watched.expiredUntil = Math.max(watched.expiredUntil, state.expiredUntil());
        long expiresIn = Math.min(state.expiresInMillis() * Limits.MILLISECOND, Limits.EXPIRY_READ_WITHIN);
        watched.expiresAt = expiresIn == 0 ? Long.MAX_VALUE : EventLoop.now() + expiresIn;
        return true;
    }

    @Override
    void onMove() {
        keys.replaceAll((key, former) -> new WatchedKey());
    }

    /** Begins anew at each replica. Without a position, its first reply names all keys. */
    private void createStreams() {
        dropStreams(stream -> true);
        keysByStream.clear();
        Map<Integer, Stream> byShard = new HashMap<>();
        keys.forEach((key, watched) -> {
            int vnode = routed.vnode(Xxh3.high128(options.routedKey(key.array())));
            watched.replicas.clear();
            for (int member : routed.preferenceList(vnode).subList(0, copies)) {
                int shard = (vnode >> routed.split) % shardsOf(member);
                Stream stream = byShard.computeIfAbsent(member << 16 | shard, id -> new Stream(member, shard));
                keysByStream.computeIfAbsent(stream, same -> new ArrayList<>()).add(key);
                watched.replicas.add(stream);
            }
        });
        streams.addAll(byShard.values());
    }
}
