package rondo.client;

import static rondo.client.EventLoop.now;

import java.lang.System.Logger.Level;
import java.util.HashMap;
import java.util.Map;

/** The connections to one address. */
final class Peer {
    final Address address;
    final String name;
    final boolean isSeed;
    final Health health = new Health();
    /** 0 while the number is not known. */
    int shards;
    /** Null before the first connection. */
    NodeLimits limits;
    /** Set when the address leaves the topology. Its connections close once they are idle. */
    boolean isRetired;

    private final Cluster cluster;
    /** By lane and shard. Lane 0 carries requests, and the others carry long polls. */
    private final Map<Integer, Connection> connections = new HashMap<>();
    /** A connection that was rejected. It stands in for new ones until {@link #rejectedUntil}. */
    private Connection rejected;
    private long rejectedUntil;

    Peer(Cluster cluster, Address address, boolean isSeed) {
        this.cluster = cluster;
        this.address = address;
        this.name = address.toString();
        this.isSeed = isSeed;
    }

    int shardOf(int vnode) {
        return vnode % Math.max(shards, 1);
    }

    /** Returns a connection that is open, is being opened, or was just rejected. */
    Connection connection(int shard, boolean isForPoll) {
        for (int lane = isForPoll ? 1 : 0; ; lane++) {
            Connection connection = connections.get(lane << 16 | shard);
            if (connection == null) {
                if (now() < rejectedUntil) {
                    return rejected;
                }
                connection = new Connection(cluster, this, shard);
                connections.put(lane << 16 | shard, connection);
                cluster.connections.add(connection);
                connection.open();
            }
            if (lane == 0 || lane == Limits.POLL_CONNECTIONS_MAX
                    || connection.load() < connection.limits.polls()) {
                return connection;
            }
        }
    }

    /** Checks in the background whether a node that is down has returned, if that is due. */
    void probe(long now) {
        if (health.takeProbe(now)) {
            Connection connection = connection(0, false);
            if (connection.canSend()) {
                connection.ping();
            }
        }
    }

    void onOpened(int shardsOfNode, NodeLimits stated) {
        shards = shardsOfNode;
        limits = stated;
        cluster.learnLimits(stated);
        health.onAnswer(Opcode.HELLO, now());
        cluster.report(listener -> listener.onConnection(name, true));
    }

    void onClosed(Connection connection, boolean wasOpen) {
        connections.values().remove(connection);
        cluster.connections.remove(connection);
        boolean isNews = wasOpen || health.onLoss(Opcode.HELLO, now() + Limits.RECONNECT_INTERVAL);
        if (wasOpen) {
            cluster.report(listener -> listener.onConnection(name, false));
        } else if (connection.error.kind() == ErrorKind.REJECTED) {
            rejected = connection;
            rejectedUntil = now() + Limits.RECONNECT_INTERVAL;
        }
        if (!isRetired && !cluster.isClosed) {
            if (isNews) {
                Cluster.LOG.log(Level.WARNING, connection.error.getMessage());
            }
            // The node may have left, or may come back at another address.
            cluster.refreshSoon(null);
        }
    }
}
