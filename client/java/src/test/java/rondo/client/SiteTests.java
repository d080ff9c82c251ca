package rondo.client;

import static rondo.client.AllTests.MINUTE;
import static rondo.client.AllTests.await;
import static rondo.client.AllTests.connect;
import static rondo.client.AllTests.eventually;
import static rondo.client.AllTests.expect;
import static rondo.client.AllTests.expectError;

import java.io.IOException;
import java.net.InetAddress;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.stream.Stream;
import rondo.client.ScriptedNode.Response;

/** A client of two sites, each a scripted node. The first begins as the primary. */
final class SiteTests {
    private static final int STANDBY = 4;

    private static final class TwoSites implements AutoCloseable {
        final ScriptedNode first = new ScriptedNode();
        final ScriptedNode second = new ScriptedNode();
        /** Null until {@link #keys}. */
        Cluster cluster;

        TwoSites(int policy) throws IOException {
            second.clusterId++;
            first.policy = policy;
            second.policy = policy;
            switchTo(first, 0);
        }

        /** Gives a site its role in a new epoch. Unless that is the primary's, it refuses all requests for keys. */
        void set(ScriptedNode node, int role, int term) {
            ScriptedNode other = otherThan(node);
            Response refusal = ScriptedNode.rejection("this cluster is a standby of the primary at " + other.address());
            node.epoch++;
            node.script = role == SiteFields.PRIMARY ? node::normal : request -> refusal;
            node.helloEnd = helloEnd(role, term, other.clusterId);
        }

        void switchTo(ScriptedNode node, int term) {
            set(otherThan(node), STANDBY, term);
            set(node, SiteFields.PRIMARY, term);
        }

        RondoClient.Builder builder() {
            return RondoClient.builder(first.address()).site(second.address());
        }

        /** Connects a client whose state the test can see, and whose calls have the longest timeout. */
        Keyspace<String, String> keys(int attempts) throws InterruptedException {
            Access access = new Access(null, null, null, InetAddress::getAllByName);
            cluster = new Cluster(new Settings(access, null, null, Runnable::run, attempts, "", 1, 1 << 24, 0),
                    Stream.of(first, second).map(node -> List.of(Address.parse(node.address()))).toList());
            cluster.loop.thread.start();
            new Pending<Void, Void>(cluster, Admission.NEW, cluster::connect, none -> none).await();
            eventually("at the first site", () -> cluster.stay.clusterId == first.clusterId);
            return new Keyspace<>(requests());
        }

        Requests<String, String> requests() {
            Options options = Options.of("default", Limits.TIMEOUT_MAX);
            return new Requests<>(cluster, Admission.NEW, options, Codec.TEXT, Codec.TEXT);
        }

        @Override
        public void close() throws IOException {
            if (cluster != null) {
                cluster.loop.stop();
            }
            first.close();
            second.close();
        }

        private ScriptedNode otherThan(ScriptedNode node) {
            return node == first ? second : first;
        }
    }

    /** The fields after the topology, of a node that moves keys and has a sentence about a standby. */
    static byte[] helloEnd(int role, int term, long related) {
        Encoder out = ScriptedNode.text(new Encoder().bytes(new byte[1 + 2 + 8]), "0.6.0");
        ScriptedNode.text(out.bytes(new byte[8 + 16 + 28]).u8(1).u16(500).u32(9).u8(0).u32(1), "late");
        return out.u8(role).u16(term).u64(offset(term)).u32(1).u64(related).bytes(new byte[8 + 1 + 1]).toArray();
    }

    public void callsWaitThroughASwitchOutsideTheBudgetAndTheAttempts() throws Exception {
        try (TwoSites sites = new TwoSites(1)) {
            var keys = sites.keys(2).async();
            sites.set(sites.first, SiteFields.PAUSED, 0);
            List<CompletableFuture<?>> calls = new ArrayList<>(List.of(keys.get("a")));
            var batch = keys.batch(List.of(Op.put("a", "v", Version.NONE), Op.put("b", "v", Version.NONE)));
            while (calls.size() <= 500) {
                calls.add(keys.put("a", "v"));
            }
            eventually("refused", () -> sites.first.items() > Limits.RETRIES_SAVED_MAX);
            sites.switchTo(sites.second, 1);
            calls.forEach(AllTests::await);
            expect(true, await(batch).stream().allMatch(result -> result.error().isEmpty()));
            expect(503, sites.second.items());
        }
    }

