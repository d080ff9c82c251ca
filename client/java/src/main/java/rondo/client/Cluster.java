package rondo.client;

import static rondo.client.EventLoop.now;

import java.lang.System.Logger.Level;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.HashMap;
import java.util.HashSet;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ThreadLocalRandom;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;
import rondo.client.Request.Reply;
import rondo.client.Topology.KeyspaceInfo;

/** What all calls of a client share: topology, nodes and budgets. Only the loop's runner may use that state. */
final class Cluster implements EventLoop.Host {
    /**
     * The nodes to try for a vnode.
     *
     * @param near the same with the first node of the client's rack in front
     * @param nearIndex the index of that node in the preference list
     */
    private record Routes(List<Peer> plain, List<Peer> near, int nearIndex) {}

    // Any thread may use these.
    final Settings settings;
    final Calls calls;
    final Workers workers = new Workers();
    final Leases leases = new Leases();
    final EventLoop loop = new EventLoop(this, workers);
    /** The lowest limits of all nodes, because a retry may go to any. */
    volatile NodeLimits limits;
    /** With one site, it is at the cluster that has answered first. With several, it is null before the start. */
    volatile Stay stay;

    final HedgePolicy hedging = new HedgePolicy();
    final RetryPolicy retries;
    /** Pays for hedges beside silent nodes, so that useless ones cannot empty the budget of retries. */
    final RetryBudget besideSilent = new RetryBudget(now());
    final SocketBudget sockets;
    Topology topology;
    /** Null for a client of one site. */
    final Sites sites;

    // A recovery replaces these.
    QuotaGate gate;
    Backlog backlog;
    SlowNodes<Peer> slowNodes;
    Set<Connection> connections;
    /** Idle ids for changes of registers. They are reused, because a register remembers only 64. */
    Deque<Operation.Changer> changers;
    private List<Peer> seeds;
    private Map<Address, Peer> peers;
    private Map<Integer, Routes> routes;
    private boolean isRefreshing;
    private boolean isRefreshWanted;
    private Peer refreshFrom;

    Cluster(Settings settings, List<List<Address>> addresses) {
        this.settings = settings;
        calls = new Calls(settings.memoryBytes());
        retries = new RetryPolicy(settings.attempts(), now());
        sockets = new SocketBudget(settings.maxConnections(), settings.access().tls() != null);
        sites = addresses.size() > 1 ? new Sites(this, addresses) : null;
        stay = sites == null ? new Stay(addresses.get(0), false) : null;
        reset();
    }

    static RondoException closed() {
        return new RondoException(ErrorKind.CLOSED, "the client is closed");
    }

    /** Completes the future when the client has a topology. */
    void connect(CompletableFuture<Void> future) {
        if (sites != null) {
            sites.start(future);
        } else {
            hello(seeds, future::isDone, reply -> complete(future, reply));
        }
    }

    /** Waits for the first of these nodes. Each attempt to connect ends by itself after its timeout. */
    void hello(List<Peer> route, BooleanSupplier isCancelled, Consumer<Reply<Void>> caller) {
        Request<Void> hello = new Request<>(Opcode.HELLO, null, now() + Limits.TIMEOUT_MAX, 0, null);
        Race.start(this, hello, new Aim(route, 0, true), isCancelled, caller);
    }

    List<Peer> seedsOf(Stay site) {
        return site.addresses.stream().map(address -> new Peer(this, site, address, true)).toList();
    }

    /** Ends the current stay, if there is one, and begins one at the site that has these addresses. */
    void moveTo(List<Address> addresses, SiteChoice.Report report) {
        Stay former = stay;
        Stay next = new Stay(addresses, false);
        next.clusterId = report.clusterId();
        next.sinceOffset = report.fields().sinceOffset();
        next.feeds = report.fields().facts().feeds();
        stay = next;
        limits = report.limits();
        peers.values().forEach(peer -> peer.isRetired = true);
        resetPeers();
        adopt(report.topology());
        if (former != null) {
            former.end(loop);
            loop.defer(() -> List.copyOf(connections).forEach(Connection::wakeWaiting));
            leases.onMove();
        }
    }

    /** The value for a change that is first attempted now. */
    long since() {
        return stay.sinceOffset + topology.epoch;
    }

    /** Schedules the retry of an attempt at {@code failedAt}. A move to another site ends the delay. */
    void scheduleRetry(Stay failedAt, long delay, Runnable retry) {
        if (sites == null) {
            loop.schedule(now() + delay, retry);
        } else {
            failedAt.scheduleUntilEnd(loop, now() + delay, retry);
        }
    }

