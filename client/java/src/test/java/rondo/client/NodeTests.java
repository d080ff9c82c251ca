package rondo.client;

import static rondo.client.AllTests.MINUTE;
import static rondo.client.AllTests.connect;
import static rondo.client.AllTests.eventually;
import static rondo.client.AllTests.expect;
import static rondo.client.AllTests.expectError;

import java.time.Duration;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.HexFormat;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicReference;
import java.util.concurrent.locks.LockSupport;
import java.util.function.BooleanSupplier;
import java.util.function.Function;
import java.util.stream.IntStream;

/** Covers what is particular to Java. The conformance suite covers the protocol. */
final class NodeTests {
    private final String address;

    NodeTests(String address) {
        this.address = address;
    }

    public void callbacksAndCodecsMayBlockBecauseTheyNeverRunOnTheIoThread() {
        Set<String> threads = ConcurrentHashMap.newKeySet();
        Codec<String> recording = new Codec<>(Codec.TEXT.encode(), bytes -> {
            threads.add(Thread.currentThread().getName());
            return Codec.TEXT.decode().apply(bytes);
        });
        try (RondoClient client =
                        connect(RondoClient.builder(address).executor(task -> new Thread(task, "own").start()))) {
            var keys = client.keyspace("default", Codec.TEXT, recording).withTimeout(MINUTE);
            var chain = keys.async().put("callback", "1").thenCompose(written -> keys.async().get("callback"));
            chain.thenAccept(entry -> keys.delete("callback", entry.version())).join();
            expect(Set.of("own"), threads);
            expect(Optional.empty(), keys.get("callback").value());
        }
    }

    public void asynchronousMethodsFailTheirFuturesAndNeverThrow() {
        Codec<String> failing = new Codec<>(text -> HexFormat.of().parseHex(text), Codec.TEXT.decode());
        try (RondoClient client = connect(RondoClient.builder(address));
                var watch = registers(client).watch(List.of(Lease.randomId()))) {
            var keys = client.keyspace("registers", failing, failing).async();
            for (String key : new String[] {"not hexadecimal", null}) {
                List<CompletableFuture<?>> calls = List.of(keys.get(key), keys.put(key, ""), keys.delete(key),
                        keys.put(key, "", Version.NONE), keys.delete(key, Version.NONE), keys.add(key, 1),
                        keys.putIf(key, "", Condition.absent()), keys.deleteIf(key, Condition.absent()),
                        keys.batch(key == null ? null : List.of(Op.get(key))), keys.keyPage(key, 0),
                        keys.update(key, values -> Optional.empty()), keys.tryLock(key, MINUTE, MINUTE),
                        keys.tryLock("00", MINUTE, null));
                calls.forEach(call -> expect(true, call.isCompletedExceptionally()));
            }
            expectError(ErrorKind.BAD_INPUT, keys.keyPage("", -1)::join);
            expectError(ErrorKind.BAD_INPUT, keys.keyPage("00".repeat(5000), 0)::join);
            watch.next();
            watch.nextAsync();
            expect(true, watch.nextAsync().isCompletedExceptionally());
        }
    }

    public void closeEndsCallsLocksAndThreads() throws InterruptedException {
        AtomicInteger open = new AtomicInteger();
        RondoClient client = connect(RondoClient.builder(address).listener(new ClientListener() {
            @Override
            public void onConnection(String node, boolean isOpen) {
                open.addAndGet(isOpen ? 1 : -1);
            }
        }));
        var keys = registers(client);
        String name = Lease.randomId();
        Lock lock = keys.lock(name, MINUTE);
        var waiter = keys.async().tryLock(name, MINUTE, MINUTE);
        var watch = keys.watch(List.of(Lease.randomId()));
        watch.next();
        var event = watch.nextAsync();
        client.close();
        expectError(ErrorKind.CLOSED, event::join);
        expectError(ErrorKind.CLOSED, waiter::join);
        expect(false, expectError(ErrorKind.CLOSED, () -> keys.put(name, "")).isOutcomeUnknown());
        lock.ended().join();
        expect(List.of(false, 0), List.of(lock.isHeld(), open.get()));
        eventually("without threads", () -> Thread.getAllStackTraces().keySet().stream()
                .noneMatch(thread -> thread.getName().startsWith("rondo-")));
    }

