package rondo.client;

import static rondo.client.EventLoop.now;

import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.nio.channels.SocketChannel;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.List;
import java.util.Objects;

/**
 * Opens one connection. It begins a {@link Handshake} at each address of the name, the next when one has failed or is
 * slow. The first with a node of the client's cluster counts.
 */
final class Dial {
    private final Cluster cluster;
    private final Connection connection;
    private final Peer peer;
    private final Deque<InetAddress> untried = new ArrayDeque<>();
    private final List<Handshake> open = new ArrayList<>(1);
    private Access.Details details;
    private Lookup<SocketChannel> dialing;
    private EventLoop.Timer timer;
    /** The most informative failure so far. */
    private RondoException failure;
    private boolean isOver;

    Dial(Cluster cluster, Connection connection) {
        this.cluster = cluster;
        this.connection = connection;
        this.peer = connection.peer;
    }

    void start() {
        peer.lookUp((found, thrown) -> {
            if (isOver) {
                return;
            }
            details = found;
            if (thrown != null) {
                connection.fail(Handshake.unreachable(peer, thrown));
            } else if (cluster.settings.access().dialer() != null) {
                callDialer(cluster.settings.access().dialer());
            } else {
                untried.addAll(found.addresses());
                if (untried.remove(peer.reachedAt)) {
                    untried.addFirst(peer.reachedAt);
                }
                tryNext();
            }
        });
    }

    void onHello(Handshake handshake, Handshake.Hello hello) {
        if (peer.stay.isProbe) {
            connection.onProbed(hello);
            return;
        }
        if (!cluster.learn(peer.stay, hello.clusterId(), hello.topology())) {
            String reason = peer.name + ": the address belongs to another cluster";
            handshake.fail(new RondoException(ErrorKind.REJECTED, reason, new RondoException.OtherCluster()));
            return;
        }
        open.remove(handshake);
        abandon();
        peer.reachedAt = handshake.address;
        connection.onOpened(handshake, hello);
    }

    void onFailure(Handshake handshake, RondoException error) {
        open.remove(handshake);
        failure = failure == null || error.kind() == ErrorKind.REJECTED ? error : failure;
        if (!untried.isEmpty()) {
            cluster.loop.cancel(timer);
            timer = cluster.loop.schedule(now(), this::tryNext);
        } else if (open.isEmpty()) {
            connection.fail(failure);
        }
    }

    /** Closes the sockets of all handshakes in progress. */
    void abandon() {
        isOver = true;
        cluster.loop.cancel(timer);
        open.forEach(Handshake::close);
        open.clear();
        if (dialing != null) {
            dialing.cancel();
        }
    }

    private void callDialer(Dialer dialer) {
        dialing = new Lookup<>(cluster.loop, (socket, thrown) -> {
            dialing = null;
            if (thrown != null) {
                connection.fail(Handshake.unreachable(peer, SocketBudget.shortageOr(thrown)));
            } else {
                newHandshake(null).start(socket);
            }
        }, Transport::close);
        Address address = peer.address;
        dialing.start(cluster.workers, "the dialer",
                () -> Objects.requireNonNull(dialer.dial(address.host(), address.port()), "the dialer returned null"));
    }

    private void tryNext() {
        InetAddress address = untried.remove();
        timer = untried.isEmpty() ? null : cluster.loop.schedule(now() + Limits.ADDRESS_STAGGER, this::tryNext);
        newHandshake(address).connect(new InetSocketAddress(address, peer.address.port()));
    }

    private Handshake newHandshake(InetAddress address) {
        Handshake handshake = new Handshake(cluster, this, connection, details, address);
        open.add(handshake);
        return handshake;
    }
}
