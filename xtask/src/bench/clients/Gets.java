import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Scanner;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.function.IntFunction;
import java.util.function.UnaryOperator;
import java.util.stream.IntStream;
import rondo.client.Codec;
import rondo.client.Keyspace;
import rondo.client.RondoClient;

/** The gets of the Java clients for {@code cargo xtask bench --only clients}. mod.rs describes input and output. */
public final class Gets {
    private static final int VALUE_BYTES = 1024;
    private static final List<byte[]> KEYS =
            IntStream.range(0, 100).mapToObj(i -> ("key-" + i).getBytes(StandardCharsets.UTF_8)).toList();
    private static final ExecutorService THREADS = Executors.newCachedThreadPool();
    private static volatile boolean isOver;

    public static void main(String[] arguments) {
        try {
            serve(arguments[0], arguments[1]);
            System.exit(0);
        } catch (Exception error) {
            error.printStackTrace();
            System.exit(1);
        }
    }

    @SuppressWarnings("unchecked")
    private static void serve(String address, String redisAddress) throws Exception {
        // The Go program has created the keyspace, by its first command on the Redis port.
        Keyspace<byte[], byte[]> database =
                RondoClient.builder(address).connect().keyspace("db0", Codec.BYTES, Codec.BYTES);
        KEYS.forEach(key -> database.put(key, new byte[VALUE_BYTES]));
        UnaryOperator<byte[]> ours = key -> database.get(key).value().orElseThrow();
        UnaryOperator<byte[]> jedis = null;
        for (Scanner input = new Scanner(System.in); input.hasNext(); ) {
            String name = input.next();
            if (name.equals("Jedis") && jedis == null) {
                // The class exists only if Jedis is on the class path.
                var constructor = Class.forName("JedisGet").getConstructor(String.class);
                jedis = (UnaryOperator<byte[]>) constructor.newInstance(redisAddress);
            }
            UnaryOperator<byte[]> get = name.equals("Jedis") ? jedis : ours;
            IntFunction<CompletableFuture<Integer>> caller = name.equals("rondo-futures")
                    ? first -> chain(database, first, 0, new CompletableFuture<>())
                    : first -> CompletableFuture.supplyAsync(() -> repeat(get, first), THREADS);
            isOver = false;
            var callers = IntStream.range(0, input.nextInt()).mapToObj(caller).toList();
            Thread.sleep(input.nextInt());
            isOver = true;
            System.out.println(callers.stream().mapToLong(CompletableFuture::join).sum());
        }
    }

    /** Returns the number of gets that one thread completes. */
    private static int repeat(UnaryOperator<byte[]> get, int first) {
        int count = 0;
        for (; !isOver; count++) {
            check(get.apply(KEYS.get((first + count) % KEYS.size())));
        }
        return count;
    }

    /** Starts each get when the previous one has completed. The future completes with their number. */
    private static CompletableFuture<Integer> chain(
            Keyspace<byte[], byte[]> database, int first, int count, CompletableFuture<Integer> total) {
        if (isOver) {
            total.complete(count);
            return total;
        }
        database.async().get(KEYS.get((first + count) % KEYS.size())).thenAccept(entry -> {
            check(entry.value().orElseThrow());
            chain(database, first, count + 1, total);
        }).exceptionally(error -> {
            total.completeExceptionally(error);
            return null;
        });
        return total;
    }

    private static void check(byte[] value) {
        if (value.length != VALUE_BYTES) {
            throw new IllegalStateException("a value has " + value.length + " bytes");
        }
    }
}
