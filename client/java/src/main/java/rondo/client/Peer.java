package rondo.client;

import static rondo.client.EventLoop.now;

import java.net.InetAddress;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.function.BiConsumer;
import java.util.stream.Stream;
import rondo.client.SocketBudget.Purpose;

/** The connections to one address. */
final class Peer {
    // The lanes of a shard's connections. Those above 0 carry long polls.
    private static final int URGENT_LANE = -1;
    private static final int REQUEST_LANE = 0;

    final Stay stay;
    final Address address;
    final String name;
    final boolean isSeed;
    final Health health = new Health();
    /** 0 while the number is not known. */
    int shards;
    /** Null before the first connection. */
    NodeLimits limits;
    /** Set when the address leaves the topology, or the stay ends. Its connections close once they are idle. */
    boolean isRetired;
    /** The address of the name at which the last connection was opened, or null. */
    InetAddress reachedAt;

    private final Cluster cluster;
    /** By lane and shard. */
    private final Map<Integer, Connection> connections = new HashMap<>();
    /** The connections of these two lanes. Any of them can take a request for another shard. */
    private final List<Connection> ordinary = new ArrayList<>();
    private final List<Connection> urgent = new ArrayList<>();
    /** A connection that was rejected. It stands in for new ones until {@link #rejectedUntil}. */
    private Connection rejected;
    private long rejectedUntil;
    /** The connections that wait for the look-up in progress. */
    private final List<BiConsumer<Access.Details, Throwable>> lookingUp = new ArrayList<>();

    Peer(Cluster cluster, Stay stay, Address address, boolean isSeed) {
        this.cluster = cluster;
        this.stay = stay;
        this.address = address;
        this.name = address.toString();
        this.isSeed = isSeed;
    }

    int shardOf(int vnode) {
        return vnode % Math.max(shards, 1);
    }

    /** Returns a connection that is open, is being opened, or has just failed. It may lead to another shard. */
    Connection connection(int shard) {
        return connection(REQUEST_LANE, shard);
    }

    Connection pollConnection(int shard) {
        for (int lane = 1; ; lane++) {
            Connection connection = connection(lane, shard);
            if (lane == Limits.POLL_CONNECTIONS_MAX || connection.load() < connection.limits.polls()) {
                return connection;
            }
        }
    }

    /** Returns a connection on which no other request is ahead. Until that is open, the ordinary one stands in. */
    Connection urgentConnection(int shard) {
        Connection own = connection(URGENT_LANE, shard);
        Connection other = connections.getOrDefault(REQUEST_LANE << 16 | shard, standIn(ordinary, shard));
        return own.isOpen() || other == null || !other.canSend() ? own : other;
    }

    /** Returns an open connection for ordinary requests, or null. */
    Connection anyOpen() {
        return ordinary.stream().filter(Connection::isOpen).findFirst().orElse(null);
    }

    /** Gets addresses, login and authorities. Connections that open together share one look-up and its thread. */
    void lookUp(BiConsumer<Access.Details, Throwable> caller) {
        lookingUp.add(caller);
        if (lookingUp.size() > 1) {
            return;
        }
        Access access = cluster.settings.access();
        new Lookup<Access.Details>(cluster.loop, (details, thrown) -> {
            var callers = List.copyOf(lookingUp);
            lookingUp.clear();
            Throwable failure = thrown == null ? null : SocketBudget.shortageOr(thrown);
            callers.forEach(waiting -> waiting.accept(details, failure));
        }, late -> {}).start(cluster.workers, "the look-up of name and login", () -> access.lookUp(address));
    }

    /** Checks in the background whether a node that is down has returned, if that is due. */
    void probe(long now) {
        if (health.takeProbe(now)) {
            Connection connection = connection(0);
            if (connection.canSend()) {
                connection.ping();
            }
        }
    }

    void onOpened(int shardsOfNode, NodeLimits stated) {
        shards = shardsOfNode;
        limits = stated;
        rejected = null;
        if (!stay.hasEnded) {
            cluster.learnLimits(stated);
        }
        health.onAnswer(Opcode.HELLO, now());
        cluster.report(listener -> listener.onConnection(name, true));
    }

    void onClosed(Connection connection, boolean wasOpen) {
        connections.values().remove(connection);
        ordinary.remove(connection);
        urgent.remove(connection);
        // A probe does not count, because it ends with its handshake.
        if (cluster.connections.remove(connection) && !stay.isProbe) {
            cluster.sockets.release();
        }
        if (connection.error.isShortage()) {
            health.onWithdrawn(Opcode.HELLO);
            cluster.sockets.onShortage();
            return;
        }
        boolean isNews = wasOpen || health.onLoss(Opcode.HELLO, now() + Limits.RECONNECT_INTERVAL);
        if (wasOpen) {
            cluster.report(listener -> listener.onConnection(name, false));
        } else if (connection.error.kind() == ErrorKind.REJECTED) {
            isNews |= rejected == null;
            rejected = connection;
            rejectedUntil = now() + Limits.RECONNECT_INTERVAL;
        }
        if (!isRetired && !stay.isProbe && !cluster.calls.isClosed && !connection.wasIdle) {
            if (isNews) {
                Log.warn(connection.error.getMessage(), null);
            }
            // The node may have left, or may come back at another address.
            cluster.refreshSoon(null);
        }
    }

    private Connection connection(int lane, int shard) {
        Connection connection = connections.get(lane << 16 | shard);
        if (connection != null) {
            return connection;
        }
        if (rejected != null && now() < rejectedUntil) {
            return rejected;
        }
        List<Connection> listed = lane == REQUEST_LANE ? ordinary : lane == URGENT_LANE ? urgent : null;
        Purpose purpose = listed == null ? Purpose.POLLS : listed.isEmpty() ? Purpose.NODE : Purpose.SHORTCUT;
        if (!stay.isProbe && !admit(purpose)) {
            Connection other = listed == null ? null : standIn(listed.isEmpty() ? ordinary : listed, shard);
            return other != null ? other : refused(shard, purpose);
        }
        connection = new Connection(cluster, this, shard, purpose);
        connections.put(lane << 16 | shard, connection);
        if (listed != null) {
            listed.add(connection);
        }
        cluster.connections.add(connection);
        connection.open();
        return connection;
    }

    private boolean admit(Purpose purpose) {
        int all = cluster.topology == null ? 0 : cluster.topology.shards;
        boolean isBelowShare = ordinary.size() + urgent.size() < cluster.sockets.share(shards, all);
        boolean isWanted = purpose != Purpose.SHORTCUT || isBelowShare && handshakes() < Limits.HANDSHAKES_PER_NODE_MAX;
        return isWanted && cluster.sockets.admit(purpose);
    }

    private long handshakes() {
        return Stream.concat(ordinary.stream(), urgent.stream()).filter(connection -> !connection.isOpen()).count();
    }

    /** Returns a connection that has failed without an attempt. */
    private Connection refused(int shard, Purpose purpose) {
        Connection connection = new Connection(cluster, this, shard, purpose);
        connection.error = Handshake.unreachable(this, cluster.sockets.refusal());
        return connection;
    }

    /** Spreads the shards without a connection evenly over those of a lane, open ones first. Null if it has none. */
    private static Connection standIn(List<Connection> listed, int shard) {
        for (int i = 0; i < listed.size(); i++) {
            Connection connection = listed.get((shard + i) % listed.size());
            if (connection.isOpen()) {
                return connection;
            }
        }
        return listed.isEmpty() ? null : listed.get(shard % listed.size());
    }
}
