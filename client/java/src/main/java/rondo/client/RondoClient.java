package rondo.client;

import static rondo.client.RondoException.check;

import java.io.IOException;
import java.io.InputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.cert.Certificate;
import java.security.cert.CertificateFactory;
import java.util.LinkedHashSet;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.Executor;
import java.util.concurrent.ForkJoinPool;
import java.util.function.Function;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManagerFactory;

/**
 * The connections to one cluster. Create one per process, and share it among threads.
 *
 * <p>The client knows the ring, and sends each request to the shard that owns its key. It pipelines the requests of all
 * threads, passes over late nodes, and retries where that is safe. Its threads are daemons.
 *
 * <pre>{@code
 * try (RondoClient client = RondoClient.builder("n1:7600", "n2:7600").connect()) {
 *     client.keyspace("default").put("user:1", "ada");
 * }
 * }</pre>
 */
public final class RondoClient implements AutoCloseable {
    private final Cluster cluster;

    private RondoClient(Cluster cluster) {
        this.cluster = cluster;
    }

    /**
     * {@return the settings of a new client}
     *
     * @param addresses HOST or HOST:PORT of any nodes; the default port is 7600
     */
    public static Builder builder(String... addresses) {
        return new Builder(addresses);
    }

    /**
     * {@return a keyspace whose keys and values are text} Nothing is sent.
     *
     * @param name that of the keyspace
     */
    public Keyspace<String, String> keyspace(String name) {
        return keyspace(name, Codec.TEXT, Codec.TEXT);
    }

    /**
     * {@return a keyspace with other types than text} Nothing is sent.
     *
     * @param <K> the type of keys
     * @param <V> the type of values
     * @param name that of the keyspace
     * @param keys converts the keys
     * @param values converts the values
     */
    public <K, V> Keyspace<K, V> keyspace(String name, Codec<K> keys, Codec<V> values) {
        return new Keyspace<>(new Requests<>(cluster, Options.of(name, Limits.TIMEOUT_DEFAULT), keys, values));
    }

    /** Asks a node for the topology, and so checks that the cluster is reachable. */
    public void ping() {
        long deadline = EventLoop.now() + Limits.TIMEOUT_DEFAULT;
        new Pending<Void, Void>(cluster, false, future -> {
            cluster.refresh(null, deadline, error -> Cluster.complete(future, new Request.Reply<>(null, null, error)));
        }, Function.identity()).await();
    }

    /**
     * Closes all connections. Calls in progress fail with {@link ErrorKind#CLOSED}, and locks expire with their
     * leases.
     */
    @Override
    public void close() {
        cluster.loop.stop();
        try {
            if (!cluster.loop.isRunner()) {
                cluster.loop.thread.join();
            }
        } catch (InterruptedException interruption) {
            Thread.currentThread().interrupt();
        }
    }

    /** The settings of a client. An invalid one throws a {@link RondoException} with {@link ErrorKind#BAD_INPUT}. */
    public static final class Builder {
        private final Set<Address> addresses = new LinkedHashSet<>();
        private byte[] login = {};
        private SSLContext tls;
        private ClientListener listener;
        private Executor callbacks = ForkJoinPool.commonPool();
        private int attempts = Integer.MAX_VALUE;
        private String rack = "";

        private Builder(String[] texts) {
            check(texts.length > 0, "the client needs the address of at least one node", null);
            for (String text : texts) {
                check(Address.parse(text) != null, "an address is one HOST or HOST:PORT, not \"%s\"", text);
                addresses.add(Address.parse(text));
            }
        }

        /**
         * Logs in as a user. Without TLS, the password is sent only to nodes on this machine.
         *
         * @param user 1 to 64 bytes without a colon
         * @param password at most 256 bytes
         * @return this builder
         */
        public Builder login(String user, String password) {
            boolean isUser = !user.isEmpty() && !user.contains(":") && Codec.utf8(user).length <= Limits.USER_BYTES_MAX;
            check(isUser, "a user has 1 to 64 bytes without a colon", null);
            check(Codec.utf8(password).length <= Limits.PASSWORD_BYTES_MAX, "a password has at most 256 bytes", null);
            login = Codec.utf8(user + ":" + password);
            return this;
        }

        /**
         * Enables TLS, and trusts only the authorities in a file.
         *
         * @param file what {@code rondo cluster ca} prints
         * @return this builder
         */
        public Builder caFile(Path file) {
            String advice = "cannot use the CA file " + file + ", which `rondo cluster ca` prints";
            try (InputStream pem = Files.newInputStream(file)) {
                KeyStore authorities = KeyStore.getInstance(KeyStore.getDefaultType());
                authorities.load(null, null);
                for (Certificate certificate : CertificateFactory.getInstance("X.509").generateCertificates(pem)) {
                    authorities.setCertificateEntry("authority " + authorities.size(), certificate);
                }
                check(authorities.size() > 0, "%s: it has no certificate", advice);
                TrustManagerFactory trust = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
                trust.init(authorities);
                SSLContext context = SSLContext.getInstance("TLSv1.3");
                context.init(null, trust.getTrustManagers(), null);
                return tls(context);
            } catch (IOException | GeneralSecurityException cause) {
                throw new RondoException(ErrorKind.BAD_INPUT, advice, cause);
            }
        }

        /**
         * Enables TLS 1.3. Each node must have a certificate for its own address.
         *
         * @param context decides which authorities are trusted
         * @return this builder
         */
        public Builder tls(SSLContext context) {
            // An unusable context fails here, and not on the I/O thread.
            context.createSSLEngine().setEnabledProtocols(new String[] {"TLSv1.3"});
            tls = context;
            return this;
        }

        /**
         * Names the rack in which the program runs. A get then asks a replica in that rack first, unless the replica is
         * overdue. Writes, registers, listings and watches are routed as without a rack.
         *
         * @param name as in the nodes' setting {@code rack}; an empty one has no effect
         * @return this builder
         */
        public Builder rack(String name) {
            rack = Objects.requireNonNull(name);
            return this;
        }

        /**
         * Installs the receiver of the client's metrics.
         *
         * @param receiver must not block
         * @return this builder
         */
        public Builder listener(ClientListener receiver) {
            listener = Objects.requireNonNull(receiver);
            return this;
        }

        /**
         * Sets where the futures of {@link AsyncKeyspace} complete. The default is the common fork-join pool.
         *
         * @param executor must not block the thread that submits a task
         * @return this builder
         */
        public Builder executor(Executor executor) {
            callbacks = Objects.requireNonNull(executor);
            return this;
        }

        /**
         * Limits the attempts of each request. By default only the timeout and the retry budget limit them.
         *
         * @param count 1 disables retries
         * @return this builder
         */
        public Builder attempts(int count) {
            check(count >= 1, "a request needs at least 1 attempt, not %d", count);
            attempts = count;
            return this;
        }

        /**
         * Learns the topology from the first node that answers.
         *
         * @return the client
         * @throws RondoException {@link ErrorKind#UNREACHABLE} if no node answers, and {@link ErrorKind#REJECTED} if a
         *     login or certificate is refused
         */
        public RondoClient connect() {
            Cluster.Settings settings = new Cluster.Settings(login, tls, listener, callbacks, attempts, rack);
            Cluster cluster = new Cluster(settings, addresses);
            RondoClient client = new RondoClient(cluster);
            cluster.loop.thread.start();
            try {
                return new Pending<Void, RondoClient>(cluster, false, cluster::connect, none -> client).await();
            } catch (RondoException error) {
                client.close();
                throw error;
            }
        }
    }
}
