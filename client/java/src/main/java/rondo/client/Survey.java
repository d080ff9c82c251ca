package rondo.client;

import java.util.List;
import java.util.Objects;
import java.util.function.Consumer;

/**
 * Finds out whether the cluster is back at an earlier epoch, as after a restore. One node with an earlier epoch may
 * merely lag, so it asks all members. If most answer, the client adopts the latest of their topologies.
 */
final class Survey {
    private final Cluster cluster;
    private final Stay stay;
    private final long knownEpoch;
    private final Consumer<Boolean> caller;
    private Topology latest;
    /** The requests in progress, and one more until all are started. */
    private int open = 1;
    private int answers;

    private Survey(Cluster cluster, Consumer<Boolean> caller) {
        this.cluster = cluster;
        this.stay = cluster.stay;
        this.knownEpoch = cluster.topology.epoch;
        this.caller = caller;
    }

    /** {@code caller} learns whether most members have answered. */
    static void start(Cluster cluster, Consumer<Boolean> caller) {
        Survey survey = new Survey(cluster, caller);
        cluster.topology.members.stream().map(cluster::peerOf).filter(Objects::nonNull).toList().forEach(survey::ask);
        survey.onEnded();
    }

    private void ask(Peer peer) {
        long deadline = EventLoop.now() + Limits.CONNECT_TIMEOUT;
        var request = new Request<>(Opcode.TOPOLOGY, new byte[0], deadline, 0, (body, at) -> new Topology(body));
        open++;
        Race.start(cluster, request, new Aim(List.of(peer), 0, true), () -> false, reply -> {
            if (reply.error() == null) {
                answers++;
                latest = latest == null || reply.value().supersedes(latest) ? reply.value() : latest;
            }
            onEnded();
        });
    }

    private void onEnded() {
        if (--open > 0) {
            return;
        }
        boolean hasMajority = !stay.hasEnded && latest != null && answers > latest.members.size() / 2;
        if (hasMajority && latest.epoch != knownEpoch && cluster.topology.epoch == knownEpoch) {
            cluster.adopt(latest);
        }
        caller.accept(hasMajority);
    }
}
