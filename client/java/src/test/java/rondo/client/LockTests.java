package rondo.client;

import static rondo.client.AllTests.MINUTE;
import static rondo.client.AllTests.await;
import static rondo.client.AllTests.connect;
import static rondo.client.AllTests.eventually;
import static rondo.client.AllTests.expect;
import static rondo.client.AllTests.expectError;
import static rondo.client.AllTests.onThread;

import java.time.Duration;
import java.util.List;
import java.util.Queue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.atomic.AtomicBoolean;

/** Locks in a program that has deadlines, interrupts, blocking callbacks and load. */
final class LockTests {
    private static final Duration HOUR = Duration.ofHours(1);

    private final String address;

    LockTests(String address) {
        this.address = address;
    }

    public void aWaitEndsWhileTheNodeHangsAndLeavesTheLockFree() throws Exception {
        try (Relay relay = new Relay(address); RondoClient client = connect(relay.builder());
                RondoClient observer = connect(RondoClient.builder(address))) {
            var keys = client.keyspace("registers");
            String name = Lease.randomId();
            keys.get(name);
            relay.hang();
            Duration wait = Duration.ofMillis(100);
            var calls = List.of(onThread(() -> keys.tryLock(name, HOUR, wait)), keys.async().tryLock(name, HOUR, wait));
            // Each request may take a minute, which is longer than this check waits.
            eventually("failed", () -> calls.stream().allMatch(CompletableFuture::isCompletedExceptionally));
            relay.resume();
            expect(true, client.close(MINUTE));
            expect(List.of(), observer.keyspace("registers").get(name).values());
        }
    }

    public void anInterruptEndsAnAttemptWhoseWriteIsUnansweredAndTheLockIsReleased() throws Exception {
        try (Relay relay = new Relay(address); RondoClient client = connect(relay.builder());
                RondoClient observer = connect(RondoClient.builder(address))) {
            var keys = client.keyspace("registers");
            var seen = observer.keyspace("registers");
            String name = Lease.randomId();
            keys.get(name);
            relay.hang();
            CompletableFuture<Thread> caller = new CompletableFuture<>();
            var isStillInterrupted = onThread(() -> {
                caller.complete(Thread.currentThread());
                expectError(ErrorKind.INTERRUPTED, () -> keys.tryLock(name, HOUR, Duration.ZERO));
                return Thread.interrupted();
            });
            eventually("taken", () -> !seen.get(name).values().isEmpty());
            caller.join().interrupt();
            eventually("returned", isStillInterrupted::isDone);
            expect(true, isStillInterrupted.join());
            expect(1, seen.get(name).values().size());
            relay.resume();
            eventually("released", () -> seen.get(name).values().isEmpty());
        }
    }

    public void aLockWhoseFutureIsCancelledOnItsWayIsReleased() throws InterruptedException {
        Queue<Runnable> stalled = new ConcurrentLinkedQueue<>();
        try (RondoClient client = connect(RondoClient.builder(address).executor(stalled::add))) {
            var keys = client.keyspace("registers");
            String name = Lease.randomId();
            var future = keys.async().tryLock(name, HOUR, MINUTE);
            eventually("acquired", () -> !stalled.isEmpty());
            expect(1, keys.get(name).values().size());
            future.cancel(true);
            eventually("released", () -> keys.get(name).values().isEmpty());
        }
    }

    public void aLossIsSignalledWhileExecutorListenerAndOtherCallbacksBlock() throws InterruptedException {
        CompletableFuture<Void> unblocked = new CompletableFuture<>();
        AtomicBoolean isBlocking = new AtomicBoolean();
        RondoClient.Builder builder = RondoClient.builder(address).executor(task -> {}).listener(new ClientListener() {
            @Override
            public void onCall(String operation, Duration took, RondoException error) {
                if (isBlocking.get()) {
                    unblocked.join();
                }
            }
        });
        try (RondoClient client = connect(builder)) {
            Lock lock = client.keyspace("registers").lock(Lease.randomId(), Duration.ofSeconds(2));
            var ends = List.of(lock.ended(), lock.ended(), lock.ended());
            Thread test = Thread.currentThread();
            ends.forEach(end -> end.thenRun(() -> {
                if (Thread.currentThread() != test) {
                    unblocked.join();
                }
            }));
            isBlocking.set(true);
            try {
                eventually("signalled", () -> ends.stream().allMatch(CompletableFuture::isDone));
                expect(false, lock.isHeld());
            } finally {
                unblocked.complete(null);
            }
        }
    }

    public void aClientAtItsLimitsRenewsAndReleases() throws InterruptedException {
        Queue<Runnable> stalled = new ConcurrentLinkedQueue<>();
        try (RondoClient client = connect(RondoClient.builder(address).memoryLimit(16 << 20).executor(stalled::add));
                RondoClient observer = connect(RondoClient.builder(address))) {
            String name = Lease.randomId();
            Lock lock = client.keyspace("registers").lock(name, Duration.ofSeconds(10));
            var filler = client.keyspace("default").async();
            eventually("full", () -> filler.put(name, "x".repeat(1 << 20)).isCompletedExceptionally());
            var seen = observer.keyspace("registers");
            var expiry = seen.get(name).expiresAt().orElseThrow();
            eventually("renewed", () -> seen.get(name).expiresAt().orElseThrow().isAfter(expiry));
            Thread.currentThread().interrupt();
            lock.close();
            expect(true, Thread.interrupted());
            expect(List.of(), seen.get(name).values());
        }
    }
}