    static <T> void complete(CompletableFuture<T> future, Reply<T> reply) {
        if (reply.error() != null) {
            future.completeExceptionally(reply.error());
        } else {
            future.complete(reply.value());
        }
    }

    /** Adopts a topology that supersedes the current one. Returns false if it is not of the stay's cluster. */
    boolean learn(Stay from, long clusterId, Topology learnt) {
        if (topology != null && (from != stay || clusterId != from.clusterId || !learnt.supersedes(topology))) {
            return clusterId == from.clusterId;
        }
        from.clusterId = clusterId;
        adopt(learnt);
        return true;
    }

    void adopt(Topology learnt) {
        if (topology == null && !settings.rack().isEmpty()
                && learnt.members.stream().noneMatch(member -> member.rack().equals(settings.rack()))) {
            Log.warn("no node is in the client's rack " + settings.rack(), null);
        }
        topology = learnt;
        routes.clear();
        peers.values().forEach(peer -> peer.isRetired = !peer.isSeed);
        for (Topology.Member member : learnt.members) {
            Address address = Address.parse(member.address());
            if (address != null) {
                Peer peer = peers.computeIfAbsent(address, key -> new Peer(this, stay, address, false));
                peer.shards = member.shards();
                peer.isRetired = false;
            }
        }
        peers.values().removeIf(peer -> peer.isRetired);
        Log.write(Level.DEBUG,
                "the topology has epoch " + learnt.epoch + " and " + learnt.members.size() + " nodes", null);
    }

    void learnLimits(NodeLimits stated) {
        limits = peers.values().stream().map(peer -> peer.limits).filter(Objects::nonNull)
                .reduce(stated, NodeLimits::min);
    }

    /** Returns null if the member's address is not known. */
    Peer peerOf(Topology.Member member) {
        return peers.get(Address.parse(member.address()));
    }

    Aim aimAt(long token, Aim.Preference prefer) {
        int vnode = topology.vnode(token);
        Routes known = routes.computeIfAbsent(vnode, this::routesOf);
        boolean isNear = prefer.prefersRack() && known.nearIndex < prefer.equal();
        return Aim.ordered(isNear ? known.near : known.plain, vnode >> topology.split, prefer, this);
    }

    /** Refreshes the topology if a node has replied with a later epoch. */
    void noticeEpoch(long epoch, Peer from) {
        if (epoch > topology.epoch && (from == null || from.stay == stay)) {
            refreshSoon(from);
        }
    }

    /** Refreshes the topology in the background, from the node {@code first} if that is not null. */
    void refreshSoon(Peer first) {
        isRefreshWanted = true;
        refreshFrom = first != null ? first : refreshFrom;
        if (isRefreshing || topology == null) {
            return;
        }
        Peer from = refreshFrom;
        isRefreshing = true;
        isRefreshWanted = false;
        refreshFrom = null;
        loop.defer(() -> refresh(from, now() + Limits.CONNECT_TIMEOUT, error -> {
            // The failed connections of a refresh have asked for the next one already.
            loop.schedule(now() + (error == null ? Limits.REFRESH_INTERVAL : Limits.RECONNECT_INTERVAL), () -> {
                isRefreshing = false;
                if (isRefreshWanted) {
                    refreshSoon(null);
                }
            });
        }));
    }

    /** Fetches the topology. {@code caller} gets null after a success. */
    void refresh(Peer first, long deadline, Consumer<RondoException> caller) {
        Set<Peer> route = new LinkedHashSet<>(first == null || first.stay != stay ? List.of() : List.of(first));
        route.addAll(route(topology.vnode(ThreadLocalRandom.current().nextLong())));
        refreshAmong(new ArrayList<>(route), deadline, caller);
    }

    /** Looks up a keyspace, and refreshes the topology if that lacks it. */
    void withKeyspace(String name, long deadline, Consumer<KeyspaceInfo> caller, Consumer<RondoException> onError) {
        lookUp(name, 1, deadline, caller, onError);
    }

    private void lookUp(
            String name, int attempt, long deadline, Consumer<KeyspaceInfo> caller, Consumer<RondoException> onError) {
        KeyspaceInfo known = topology.keyspaces.get(name);
        if (known != null) {
            caller.accept(known);
            return;
        }
        refresh(null, deadline, error -> {
            if (topology.keyspaces.containsKey(name)) {
                caller.accept(topology.keyspaces.get(name));
                return;
            }
            long delay = error == null ? RetryPolicy.NEVER : retryDelay(error, true, attempt, deadline, false);
            if (delay != RetryPolicy.NEVER) {
                loop.schedule(now() + delay, () -> lookUp(name, attempt + 1, deadline, caller, onError));
            } else {
                onError.accept(error != null ? error : RondoException.refusal(ErrorKind.UNKNOWN_KEYSPACE));
            }
        });
    }

