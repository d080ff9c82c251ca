package rondo.client;

import java.util.ArrayList;
import java.util.Collections;
import java.util.Comparator;
import java.util.List;
import rondo.client.Health.State;

/**
 * Where an attempt may go: the nodes, best first, and the shard of each.
 *
 * @param vnode the virtual node without the bits that splits have added
 * @param isExact makes {@code vnode} the number of the shard
 */
record Aim(List<Peer> route, int vnode, boolean isExact) {
    /**
     * What orders the nodes, besides their health.
     *
     * @param equal the number of first nodes that serve the request equally well
     * @param prefersRack lets the one of them that is in the client's rack come first
     * @param failedAt the node of the previous attempt, or null; this one begins with the next
     * @param skipped the number of answering nodes to pass over
     */
    record Preference(int equal, boolean prefersRack, Peer failedAt, int skipped) {
        /** Keeps the order of the nodes. */
        static Preference after(Peer failedAt) {
            return new Preference(0, false, failedAt, 0);
        }
    }

    private record Ranked(Peer peer, State state, long overdueBy) {}

    /** Puts the nodes that answer first. */
    static Aim ordered(List<Peer> listed, int vnode, Preference prefer, Cluster cluster) {
        long now = EventLoop.now();
        HedgePolicy hedging = cluster.hedging;
        // A retry may need a slow node, because the others fail.
        List<Peer> route = prefer.failedAt == null ? cluster.slowNodes.putLast(listed, now) : listed;
        Health best = route.get(0).health;
        if (prefer.failedAt == null && prefer.skipped == 0 && best.overdueBy(now, hedging.delay) == 0
                && best.state(now, hedging.delay, hedging.silence()) == State.ANSWERING) {
            return new Aim(route, vnode, false);
        }
        int first = route.indexOf(prefer.failedAt) + 1;
        int equal = cluster.slowNodes.countUsed(listed, prefer.equal, now);
        int answering = 0;
        List<Ranked> ranked = new ArrayList<>();
        for (int i = 0; i < route.size(); i++) {
            Peer peer = route.get((first + i) % route.size());
            State state = peer.health.state(now, hedging.delay, hedging.silence());
            boolean isByDelay = state == State.SILENT || state == State.ANSWERING && first == 0 && i < equal;
            ranked.add(new Ranked(peer, state, isByDelay ? peer.health.overdueBy(now, hedging.delay) : Long.MAX_VALUE));
            answering += state == State.ANSWERING ? 1 : 0;
            peer.probe(now);
        }
        ranked.sort(Comparator.comparing(Ranked::state).thenComparingLong(Ranked::overdueBy));
        Collections.rotate(ranked.subList(0, answering), first == 0 ? -prefer.skipped : 0);
        return new Aim(ranked.stream().map(Ranked::peer).toList(), vnode, false);
    }

    Stay stay() {
        return route.get(0).stay;
    }

    Connection connectionAt(Peer peer, Request<?> request) {
        int shard = isExact ? vnode : peer.shardOf(vnode);
        if (request.isUrgent()) {
            return peer.urgentConnection(shard);
        }
        return request.opcode() == Opcode.CHANGES ? peer.pollConnection(shard) : peer.connection(shard);
    }
}