    public void aLoneCallerRunsTheLoopAndGivesItBack() throws InterruptedException {
        AtomicReference<Thread> runner = new AtomicReference<>();
        RondoClient client = connect(RondoClient.builder(address).listener(new ClientListener() {
            @Override
            public void onCall(String operation, Duration took, RondoException error) {
                runner.set(Thread.currentThread());
            }
        }));
        try (client) {
            var keys = client.keyspace("default").withTimeout(MINUTE);
            keys.put("lone", "1");
            BooleanSupplier borrows = () -> IntStream.range(0, 10).anyMatch(i -> {
                expect(Optional.of("1"), keys.get("lone").value());
                return runner.get() == Thread.currentThread();
            });
            eventually("borrowed", borrows);
            expect(Optional.of("1"), keys.async().get("lone").join().value());
            eventually("interrupted", () -> {
                borrows.getAsBoolean();
                Thread.currentThread().interrupt();
                try {
                    return keys.get("lone").values().isEmpty();
                } catch (RondoException error) {
                    return error.kind() == ErrorKind.INTERRUPTED;
                } finally {
                    expect(true, Thread.interrupted());
                }
            });
            eventually("borrowed again", borrows);
            // Callers that pause take the loop from each other and from the I/O thread.
            IntStream.range(0, 3).mapToObj(caller -> CompletableFuture.runAsync(() -> {
                for (int i = 0; i < 200; i++) {
                    var entry = i % 7 == caller ? keys.async().get("lone").join() : keys.get("lone");
                    expect(Optional.of("1"), entry.value());
                    LockSupport.parkNanos(i % 5 * 200_000L);
                }
            }, task -> new Thread(task).start())).toList().forEach(CompletableFuture::join);
            eventually("borrowed at the end", borrows);
        }
    }

    public void aWaitThatEndsEarlyLosesNoEvent() {
        String key = Lease.randomId();
        try (RondoClient client = connect(RondoClient.builder(address));
                var watch = registers(client).watch(List.of(key))) {
            expect(Optional.empty(), watch.next().entry().value());
            expect(Optional.empty(), watch.poll(Duration.ofMillis(1)));
            watch.nextAsync().cancel(false);
            Thread.currentThread().interrupt();
            expectError(ErrorKind.INTERRUPTED, watch::next);
            expect(true, Thread.interrupted());
            registers(client).put(key, "1");
            expect(Optional.of("1"), watch.nextAsync().join().entry().value());
        }
    }

    public void concurrentAsynchronousUpdatesLoseNothing() {
        Function<List<String>, Optional<String>> append = values -> Optional.of(String.join("", values) + "x");
        try (RondoClient client = connect(RondoClient.builder(address))) {
            var keys = registers(client);
            String key = Lease.randomId();
            IntStream.range(0, 8)
                    .mapToObj(i -> keys.async().update(key, append))
                    .toList()
                    .forEach(CompletableFuture::join);
            expect(Optional.of("x".repeat(8)), keys.get(key).value());
            expect(Optional.empty(), keys.update(key, values -> Optional.empty()));
            expect(Optional.empty(), keys.get(key).value());
            expectError(ErrorKind.REJECTED, client.keyspace("default").async().update(key, append)::join);
        }
    }

    public void moreRequestsThanAConnectionTakesAreAllAnsweredListedAndFed() {
        try (RondoClient client = connect(RondoClient.builder(address))) {
            var keys = client.keyspace("default").withTimeout(MINUTE);
            String prefix = Lease.randomId();
            int count = 2100;
            keys.batch(IntStream.range(0, count).mapToObj(i -> Op.put(prefix + i, "" + i, Version.NONE)).toList())
                    .forEach(Result::written);
            var gets = IntStream.range(0, 3 * count).mapToObj(i -> keys.async().get(prefix + i % count)).toList();
            IntStream.range(0, gets.size())
                    .forEach(i -> expect(Optional.of("" + i % count), gets.get(i).join().value()));
            expect((long) count, keys.keys(prefix).count());
            Set<String> fed = new HashSet<>();
            try (var feed = keys.feed(prefix, FeedOptions.LISTING)) {
                for (var event = feed.next(); !(event instanceof FeedEvent.Loaded); event = feed.next()) {
                    if (event instanceof KeyState<String, String> state) {
                        fed.add(state.key());
                    }
                }
            }
            expect(count, fed.size());
        }
    }

    public void waitersGetALockInTheirOrderAndACancelledOneHoldsNothing() throws InterruptedException {
        try (RondoClient client = connect(RondoClient.builder(address))) {
            var keys = registers(client);
            String name = Lease.randomId();
            Lock first = keys.lock(name, MINUTE);
            List<CompletableFuture<Optional<Lock>>> waiters = new ArrayList<>();
            for (int i = 0; i < 3; i++) {
                Optional<String> tail = keys.get("rondo:queue:" + name).value();
                waiters.add(keys.async().tryLock(name, MINUTE, MINUTE));
                eventually("queued", () -> !keys.get("rondo:queue:" + name).value().equals(tail));
            }
            waiters.remove(0).cancel(true);
            List<Integer> order = new CopyOnWriteArrayList<>();
            var released = IntStream.range(0, 2).mapToObj(i -> waiters.get(i).thenCompose(lock -> {
                order.add(i);
                return lock.orElseThrow().closeAsync();
            })).toList();
            first.close();
            released.forEach(CompletableFuture::join);
            expect(List.of(0, 1), order);
            eventually("free", () -> keys.get(name).values().isEmpty());
        }
    }

    private static Keyspace<String, String> registers(RondoClient client) {
        return client.keyspace("registers").withTimeout(MINUTE);
    }
}
