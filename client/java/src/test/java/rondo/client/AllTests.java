package rondo.client;

import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.nio.file.Path;
import java.util.List;
import java.util.Objects;
import java.util.function.BooleanSupplier;

/**
 * Runs the public methods of the test classes. The arguments are the directory of golden files and a node's address.
 */
final class AllTests {
    private AllTests() {}

    public static void main(String[] arguments) throws ReflectiveOperationException {
        int failures = 0;
        for (Object tests : List.of(new UnitTests(Path.of(arguments[0])), new NodeTests(arguments[1]))) {
            for (Method test : tests.getClass().getDeclaredMethods()) {
                try {
                    if (Modifier.isPublic(test.getModifiers())) {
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
            RondoException error = (RondoException) (thrown instanceof RondoException ? thrown : thrown.getCause());
            expect(kind, error.kind());
            return error;
        }
        throw new AssertionError("expected " + kind + ", found a success");
    }

    static void eventually(String what, BooleanSupplier holds) throws InterruptedException {
        for (long deadline = EventLoop.now() + 60 * Limits.SECOND; !holds.getAsBoolean(); Thread.sleep(5)) {
            if (deadline < EventLoop.now()) {
                throw new AssertionError("not " + what + " within a minute");
            }
        }
    }
}
