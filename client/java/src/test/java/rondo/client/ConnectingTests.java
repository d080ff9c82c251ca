package rondo.client;

import static rondo.client.AllTests.await;
import static rondo.client.AllTests.connect;
import static rondo.client.AllTests.eventually;
import static rondo.client.AllTests.expect;
import static rondo.client.AllTests.expectError;
import static rondo.client.AllTests.onThread;

import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.ServerSocket;
import java.nio.channels.SocketChannel;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicReference;

/** Names, logins, dialers and nodes of other clusters. */
final class ConnectingTests {
    private final String address;

    ConnectingTests(String address) {
        this.address = address;
    }

    public void aNameLeadsPastAddressesThatAreSilentClosedOrOfAnotherCluster() throws Exception {
        try (ScriptedNode node = new ScriptedNode("127.0.0.4", 0);
                ScriptedNode stranger = new ScriptedNode("127.0.0.3", node.port());
                ServerSocket silent = new ServerSocket(node.port(), 0, InetAddress.getByName("127.0.0.2"))) {
            stranger.clusterId++;
            node.advertised = "store.test:" + node.port();
            InetAddress closed = InetAddress.getByName("127.0.0.5");
            InetAddress[] addresses = {silent.getInetAddress(), closed, InetAddress.getByName("127.0.0.4")};
            try (RondoClient client = connect(RondoClient.builder(node.advertised).resolver(host -> addresses))) {
                var keys = client.keyspace("default");
                expect(Optional.of("v"), keys.get("k").value());
                // The stranger is asked while the node's own address is not listed.
                addresses[2] = InetAddress.getByName("127.0.0.3");
                node.disconnect();
                expectError(ErrorKind.REJECTED, () -> keys.get("k"));
                addresses[0] = addresses[2];
                addresses[2] = InetAddress.getByName("127.0.0.4");
                eventually("connected", () -> keys.batch(List.of(Op.get("k"))).get(0).error().isEmpty());
                expect(0, stranger.items());
            }
        }
    }

    public void theRefusalOfAStandbyIsARejectionOfItsOwn() throws Exception {
        try (ScriptedNode node = new ScriptedNode();
                RondoClient client = connect(RondoClient.builder(node.address()))) {
            for (String message : List.of("this cluster is a standby to be", "upgrade n2")) {
                node.script = request -> ScriptedNode.rejection(message);
                RondoException error = expectError(ErrorKind.REJECTED, () -> client.keyspace("default").put("k", "v"));
                expect(List.of(message.contains("standby"), false, false),
                        List.of(error.isStandbyRefusal(), error.isRetryable(), error.isOutcomeUnknown()));
            }
            expect(2, node.items());
        }
    }

    public void aSlowResolverDelaysNoOtherNodeAndLeavesTheTimeForConnecting() throws Exception {
        CompletableFuture<Void> resolved = new CompletableFuture<>();
        Access.Resolver slow = host -> {
            if (host.equals("slow.test")) {
                resolved.join();
            }
            return new InetAddress[] {InetAddress.getByName("127.0.0.1")};
        };
        try (ScriptedNode node = new ScriptedNode()) {
            String name = "slow.test:" + node.port();
            var waiting = onThread(() -> RondoClient.builder(name).resolver(slow).connect());
            try (RondoClient client = connect(RondoClient.builder(name, node.address()).resolver(slow))) {
                expect(Optional.of("v"), client.keyspace("default").get("k").value());
            }
            resolved.completeOnTimeout(null, Limits.CONNECT_TIMEOUT * 3 / 2, TimeUnit.NANOSECONDS);
            await(waiting).close();
        }
    }

    public void anotherClusterAtAConfiguredAddressGetsNoRequest() throws Exception {
        try (ScriptedNode node = new ScriptedNode();
                RondoClient client = connect(RondoClient.builder(node.address()))) {
            var keys = client.keyspace("default");
            node.clusterId++;
            node.disconnect();
            expectError(ErrorKind.REJECTED, () -> keys.get("k"));
            RondoException error = expectError(ErrorKind.REJECTED, () -> keys.put("k", "v"));
            expect(true, error.getMessage().contains("another cluster: make a new client"));
            expect(List.of(false, 0), List.of(error.isOutcomeUnknown(), node.items()));
        }
    }

    public void eachNewConnectionAsksForTheLogin() throws Exception {
        AtomicReference<String> password = new AtomicReference<>("first");
        Callable<Credentials> source = () -> {
            if (password.get().equals("unparsable")) {
                throw new IllegalArgumentException("cannot parse " + password.get());
            }
            return Credentials.of("shop", password.get());
        };
        try (ScriptedNode node = new ScriptedNode();
                RondoClient client = connect(RondoClient.builder(node.address()).login(source).attempts(3))) {
            var keys = client.keyspace("default");
            password.set("unparsable");
            node.disconnect();
            RondoException error = expectError(ErrorKind.UNREACHABLE, () -> keys.get("k"));
            expect(List.of(true, false), List.of(error.getMessage().contains("login callback"),
                    ConfigurationTests.traceOf(error).contains("unparsable")));
            password.set("second");
            eventually("connected", () -> keys.batch(List.of(Op.get("k"))).get(0).error().isEmpty());
            expect(List.of("shop:first", "shop:second"), node.logins.stream().distinct().toList());
        }
    }

    public void aDialerOpensEachConnectionAndGetsUnresolvedNames() {
        Set<String> dialed = ConcurrentHashMap.newKeySet();
        Address node = Address.parse(address);
        Dialer dialer = (host, port) -> {
            dialed.add(host + ":" + port);
            if (host.equals("broken.test")) {
                throw new NoClassDefFoundError("of the test");
            }
            return SocketChannel.open(new InetSocketAddress(node.host(), node.port()));
        };
        expectError(ErrorKind.UNREACHABLE, RondoClient.builder("broken.test").dialer(dialer)::connect);
        try (RondoClient client = connect(RondoClient.builder("tunnel.test:1").dialer(dialer))) {
            client.keyspace("default").put("dialed", "1");
            expect(Set.of("broken.test:7600", "tunnel.test:1", address), dialed);
        }
    }

    public void aChannelThatADialerReturnsAfterTheCloseIsClosed() throws Exception {
        CompletableFuture<Void> dialing = new CompletableFuture<>();
        CompletableFuture<SocketChannel> late = new CompletableFuture<>();
        try (ScriptedNode node = new ScriptedNode()) {
            var at = new InetSocketAddress("127.0.0.1", node.port());
            RondoClient client = connect(RondoClient.builder("late.test", node.address()).dialer((host, port) -> {
                if (host.equals("late.test")) {
                    dialing.complete(null);
                    return late.join();
                }
                return SocketChannel.open(at);
            }));
            await(dialing);
            client.close();
            late.complete(SocketChannel.open(at));
            eventually("closed", () -> !late.join().isOpen());
        }
    }
}
