package rondo.client;

import static rondo.client.AllTests.MINUTE;
import static rondo.client.AllTests.await;
import static rondo.client.AllTests.connect;
import static rondo.client.AllTests.eventually;
import static rondo.client.AllTests.expect;
import static rondo.client.AllTests.expectError;
import static rondo.client.AllTests.onThread;

import java.io.IOException;
import java.net.InetAddress;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.Optional;
import java.util.Queue;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.stream.Collectors;
import java.util.stream.IntStream;

/** Failures of the program's threads and callbacks, and loads that would exhaust memory or retries. */
final class SurvivalTests {
    private static final String MEBIBYTE = "x".repeat(1 << 20);

    private final String address;

    SurvivalTests(String address) {
        this.address = address;
    }

    public void aStackOverflowAtAnyPointOfACallHarmsNoOtherCall() throws InterruptedException {
        String key = Lease.randomId();
        RondoClient client = connect(RondoClient.builder(address));
        var keys = client.keyspace("registers");
        try (client; Lock lock = keys.lock(Lease.randomId(), MINUTE); var watch = keys.watch(List.of(key));
                var feed = keys.feed(key, FeedOptions.FROM_NOW)) {
            watch.next();
            feed.next();
            List<Runnable> calls = List.of(() -> keys.get(key), () -> keys.async().get(key).join(),
                    () -> keys.tryLock(Lease.randomId(), MINUTE, Duration.ZERO).orElseThrow().close());
            for (int round = 0; round < 12; round++) {
                Runnable call = calls.get(round % calls.size());
                AtomicBoolean hasSucceeded = new AtomicBoolean();
                Thread caller = new Thread(null, () -> hasSucceeded.set(callFromTheBottom(call)), "deep", 256 << 10);
                caller.start();
                // In the later rounds, another thread's calls meet the overflows.
                while (round >= 6 && caller.isAlive()) {
                    keys.get(key);
                    Thread.sleep(1);
                }
                caller.join();
                expect(true, hasSucceeded.get());
                keys.put(key, "" + round);
                expect(Optional.of("" + round), watch.next().entry().value());
                Optional<String> written = Optional.of("" + round);
                eventually("fed", () -> feed.next() instanceof KeyState<String, String> state
                        && state.entry().value().equals(written));
            }
            expect(true, lock.isHeld());
            lock.closeAsync().join();
            expect(true, client.close(MINUTE));
        }
    }

    public void anErrorOnTheIoThreadFailsOnlyTheCallsInProgress() throws Exception {
        try (ScriptedNode node = new ScriptedNode()) {
            Access access = new Access(null, null, null, InetAddress::getAllByName);
            Cluster cluster = new Cluster(new Settings(access, null, null, Runnable::run, 9, "", 1, 1 << 24, 0),
                    List.of(List.of(Address.parse(node.address()))));
            cluster.loop.thread.start();
            try {
                new Pending<Void, Void>(cluster, Admission.NEW, cluster::connect, none -> none).await();
                Options options = Options.of("default", Limits.TIMEOUT_MAX);
                var keys = new Keyspace<>(new Requests<>(cluster, Admission.NEW, options, Codec.TEXT, Codec.TEXT));
                node.script = request -> request.opcode().isWrite() ? null : node.normal(request);
                var put = keys.async().put("k", "v");
                eventually("sent", () -> node.items() == 1);
                cluster.loop.submit(() -> {
                    throw new OutOfMemoryError("of the test");
                });
                var get = keys.async().get("k");
                expect(true, expectError(ErrorKind.CONNECTION_LOST, () -> await(put)).isOutcomeUnknown());
                expect(Optional.of("v"), await(get).value());
            } finally {
                cluster.loop.stop();
            }
        }
    }

    public void aListenerOrExecutorThatThrowsErrorsFailsNoCall() {
        ClientListener failing = new ClientListener() {
            @Override
            public void onCall(String operation, Duration took, RondoException error) {
                throw new AssertionError("of the test");
            }
        };
        try (RondoClient client = connect(RondoClient.builder(address).listener(failing).executor(task -> {
            throw new OutOfMemoryError("of the test");
        }))) {
            var keys = client.keyspace("default");
            keys.put("survivor", "1");
            expect(Optional.of("1"), await(keys.async().get("survivor")).value());
        }
    }

