package rondo.client;

import static rondo.client.AllTests.await;
import static rondo.client.AllTests.connect;
import static rondo.client.AllTests.eventually;
import static rondo.client.AllTests.expect;
import static rondo.client.AllTests.expectError;
import static rondo.client.AllTests.onThread;

import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.stream.IntStream;

final class QuotaTests {
    private static final long START = 100 * Limits.SECOND;
    private static final long DELAY = 50 * Limits.MILLISECOND;

    public void aPauseEndsWithAQuarterOfTheAdmittedItems() {
        QuotaWindow window = new QuotaWindow();
        window.onSent(1000);
        window.onEnded(0, 1000, 900);
        window.onRefusal(0, Limits.SECOND, START);
        long later = START + Limits.QUOTA_PAUSE_MAX;
        expect(List.of(0, 1), List.of(window.space(later - 1), window.space(later)));
        window.onSent(40);
        expect(0, window.space(later));
        window.onEnded(1, 40, 40);
        expect(21, window.space(later));
        window.onRefusal(1, DELAY, later);
        expect(List.of(0, 10), List.of(window.space(later + DELAY - 1), window.space(later + DELAY)));
    }

    public void anEarlierGenerationStartsNoPauseButKeepsTheWindow() {
        QuotaWindow window = new QuotaWindow();
        window.onSent(2);
        window.onEnded(0, 1, 0);
        window.onRefusal(0, DELAY, START);
        window.onEnded(0, 1, 0);
        window.onRefusal(0, DELAY, START + DELAY);
        long end = START + DELAY + Limits.QUOTA_MEMORY;
        expect(List.of(1, 1, Integer.MAX_VALUE),
                List.of(window.space(START + DELAY), window.space(end - 1), window.space(end)));
    }

    public void rateRefusalsCostNeitherAttemptsNorRetries() throws IOException {
        try (ScriptedNode node = new ScriptedNode();
                RondoClient client = connect(RondoClient.builder(node.address()).attempts(2))) {
            node.script = request -> node.items() <= 5 ? overQuota() : node.normal(request);
            var keys = client.keyspace("default").async();
            expect(Optional.of("v"), await(keys.get("k")).value());
            expect(6, node.items());
        }
        RetryPolicy policy = new RetryPolicy(2, 0);
        RondoException refusal = RondoException.refusal(ErrorKind.BUSY, "n1", DELAY);
        IntStream.range(0, 2 * Limits.RETRIES_SAVED_MAX)
                .forEach(attempt -> expect(DELAY, policy.delay(refusal, false, attempt, 0, Limits.SECOND)));
        expect(RetryPolicy.NEVER, policy.delay(refusal, false, 1, 0, DELAY));
    }

    public void withoutRetriesARateRefusalIsReportedAtOnce() throws IOException {
        try (ScriptedNode node = new ScriptedNode();
                RondoClient client = connect(RondoClient.builder(node.address()).attempts(1))) {
            node.script = request -> overQuota();
            RondoException error = expectError(ErrorKind.BUSY, () -> client.keyspace("default").put("k", "v"));
            expect(List.of(Duration.ofMillis(50), 1), List.of(error.retryAfter(), node.items()));
        }
    }

    public void aNodeThatRefusesSingleItemsDoesNotGetTheWholeBatchAgain() throws IOException {
        try (ScriptedNode node = new ScriptedNode();
                RondoClient client = connect(RondoClient.builder(node.address()))) {
            node.script = request -> node.partly(request, 40, ErrorKind.BUSY, 50);
            var gets = IntStream.range(0, 1000).mapToObj(i -> Op.<String, String>get("k" + i)).toList();
            client.keyspace("default").batch(gets).forEach(Result::entry);
            expect(true, node.items() < 3 * gets.size());
        }
    }

    public void aNodeThatRefusesWholeFramesDoesNotGetTheWholeBatchAgain() throws IOException {
        try (ScriptedNode node = new ScriptedNode();
                RondoClient client = connect(RondoClient.builder(node.address()))) {
            node.script = request -> node.received.size() <= 10 ? overQuota() : node.normal(request);
            var gets = IntStream.range(0, 1000).mapToObj(i -> Op.<String, String>get("k" + i)).toList();
            client.keyspace("default").batch(gets).forEach(Result::entry);
            expect(true, node.items() < 3 * gets.size());
        }
    }

    public void aWriteThatIsInterruptedWhileItWaitsHasChangedNothing() throws Exception {
        try (ScriptedNode node = new ScriptedNode();
                RondoClient client = connect(RondoClient.builder(node.address()))) {
            node.script = request -> request.opcode() == Opcode.GET ? overQuota() : node.normal(request);
            var keys = client.keyspace("default");
            eventually("interrupted at the gate", () -> {
                // Refused calls go first, so these keep the put at the gate.
                IntStream.range(0, 8).forEach(i -> keys.async().get("k"));
                keys.withTimeout(Duration.ofMillis(100)).batch(List.of(Op.get("k")));
                long puts = putsOf(node);
                CompletableFuture<Thread> caller = new CompletableFuture<>();
                var error = onThread(() -> {
                    caller.complete(Thread.currentThread());
                    return errorOf(() -> keys.put("k", "v"));
                });
                keys.withTimeout(Duration.ofMillis(100)).batch(List.of(Op.get("k")));
                caller.join().interrupt();
                RondoException found = await(error);
                boolean isOverQuota = found != null && found.kind() == ErrorKind.BUSY;
                expect(false, isOverQuota && (found.isOutcomeUnknown() || putsOf(node) != puts));
                return isOverQuota;
            });
        }
    }

    private static RondoException errorOf(Runnable call) {
        try {
            call.run();
            return null;
        } catch (RondoException error) {
            return error;
        }
    }

    private static long putsOf(ScriptedNode node) {
        return node.received.stream().filter(request -> request.opcode() == Opcode.PUT).count();
    }

    private static ScriptedNode.Response overQuota() {
        return ScriptedNode.refusal(ErrorKind.BUSY, 50);
    }
}