    public void aCallFailsWithARetryableRefusalIfNoSiteTakesOver() throws Exception {
        try (TwoSites sites = new TwoSites(1); RondoClient patient = connect(sites.builder())) {
            var hasty = sites.keys(1);
            sites.set(sites.first, STANDBY, 0);
            RondoException error = expectError(ErrorKind.REJECTED, () -> hasty.put("a", "v"));
            expect(List.of(true, true, 1), List.of(error.isStandbyRefusal(), error.isRetryable(), sites.first.items()));
            var keys = patient.keyspace("default").withTimeout(Duration.ofSeconds(1));
            eventually("refused", () -> keys.batch(List.of(Op.get("a"))).get(0).error().get().isStandbyRefusal());
            expect(0, sites.second.items());
        }
    }

    public void aChangeThatWasOnlyRefusedGetsTheEpochOfTheNewPrimary() throws Exception {
        try (TwoSites sites = new TwoSites(3)) {
            var keys = sites.keys(2).async();
            sites.set(sites.first, SiteFields.PAUSED, 0);
            var put = keys.put("a", "v");
            eventually("refused", () -> sites.first.items() > 0);
            sites.switchTo(sites.second, 1);
            await(put);
            expect(offset(1) + sites.second.epoch, sinceOf(sites.second.bodies.get(0)));
        }
    }

    public void aChangeWithAnUnknownOutcomeMovesAsTheSameItem() throws Exception {
        try (TwoSites sites = new TwoSites(3)) {
            sites.first.script = request -> {
                throw new IOException("the connection ends");
            };
            var put = sites.keys(Integer.MAX_VALUE).async().put("a", "v");
            eventually("sent", () -> sites.first.items() > 0);
            long since = offset(0) + sites.first.epoch;
            sites.switchTo(sites.second, 1);
            await(put);
            expect(itemOf(sites.first.bodies.get(0)), itemOf(sites.second.bodies.get(0)));
            expect(since, sinceOf(sites.second.bodies.get(0)));
        }
    }

    public void aCallThatWaitsForAConnectionToALostSiteGoesToThePromotedOne() throws Exception {
        try (TwoSites sites = new TwoSites(1)) {
            var keys = sites.keys(Integer.MAX_VALUE).async();
            sites.first.helloEnd = null;
            var put = keys.put("a", "v");
            sites.set(sites.second, SiteFields.PRIMARY, 1);
            await(put);
            expect(0, sites.first.items());
        }
    }

    public void theConnectionsToTheFormerSiteClose() throws Exception {
        CompletableFuture<String> closed = new CompletableFuture<>();
        ClientListener listener = new ClientListener() {
            @Override
            public void onConnection(String address, boolean isOpen) {
                if (!isOpen) {
                    closed.complete(address);
                }
            }
        };
        try (TwoSites sites = new TwoSites(1); RondoClient client = connect(sites.builder().listener(listener))) {
            client.keyspace("default").get("a");
            sites.switchTo(sites.second, 1);
            client.keyspace("default").get("a");
            expect(sites.first.address(), await(closed));
        }
    }

    public void aLockIsRenewedAtOnceAfterAMoveAndLostIfTheSiteLacksIt() throws Exception {
        try (TwoSites sites = new TwoSites(3)) {
            var keys = sites.keys(Integer.MAX_VALUE);
            Lease lease = new Lease(sites.requests(), new byte[] {'l'}, Limits.LEASE_MAX);
            Lock lock = Lock.start(lease, 1, EventLoop.now() + lease.usable(), sites.cluster.stay);
            sites.switchTo(sites.second, 1);
            keys.get("a");
            eventually("renewed", () -> sites.second.received.stream().anyMatch(it -> it.opcode().isChange()));
            expect(true, lock.isHeld());
            sites.switchTo(sites.first, 2);
            Response conflict = new Response(Opcode.DATA_REPLY, new Encoder().u64(Answer.CONFLICT).bytes(new byte[24]));
            sites.first.script = request -> request.opcode().isChange() ? conflict : sites.first.normal(request);
            keys.get("a");
            await(lock.ended());
        }
    }