    public void aBatchOfMoreItemsThanTheBudgetHasRetriesSurvivesALostConnection() throws IOException {
        try (ScriptedNode node = new ScriptedNode();
                RondoClient client = connect(RondoClient.builder(node.address()))) {
            node.script = request -> {
                if (node.received.size() == 3) {
                    throw new IOException("the connection is lost");
                }
                return node.normal(request);
            };
            var results = client.keyspace("default").batch(gets(40_000));
            expect(40_000L, results.stream().filter(result -> result.error().isEmpty()).count());
            expect(2, node.logins.size());
        }
    }

    public void itemsThatDoNotFitIntoAReplyAreAskedForAlsoWithoutRetries() throws IOException {
        try (ScriptedNode node = new ScriptedNode();
                RondoClient client = connect(RondoClient.builder(node.address()).attempts(1))) {
            node.script = request -> node.partly(request, 8, ErrorKind.REPLY_FULL, 0);
            client.keyspace("default").batch(gets(400)).forEach(Result::entry);
            expect(50, node.received.size());
        }
    }

    public void requestsToANodeThatDoesNotReadAreBoundedInBytes() throws IOException {
        CompletableFuture<Void> reading = new CompletableFuture<>();
        try (ScriptedNode node = new ScriptedNode();
                RondoClient client = connect(RondoClient.builder(node.address()).memoryLimit(32 << 20))) {
            node.script = request -> reading.thenApply(resumed -> node.normal(request)).join();
            var keys = client.keyspace("default");
            var puts = IntStream.range(0, 20).mapToObj(i -> keys.async().put("k", MEBIBYTE)).toList();
            puts.subList(8, 20).forEach(
                    put -> expect(false, expectError(ErrorKind.NOT_SENT, put::join).isOutcomeUnknown()));
            expectError(ErrorKind.NOT_SENT, () -> keys.withTimeout(Duration.ofMillis(50)).put("k", MEBIBYTE));
            // A cancelled call keeps its memory until its request has ended.
            puts.get(7).cancel(false);
            expectError(ErrorKind.NOT_SENT, keys.async().put("k", MEBIBYTE)::join);
            var blocking = onThread(() -> keys.put("k", MEBIBYTE));
            reading.complete(null);
            puts.subList(0, 7).forEach(AllTests::await);
            await(blocking);
            var beyondTheLimit = Collections.nCopies(40, Op.put("k", MEBIBYTE, Version.NONE));
            await(keys.async().batch(beyondTheLimit)).forEach(Result::written);
        }
    }

    public void repliesForAStalledExecutorAreBoundedInBytes() throws Exception {
        Queue<Runnable> stalled = new ConcurrentLinkedQueue<>();
        CompletableFuture<Void> replying = new CompletableFuture<>();
        try (ScriptedNode node = new ScriptedNode(); RondoClient client =
                connect(RondoClient.builder(node.address()).memoryLimit(16 << 20).executor(stalled::add))) {
            node.value = new byte[1 << 20];
            node.script = request -> replying.thenApply(resumed -> node.normal(request)).join();
            var keys = client.keyspace("default");
            var gets = IntStream.range(0, 40).mapToObj(i -> keys.async().get("k")).toList();
            replying.complete(null);
            eventually("answered", () -> stalled.size() == 40);
            expectError(ErrorKind.NOT_SENT, keys.async().get("k")::join);
            stalled.forEach(Runnable::run);
            gets.subList(0, 16).forEach(CompletableFuture::join);
            gets.subList(16, 40).forEach(get -> expectError(ErrorKind.NOT_SENT, get::join));
            expect(1, keys.get("k").values().size());
        }
    }

    public void aSubscriptionReadsAgainWhatItHadNoSpaceFor() {
        try (RondoClient client = connect(RondoClient.builder(address))) {
            var keys = client.keyspace("default");
            String prefix = Lease.randomId();
            List<String> names = IntStream.range(0, 48).mapToObj(i -> prefix + i).toList();
            names.forEach(name -> keys.put(name, MEBIBYTE));
            try (var watch = keys.watch(names)) {
                expect(Set.copyOf(names), names.stream().map(name -> watch.next().key()).collect(Collectors.toSet()));
            }
            names.forEach(keys::delete);
        }
    }

    private static List<Op<String, String>> gets(int count) {
        return IntStream.range(0, count).mapToObj(i -> Op.<String, String>get("k" + i)).toList();
    }

    /** Fills the stack, and then repeats the call with one more free frame each time, until it succeeds. */
    private static boolean callFromTheBottom(Runnable call) {
        try {
            if (callFromTheBottom(call)) {
                return true;
            }
            call.run();
            return true;
        } catch (StackOverflowError | RuntimeException | InternalError | BootstrapMethodError failed) {
            return false;
        }
    }
}
