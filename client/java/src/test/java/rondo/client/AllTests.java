package rondo.client;

import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.function.BooleanSupplier;
import java.util.function.Supplier;

/**
 * Runs the public methods of the test classes. The arguments are the directory of golden files, a node's address,
 * and optionally a text that selects tests.
 */
final class AllTests {
    static final Duration MINUTE = Duration.ofMinutes(1);

    private AllTests() {}

    public static void main(String[] arguments) throws ReflectiveOperationException {
        int failures = 0;
        Path golden = Path.of(arguments[0]);
        Path clients = golden.resolve("../../../client");
        String node = arguments[1];
        String only = arguments.length > 2 ? arguments[2] : "";
        for (Object tests : List.of(new UnitTests(golden), new NodeTests(node), new ReleasedApiTests(clients),
                new ConfigurationTests(clients), new ConnectingTests(node), new QuotaTests(), new SurvivalTests(node),
                new LockTests(node), new HookTests(node), new ClosingTests(node), new DoubleTests(),
                new VersionTests(node), new SiteChoiceTests(), new SiteTests(), new OverloadTests())) {
            for (Method test : tests.getClass().getDeclaredMethods()) {
                try {
                    if (Modifier.isPublic(test.getModifiers()) && test.toString().contains(only)) {
                        test.invoke(tests);
                        System.out.println("ok     " + test.getName());
                    }
                } catch (InvocationTargetException failed) {
                    failures++;
                    System.out.println("FAILED " + test.getName());
                    failed.getCause().printStackTrace(System.out);
                }
            }
        }
        System.exit(failures == 0 ? 0 : 1);
    }

    static void expect(Object expected, Object found) {
        if (!Objects.equals(expected, found)) {
            throw new AssertionError("expected " + expected + ", found " + found);
        }
    }

    static RondoException expectError(ErrorKind kind, Runnable call) {
        try {
            call.run();
        } catch (RuntimeException thrown) {
            Throwable cause = thrown instanceof RondoException ? thrown : thrown.getCause();
            if (!(cause instanceof RondoException error) || error.kind() != kind) {
                throw new AssertionError("expected " + kind, thrown);
            }
            return error;
        }
        throw new AssertionError("expected " + kind + ", found a success");
    }

    /** On a busy machine a handshake can exceed its timeout. */
    static RondoClient connect(RondoClient.Builder builder) {
        for (int attempt = 1; ; attempt++) {
            try {
                return builder.timeout(MINUTE).connect();
            } catch (RondoException error) {
                if (attempt == 30 || !error.isRetryable()) {
                    throw error;
                }
            }
        }
    }

    /** Waits for a future, but not forever. */
    static <T> T await(CompletableFuture<T> future) {
        return future.copy().orTimeout(100, TimeUnit.SECONDS).join();
    }

    static <T> CompletableFuture<T> onThread(Supplier<T> work) {
        return CompletableFuture.supplyAsync(work, task -> Workers.daemon("test", task).start());
    }

    static void eventually(String what, BooleanSupplier holds) throws InterruptedException {
        for (long deadline = EventLoop.now() + 60 * Limits.SECOND; !holds.getAsBoolean(); Thread.sleep(5)) {
            if (deadline < EventLoop.now()) {
                throw new AssertionError("not " + what + " within a minute");
            }
        }
    }
}
