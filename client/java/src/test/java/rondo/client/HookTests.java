package rondo.client;

import static rondo.client.AllTests.MINUTE;
import static rondo.client.AllTests.await;
import static rondo.client.AllTests.connect;
import static rondo.client.AllTests.expect;
import static rondo.client.AllTests.expectError;

import java.io.IOException;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CopyOnWriteArrayList;

final class HookTests {
    private static final ThreadLocal<String> CONTEXT = new ThreadLocal<>();

    private final String address;

    /** Records each ended call with the context of its start. */
    private static final class Recorder implements CallHook<String> {
        final List<String> ended = new CopyOnWriteArrayList<>();

        @Override
        public String onStart(CallInfo call) {
            return CONTEXT.get() + " " + call.operation() + " " + call.keyspace() + " " + call.items();
        }

        @Override
        public void onEnd(String started, Throwable error) {
            String cause = error instanceof RondoException known ? known.kind().label() : "" + error;
            ended.add(error == null ? started : started + " " + cause);
        }
    }

    HookTests(String address) {
        this.address = address;
    }

    public void eachCallHasOneStartInTheCallersContextAndOneEnd() {
        Recorder hook = new Recorder();
        try (RondoClient client = connect(RondoClient.builder(address).hook(hook))) {
            var keys = client.keyspace("registers");
            String key = Lease.randomId();
            CONTEXT.set("blocking");
            keys.put(key, "a");
            keys.update(key, values -> Optional.of("b"));
            keys.withKeptExpiry().putIf(key, "c", Condition.value("b"));
            expectError(ErrorKind.CONFLICT, () -> keys.add(key, 1));
            keys.lock(key + "lock", MINUTE).close();
            keys.keyPage(key, 0);
            CONTEXT.set("async");
            await(keys.async().get(key));
            await(keys.async().batch(List.of(Op.get(key), Op.get(""))));
            await(await(keys.async().tryLock(key + "lock", MINUTE, MINUTE)).orElseThrow().closeAsync());
            await(keys.async().deleteIf(key, Condition.absent()));
            await(keys.async().delete(key));
            expect(List.of("blocking put registers 1", "blocking update registers 1", "blocking put_if registers 1",
                    "blocking add registers 1 conflict", "blocking lock registers 1", "blocking unlock registers 1",
                    "blocking keys registers 1", "async get registers 1", "async batch registers 2 bad_input",
                    "async lock registers 1", "async unlock registers 1", "async delete_if registers 1",
                    "async delete registers 1"), hook.ended);
        }
    }

    public void cancelledAndRefusedCallsEndToo() throws IOException {
        Recorder hook = new Recorder();
        try (ScriptedNode node = new ScriptedNode()) {
            node.script = request -> null;
            RondoClient client = connect(RondoClient.builder(node.address()).hook(hook));
            var keys = client.keyspace("default").async();
            CONTEXT.set("c");
            keys.get("k").cancel(false);
            client.close();
            expectError(ErrorKind.CLOSED, keys.put("k", "v")::join);
            expectError(ErrorKind.CLOSED, keys.update("k", values -> Optional.empty())::join);
            expect(List.of("c get default 1 " + new CancellationException(), "c put default 1 closed",
                    "c update default 1 closed"), hook.ended);
        }
    }

    public void aHookThatThrowsFailsNoCall() {
        List<String> ended = new CopyOnWriteArrayList<>();
        CallHook<String> failing = new CallHook<>() {
            @Override
            public String onStart(CallInfo call) {
                if (call.operation().equals("put")) {
                    throw new StackOverflowError("of the test");
                }
                return call.operation();
            }

            @Override
            public void onEnd(String started, Throwable error) {
                ended.add(started);
                throw new IllegalStateException("of the test");
            }
        };
        try (RondoClient client = connect(RondoClient.builder(address).hook(failing))) {
            var keys = client.keyspace("default");
            keys.put("hooked", "1");
            expect(keys.get("hooked").values(), await(keys.async().get("hooked")).values());
            expect(List.of("get", "get"), ended);
        }
    }
}