    /** Returns the delay before the next attempt, or {@link RetryPolicy#NEVER}. A paid one is outside the budget. */
    long retryDelay(RondoException error, boolean isRepeatable, int attempt, long deadline, boolean isPaid) {
        long delay = isPaid
                ? retries.paidDelay(error, isRepeatable, attempt, now(), deadline)
                : retries.delay(error, isRepeatable, attempt, now(), deadline);
        if (delay != RetryPolicy.NEVER) {
            report(listener -> listener.onRetry(error));
        }
        return delay;
    }

    void report(Consumer<ClientListener> event) {
        try {
            if (settings.listener() != null) {
                event.accept(settings.listener());
            }
        } catch (Throwable thrown) {
            // The stack of a borrower may be too full for the program's logger.
            loop.submit(() -> Log.warn("the client's listener has failed", thrown));
        }
    }

    @Override
    public boolean hasCalls() {
        return calls.active > 0 || calls.hasAbandoned;
    }

    @Override
    public void afterTurn() {
        if (calls.hasAbandoned) {
            calls.endAbandoned();
        }
    }

    @Override
    public void recover(Throwable failure) {
        List<Connection> lost = List.copyOf(connections);
        reset();
        String reason = "the client has closed its connections after " + failure.getClass().getName();
        calls.abortActive(RondoException.of(ErrorKind.CONNECTION_LOST, reason));
        lost.stream().filter(Connection::isOpen)
                .forEach(connection -> report(listener -> listener.onConnection(connection.peer.name, false)));
        Log.warn(reason, failure);
        if (sites != null && !calls.isClosed) {
            sites.recover();
        }
    }

    @Override
    public void onStopped() {
        calls.close();
        leases.close();
        List.copyOf(connections).forEach(connection -> connection.fail(closed().withOutcomeUnknown(true)));
        sockets.releaseAll();
        workers.close();
    }

    private void reset() {
        backlog = new Backlog();
        slowNodes = new SlowNodes<>();
        gate = new QuotaGate(loop);
        sockets.releaseAll();
        connections = new HashSet<>();
        changers = new ArrayDeque<>();
        routes = new HashMap<>();
        resetPeers();
        isRefreshing = false;
        refreshFrom = null;
        if (topology != null) {
            stay.waiting.clear();
            adopt(topology);
        }
    }

    private void resetPeers() {
        peers = new HashMap<>();
        seeds = stay == null ? List.of() : seedsOf(stay);
        seeds.forEach(seed -> peers.put(seed.address, seed));
    }

    private void refreshAmong(List<Peer> route, long deadline, Consumer<RondoException> caller) {
        Request<Topology> request =
                new Request<>(Opcode.TOPOLOGY, new byte[0], deadline, 1, (body, at) -> new Topology(body));
        Stay asked = stay;
        Race.start(this, request, Aim.ordered(route, 0, Aim.Preference.after(null), this), () -> false, reply -> {
            if (asked.hasEnded) {
                refresh(null, deadline, caller);
                return;
            }
            if (reply.error() == null) {
                learn(asked, asked.clusterId, reply.value());
            } else if (route.remove(reply.peer()) && !route.isEmpty() && now() < deadline && !calls.isClosed) {
                refreshAmong(route, deadline, caller);
                return;
            }
            caller.accept(reply.error());
        });
    }

    private Routes routesOf(int vnode) {
        List<Peer> plain = route(vnode);
        List<Topology.Member> list = topology.preferenceList(vnode).stream().map(topology.members::get).toList();
        int index = list.stream().map(Topology.Member::rack).toList().indexOf(settings.rack());
        if (settings.rack().isEmpty() || index < 0 || peerOf(list.get(index)) == null) {
            return new Routes(plain, plain, 0);
        }
        Set<Peer> near = new LinkedHashSet<>(List.of(peerOf(list.get(index))));
        near.addAll(plain);
        return new Routes(plain, new ArrayList<>(near), index);
    }

    /** Returns the nodes to try for a vnode: its preference list, then other members, then the seeds. */
    private List<Peer> route(int vnode) {
        Set<Peer> route = new LinkedHashSet<>();
        topology.preferenceList(vnode).forEach(index -> route.add(peerOf(topology.members.get(index))));
        for (int i = 0; i < topology.members.size() && route.size() < Limits.REPLICAS_MAX; i++) {
            route.add(peerOf(topology.members.get(i)));
        }
        route.addAll(seeds);
        route.remove(null);
        return new ArrayList<>(route);
    }
}