    public void aWatchAndAFeedLeaveTheirLongPollsAtAMove() throws Exception {
        try (TwoSites sites = new TwoSites(1)) {
            var keys = sites.keys(Integer.MAX_VALUE);
            sites.first.script = request -> null;
            sites.second.script = request -> null;
            try (var watch = keys.watch(List.of("a")); var feed = keys.feed("", FeedOptions.FROM_NOW)) {
                var state = watch.nextAsync();
                var event = feed.nextAsync();
                eventually("polled", () -> sites.first.items() == 2);
                sites.second.helloEnd = helloEnd(SiteFields.PRIMARY, 1, sites.first.clusterId);
                expect(new FeedEvent.Reset<>(), await(event));
                eventually("polled again", () -> sites.second.items() == 2);
                expect(false, state.isDone());
            }
        }
    }

    public void theProbesOutlastAnErrorOnTheIoThread() throws Exception {
        try (TwoSites sites = new TwoSites(1)) {
            var keys = sites.keys(Integer.MAX_VALUE);
            CountDownLatch failed = new CountDownLatch(1);
            sites.cluster.loop.submit(() -> {
                failed.countDown();
                throw new OutOfMemoryError("of the test");
            });
            failed.await();
            sites.switchTo(sites.second, 1);
            keys.put("a", "v");
        }
    }

    public void onlyAClientOfSeveralSitesAsksForThePrimary() throws Exception {
        try (TwoSites sites = new TwoSites(1); ScriptedNode alone = new ScriptedNode()) {
            String list = sites.first.address() + "; " + sites.second.address();
            connect(Configuration.ofEnvironment(Map.of("RONDO_SITES", list, "RONDO_ADDR", "unused:x"))).close();
            connect(Configuration.ofEnvironment(Map.of("RONDO_SITES", alone.address()))).close();
            byte[] hello = Arrays.copyOf(alone.lastHello, alone.lastHello.length + 1);
            hello[hello.length - 1] = 1;
            expect(Arrays.toString(hello), Arrays.toString(sites.first.lastHello));
        }
    }

    public void theStartFailsWithTheErrorOfTheFirstSite() throws Exception {
        try (TwoSites sites = new TwoSites(1)) {
            sites.first.helloEnd = null;
            sites.second.close();
            RondoException error = expectError(ErrorKind.UNREACHABLE, sites.builder()::connect);
            expect(true, error.getMessage().startsWith(sites.first.address()));
        }
    }

    public void closeEndsProbesThatHangAndCallsThatWaitForAPrimary() throws Exception {
        try (TwoSites sites = new TwoSites(1)) {
            RondoClient client = connect(sites.builder());
            sites.second.helloEnd = null;
            int probes = sites.second.logins.size();
            sites.set(sites.first, STANDBY, 0);
            var get = client.keyspace("default").withTimeout(MINUTE).async().get("a");
            eventually("probed", () -> sites.second.logins.size() > probes);
            client.close();
            expect(true, await(get.handle((entry, error) -> error != null)));
            eventually("without threads", () -> Thread.getAllStackTraces().keySet().stream()
                    .noneMatch(thread -> thread.getName().startsWith("rondo-")));
        }
    }

    private static long offset(int term) {
        return Stay.VALID_AT_ALL_SITES + 1000L * term;
    }

    /** Takes the body of a change without a TTL. */
    private static long sinceOf(byte[] body) {
        return Decoder.number(body, 8 + 4 + (int) Decoder.number(body, 8, 4) + 16, 8);
    }

    /** Leaves out the options, which have the deadline. */
    private static String itemOf(byte[] body) {
        return Arrays.toString(Arrays.copyOfRange(body, 8, body.length));
    }
}
