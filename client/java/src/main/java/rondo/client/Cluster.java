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
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Executor;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Consumer;
import javax.net.ssl.SSLContext;
import rondo.client.Request.Reply;
import rondo.client.Topology.KeyspaceInfo;

/** What all calls of a client share: topology, nodes and budgets. Only the loop's runner may use that state. */
final class Cluster {
    static final System.Logger LOG = System.getLogger("rondo.client");

    /** The login is USER:PASSWORD or empty. The rack may be empty. TLS and the listener may be null. */
    record Settings(
            byte[] login, SSLContext tls, ClientListener listener, Executor callbacks, int attempts, String rack) {}

    /**
     * The nodes to try for a vnode.
     *
     * @param near the same with the first node of the client's rack in front
     * @param nearIndex the index of that node in the preference list
     */
    private record Routes(List<Peer> plain, List<Peer> near, int nearIndex) {}

    private record OpenCall(CompletableFuture<?> future, boolean mayWrite) {}

    final Settings settings;
    final EventLoop loop = new EventLoop(this::hasCalls, this::onStopped);
    /** For name resolution, and for asynchronous waiters of locks. */
    final ExecutorService blocking = Executors.newCachedThreadPool(task -> {
        Thread thread = new Thread(task, "rondo-blocking");
        thread.setDaemon(true);
        return thread;
    });
    final HedgePolicy hedging = new HedgePolicy();
    final RetryPolicy retries;
    final Set<Connection> connections = new HashSet<>();
    /** Idle ids for changes of registers. They are reused, because a register remembers only 64. */
    final Deque<Operation.Changer> changers = new ArrayDeque<>();
    volatile boolean isClosed;
    /** The lowest limits of all nodes, because a retry may go to any. */
    volatile NodeLimits limits;
    Topology topology;
    long id;

    private final List<Peer> seeds = new ArrayList<>();
    private final Map<Address, Peer> peers = new HashMap<>();
    private final Map<Integer, Routes> routes = new HashMap<>();
    /** The calls in progress, which fail when the client closes. Their numbers hash faster than their futures. */
    private final Map<Long, OpenCall> calls = new ConcurrentHashMap<>();
    private final AtomicLong callsAdmitted = new AtomicLong();
    private boolean isRefreshing;
    private boolean isRefreshWanted;
    private Peer refreshFrom;

    Cluster(Settings settings, Set<Address> addresses) {
        this.settings = settings;
        retries = new RetryPolicy(settings.attempts, now());
        for (Address address : addresses) {
            seeds.add(new Peer(this, address, true));
        }
        seeds.forEach(seed -> peers.put(seed.address, seed));
    }

    static RondoException closed() {
        return new RondoException(ErrorKind.CLOSED, "the client is closed");
    }

    /** Runs {@code begin} on the loop. The future completes there, so no code of the program may depend on it. */
    <T> CompletableFuture<T> call(boolean mayWrite, Consumer<CompletableFuture<T>> begin) {
        CompletableFuture<T> future = admit(mayWrite, null);
        if (!future.isDone()) {
            loop.submit(() -> begin.accept(future));
        }
        return future;
    }

    /** Like {@link #call}, but waits for the result. An interrupt cancels the call. */
    <T> T callAndWait(boolean mayWrite, Consumer<CompletableFuture<T>> begin)
            throws ExecutionException, InterruptedException {
        CompletableFuture<Void> signal = new CompletableFuture<>();
        CompletableFuture<T> future = admit(mayWrite, signal);
        try {
            if (!future.isDone()) {
                loop.submitOrRun(() -> begin.accept(future), future);
                signal.get();
            }
            return future.get();
        } finally {
            future.cancel(false);
        }
    }

    /** Waits for the first seed. Each attempt to connect ends by itself after its timeout. */
    void connect(CompletableFuture<Void> future) {
        Request<Void> hello = new Request<>(Opcode.HELLO, null, now() + Limits.TIMEOUT_MAX, 0, null);
        Race.start(this, hello, new Aim(seeds, 0, true), future::isDone, reply -> complete(future, reply));
    }

    static <T> void complete(CompletableFuture<T> future, Reply<T> reply) {
        if (reply.error() != null) {
            future.completeExceptionally(reply.error());
        } else {
            future.complete(reply.value());
        }
    }

    /** Adopts a topology that supersedes the current one. Returns false for one of another cluster. */
    boolean learn(long clusterId, Topology learnt) {
        if (topology != null && (clusterId != id || !learnt.supersedes(topology))) {
            return clusterId == id;
        }
        if (topology == null && !settings.rack.isEmpty()
                && learnt.members.stream().noneMatch(member -> member.rack().equals(settings.rack))) {
            LOG.log(Level.WARNING, "no node is in the client's rack " + settings.rack);
        }
        id = clusterId;
        adopt(learnt);
        return true;
    }

