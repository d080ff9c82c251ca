package rondo.client;

import static rondo.client.AllTests.MINUTE;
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

/** The close that drains. */
final class ClosingTests {
    private final String address;

    ClosingTests(String address) {
        this.address = address;
    }

    public void callsInProgressFinishWithAllTheirStepsWhileNewOnesAreRefused() throws Exception {
        try (Relay relay = new Relay(address)) {
            RondoClient client = connect(relay.builder());
            var keys = client.keyspace("registers");
            String key = Lease.randomId();
            Lock lock = keys.lock(key + "lock", MINUTE);
            var waiter = keys.async().tryLock(key + "lock", MINUTE, MINUTE);
            var watch = keys.watch(List.of(key + "idle"));
            watch.next();
            var event = watch.nextAsync();
            relay.hang();
            var put = keys.async().put(key + "put", "1");
            var update = keys.async().update(key, values -> Optional.of("2"));
            var drained = onThread(() -> client.close(MINUTE) && put.isDone() && update.isDone());
            eventually("refusing", () -> keys.async().get(key).isCompletedExceptionally());
            expect(false, expectError(ErrorKind.CLOSED, () -> keys.put(key, "3")).isOutcomeUnknown());
            expectError(ErrorKind.CLOSED, () -> keys.update(key, values -> Optional.of("3")));
            expectError(ErrorKind.CLOSED, () -> await(waiter));
            var released = lock.closeAsync();
            relay.resume();
            expect(true, await(drained));
            expect(List.of(1, Optional.of("2")), List.of(put.join().siblings(), update.join()));
            await(released);
            expectError(ErrorKind.CLOSED, () -> await(event));
        }
    }

    public void theEndOfTheGraceFailsTheRemainingCalls() throws Exception {
        try (ScriptedNode node = new ScriptedNode()) {
            node.script = request -> null;
            RondoClient client = connect(RondoClient.builder(node.address()));
            var put = client.keyspace("default").async().put("k", "v");
            eventually("sent", () -> node.items() == 1);
            expect(false, client.close(Duration.ofMillis(10)));
            expect(true, expectError(ErrorKind.CLOSED, () -> await(put)).isOutcomeUnknown());
        }
    }

    public void aCallbackThatClosesDoesNotWaitForItself() throws IOException {
        try (ScriptedNode node = new ScriptedNode()) {
            RondoClient client = connect(RondoClient.builder(node.address()));
            expect(true, await(client.keyspace("default").async().get("k").thenApply(entry -> client.close(MINUTE))));
        }
    }
}