    void adopt(Topology learnt) {
        topology = learnt;
        routes.clear();
        peers.values().forEach(peer -> peer.isRetired = !peer.isSeed);
        for (Topology.Member member : learnt.members) {
            Address address = Address.parse(member.address());
            if (address != null) {
                Peer peer = peers.computeIfAbsent(address, key -> new Peer(this, address, false));
                peer.shards = member.shards();
                peer.isRetired = false;
            }
        }
        peers.values().removeIf(peer -> peer.isRetired);
        LOG.log(Level.DEBUG,
                () -> "the topology has epoch " + learnt.epoch + " and " + learnt.members.size() + " nodes");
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
        return Aim.ordered(isNear ? known.near : known.plain, vnode >> topology.split, prefer, hedging);
    }

    /** Refreshes the topology if a node has replied with a later epoch. */
    void noticeEpoch(long epoch, Peer from) {
        if (epoch > topology.epoch) {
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
        Set<Peer> route = new LinkedHashSet<>(first == null ? List.of() : List.of(first));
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
            long delay = error == null ? RetryPolicy.NEVER : retryDelay(error, true, attempt, deadline);
            if (delay != RetryPolicy.NEVER) {
                loop.schedule(now() + delay, () -> lookUp(name, attempt + 1, deadline, caller, onError));
            } else {
                onError.accept(error != null ? error : RondoException.refusal(ErrorKind.UNKNOWN_KEYSPACE));
            }
        });
    }

    /** Returns the delay before the next attempt, or {@link RetryPolicy#NEVER}. */
    long retryDelay(RondoException error, boolean isRepeatable, int attempt, long deadline) {
        long delay = retries.delay(error, isRepeatable, attempt, now(), deadline);
        if (delay != RetryPolicy.NEVER) {
            report(listener -> listener.onRetry(error));
        }
        return delay;
    }

    void report(Consumer<ClientListener> event) {
        try {
            if (settings.listener != null) {
                event.accept(settings.listener);
            }
        } catch (RuntimeException error) {
            LOG.log(Level.WARNING, "the client's listener has failed", error);
        }
    }

    /** Counts a call as in progress until its future completes, and then sends {@code signal} unless that is null. */
    private <T> CompletableFuture<T> admit(boolean mayWrite, CompletableFuture<Void> signal) {
        if (calls.size() >= Limits.CALLS_MAX) {
            String reason = "the client has " + Limits.CALLS_MAX + " calls in progress: wait for some to complete";
            return CompletableFuture.failedFuture(new RondoException(ErrorKind.NOT_SENT, reason));
        }
        CompletableFuture<T> future = new CompletableFuture<>();
        Long number = callsAdmitted.incrementAndGet();
        calls.put(number, new OpenCall(future, mayWrite));
        future.whenComplete((value, error) -> {
            calls.remove(number);
            if (signal != null) {
                loop.signal(signal);
            }
        });
        if (isClosed) {
            future.completeExceptionally(closed());
        }
        return future;
    }

    private boolean hasCalls() {
        return !calls.isEmpty();
    }

    private void refreshAmong(List<Peer> route, long deadline, Consumer<RondoException> caller) {
        Request<Topology> request =
                new Request<>(Opcode.TOPOLOGY, new byte[0], deadline, 1, (body, at) -> new Topology(body));
        Race.start(this, request, Aim.ordered(route, 0, Aim.Preference.after(null), hedging), () -> false, reply -> {
            if (reply.error() == null) {
                learn(reply.connection().clusterId, reply.value());
            } else if (route.remove(reply.peer()) && !route.isEmpty() && now() < deadline && !isClosed) {
                refreshAmong(route, deadline, caller);
                return;
            }
            caller.accept(reply.error());
        });
    }

    private Routes routesOf(int vnode) {
        List<Peer> plain = route(vnode);
        List<Topology.Member> list = topology.preferenceList(vnode).stream().map(topology.members::get).toList();
        int index = list.stream().map(Topology.Member::rack).toList().indexOf(settings.rack);
        if (settings.rack.isEmpty() || index < 0 || peerOf(list.get(index)) == null) {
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

    private void onStopped() {
        isClosed = true;
        calls.values().forEach(call -> call.future.completeExceptionally(closed().withOutcomeUnknown(call.mayWrite)));
        while (!connections.isEmpty()) {
            connections.iterator().next().fail(closed().withOutcomeUnknown(true));
        }
        blocking.shutdown();
    }
}
