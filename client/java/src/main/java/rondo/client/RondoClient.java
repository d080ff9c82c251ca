package rondo.client;

import static rondo.client.RondoException.check;

import java.lang.invoke.MethodHandles;
import java.net.InetAddress;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.Executor;
import java.util.concurrent.ForkJoinPool;
import java.util.function.Function;
import java.util.function.Supplier;
import javax.net.ssl.SSLContext;

/**
 * The connections to a cluster. Create one per process, and share it among threads.
 *
 * <p>The client knows the ring, and sends each request to the shard that owns its key. It pipelines the requests of all
 * threads, passes over late nodes, and retries where that is safe. Its threads are daemons.
 *
 * <p>It belongs to the cluster that answers first. A node of another cluster counts as down, at whichever address. If
 * only such nodes answer, calls fail with {@link ErrorKind#REJECTED}. Only a client of
 * {@linkplain Builder#site several sites} moves to another cluster.
 *
 * <p>While the user is over its quota, the client paces all calls. They fail only if their timeout is too short, with
 * {@link ErrorKind#BUSY}.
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
        return new Builder().site(addresses);
    }

    /**
     * {@return the settings that a URL names}
     *
     * <p>The form is {@code rondo://[USER[:PASSWORD]@]HOST[:PORT][,...][?cacert=FILE&rack=NAME&timeout=5s]}. A user
     * without a password has that in {@code RONDO_PASSWORD}. {@code cacert} enables TLS. So does the scheme
     * {@code rondos}, which without {@code cacert} trusts the JVM's default authorities. A semicolon begins the
     * addresses of a further {@linkplain Builder#site site}: {@code rondo://a1,a2;b1,b2}.
     *
     * @param url with {@code / ? # @ %} in its parts percent-encoded
     * @throws RondoException {@link ErrorKind#BAD_INPUT}, also for an unknown parameter; it never quotes the password
     */
    public static Builder fromUrl(String url) {
        return Configuration.ofUrl(url, System.getenv());
    }

    /**
     * {@return the settings that rondo's commands take from the environment}
     *
     * <p>These are {@code RONDO_ADDR} (comma-separated; the default is 127.0.0.1:7600), {@code RONDO_USER},
     * {@code RONDO_PASSWORD} and {@code RONDO_CACERT}. An empty variable counts as unset. {@code RONDO_SITES} takes the
     * place of {@code RONDO_ADDR}: it has such a list for each {@linkplain Builder#site site}, separated by semicolons.
     *
     * @throws RondoException {@link ErrorKind#BAD_INPUT} for an invalid variable, or half of a login
     */
    public static Builder fromEnvironment() {
        return Configuration.ofEnvironment(System.getenv());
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
        Options options = Options.of(name, cluster.settings.timeout());
        return new Keyspace<>(new Requests<>(cluster, Admission.NEW, options, keys, values));
    }

    /** Asks a node for the topology, and so checks that the cluster is reachable. */
    public void ping() {
        long deadline = EventLoop.now() + cluster.settings.timeout();
        new Pending<Void, Void>(cluster, Admission.NEW, future -> {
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

    /**
     * Lets the calls in progress finish, and then closes the client. Meanwhile new calls and waits for events fail with
     * {@link ErrorKind#CLOSED}, and waits for locks end with it. Held locks are renewed and may be released; they are
     * not released for the program, which may still rely on them.
     *
     * @param grace how long to wait; an interrupt ends the wait too
     * @return true if all calls have ended and their futures are complete, and false if the close has failed some
     */
    public boolean close(Duration grace) {
        Pending.checkThread(cluster);
        long deadline = EventLoop.now() + Math.min(Math.max(Options.nanos(grace), 0), Long.MAX_VALUE / 2);
        cluster.calls.refuseNewCalls();
        cluster.leases.endWaits();
        try {
            return cluster.calls.awaitDrained(deadline);
        } catch (InterruptedException interruption) {
            Thread.currentThread().interrupt();
            return false;
        } finally {
            close();
        }
    }

    /** A class whose initializer fails stays unusable, so that must not happen on a caller's nearly full stack. */
    private static void initializeClasses() {
        try {
            for (Class<?> type : List.of(Answer.class, Call.class, Codec.class, Health.State.class, Lease.class,
                    Level.class, Log.class, OpenCall.class, QuotaGate.class, SiteFields.class, Xxh3.class,
                    SocketBudget.Purpose.class, SocketBudget.Shortage.class)) {
                MethodHandles.lookup().ensureInitialized(type);
            }
        } catch (IllegalAccessException impossible) {
            throw new AssertionError("the classes are in this package", impossible);
        }
    }

    /** The settings of a client. An invalid one throws a {@link RondoException} with {@link ErrorKind#BAD_INPUT}. */
    public static final class Builder {
        private final List<List<Address>> sites = new ArrayList<>();
        private Callable<Credentials> login;
        private Supplier<SSLContext> tls;
        private Dialer dialer;
        private Access.Resolver resolver = InetAddress::getAllByName;
        private CallHook<?> hook;
        private ClientListener listener;
        private Executor callbacks = ForkJoinPool.commonPool();
        private int attempts = Integer.MAX_VALUE;
        private String rack = "";
        private long timeout = Limits.TIMEOUT_DEFAULT;
        private long memoryBytes = Limits.MEMORY_BYTES_DEFAULT;
        private int maxConnections;

        private Builder() {}

        /**
         * Adds a further site: a standby of the first one, or its primary. The client sends all requests to the site
         * that is the primary, also after a planned switch or a promotion. It never promotes a site, and uses no
         * cluster that is unrelated to the first site that answers. A client has at most nine sites.
         *
         * <p>During a switch calls wait within their timeout, and else fail with
         * {@link RondoException#isStandbyRefusal}. A change of a register is applied at most once. After a move to
         * another site, a {@link Lock} is renewed there or lost, a watch reports the state of each key again, and a
         * feed begins again with {@link FeedEvent.Reset}. So does a feed whose cursor is of another site. After a
         * promotion the latest writes may be missing.
         *
         * @param addresses HOST or HOST:PORT of any nodes of the site; the default port is 7600
         * @return this builder
         */
        public Builder site(String... addresses) {
            check(sites.size() < Limits.SITES_MAX, "a client has at most %d sites", Limits.SITES_MAX);
            check(addresses.length > 0, "%s needs the address of at least one node",
                    sites.isEmpty() ? "the client" : "site " + (sites.size() + 1));
            Set<Address> site = new LinkedHashSet<>();
            for (int i = 0; i < addresses.length; i++) {
                // The error does not quote the text, which may be a part of a URL with a password.
                Address address = Address.parse(addresses[i]);
                check(address != null, "address %s is not one HOST or HOST:PORT; fromUrl() takes a URL",
                        i + 1 + (sites.isEmpty() ? "" : " of site " + (sites.size() + 1)));
                site.add(address);
            }
            sites.add(List.copyOf(site));
            return this;
        }

        /**
         * Logs in as a user. Without TLS, the password is sent only to nodes on this machine.
         *
         * @param user 1 to 64 bytes without a colon
         * @param password at most 256 bytes
         * @return this builder
         */
        public Builder login(String user, String password) {
            Credentials credentials = Credentials.of(user, password);
            return login(() -> credentials);
        }

        /**
         * Like {@link #login(String, String)}, but asks for each new connection, so a changed password needs no new
         * client. Connections to one node that open together share an answer.
         *
         * @param source runs on threads of the client, and may block for 20 s. If it throws, the connection fails with
         *     {@link ErrorKind#UNREACHABLE}; the error has its stack trace but not its message, which may have secrets
         * @return this builder
         */
        public Builder login(Callable<Credentials> source) {
            login = Objects.requireNonNull(source);
            return this;
        }

        /**
         * Enables TLS, and trusts only the authorities in a file. It is read again for new connections. While it is
         * missing or unusable then, its previous content applies.
         *
         * @param file what {@code rondo cluster ca} prints
         * @return this builder
         */
        public Builder caFile(Path file) {
            tls = new CaFile(file)::current;
            return this;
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
            tls = () -> context;
            return this;
        }

        /**
         * Replaces how connections are opened. By default the client tries all addresses of a name.
         *
         * @param opener may block
         * @return this builder
         */
        public Builder dialer(Dialer opener) {
            dialer = Objects.requireNonNull(opener);
            return this;
        }

        /** Lets tests replace the system's resolver. */
        Builder resolver(Access.Resolver replacement) {
            resolver = replacement;
            return this;
        }

        /**
         * Sets the timeout of {@link RondoClient#ping}, and of keyspaces without {@link Keyspace#withTimeout}.
         *
         * @param limit at most a minute; the default is 5 s
         * @return this builder
         */
        public Builder timeout(Duration limit) {
            timeout = Options.timeoutOf(limit);
            return this;
        }

        /**
         * Limits the memory for requests in progress and for replies that wait for the executor. While half of it is
         * used, blocking calls wait until their timeout, and asynchronous ones fail at once. While all is used,
         * asynchronous reads fail instead of keeping their replies. The error is {@link ErrorKind#NOT_SENT}, and
         * nothing has changed. A call of any size counts for at most a quarter.
         *
         * @param bytes at least 16 MiB; the default is a third of the heap, and at most 2 GiB
         * @return this builder
         */
        public Builder memoryLimit(long bytes) {
            check(bytes >= Limits.MEMORY_BYTES_MIN, "the memory limit must be at least 16 MiB, not %d bytes", bytes);
            memoryBytes = bytes;
            return this;
        }

        /**
         * Sets the bound of the connections for requests. Each node gets a share by its number of shards, and at least
         * one. A request for a shard without a connection goes to another shard of that node, which forwards it.
         * Watches and feeds add one connection for each shard that they follow.
         *
         * <p>By default a client has at most 1,024, and all clients together take a quarter of the process's limit of
         * open files. No bound lets them take more than three quarters. That limit counts as at most eight for each MiB
         * of the heap, and two with TLS.
         *
         * @param count 0 for the default
         * @return this builder
         */
        public Builder maxConnections(int count) {
            check(count >= 0, "the bound of connections must be 0 or more, not %d", count);
            maxConnections = count;
            return this;
        }

        /**
         * Installs the receiver of the start and the end of each call.
         *
         * @param receiver runs in the caller's context
         * @return this builder
         */
        public Builder hook(CallHook<?> receiver) {
            hook = Objects.requireNonNull(receiver);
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
         * Sets where the futures of {@link AsyncKeyspace} complete. The default is the common fork-join pool, which has
         * one thread on two cores. Callbacks that block need another executor, or they delay all futures.
         *
         * @param executor must not block the thread that submits a task
         * @return this builder
         */
        public Builder executor(Executor executor) {
            callbacks = Objects.requireNonNull(executor);
            return this;
        }

        /**
         * Limits the attempts of each request. By default only the timeout and the retry budget limit them. An attempt
         * that a quota refuses does not count.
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
         * Learns the topology from the first node that answers. With several sites it first asks each for its role, and
         * fails with the error of the first if none can be used.
         *
         * @return the client
         * @throws RondoException {@link ErrorKind#UNREACHABLE} if no node answers, and {@link ErrorKind#REJECTED} if a
         *     login or certificate is refused
         */
        public RondoClient connect() {
            initializeClasses();
            Access access = new Access(login, tls, dialer, resolver);
            Settings settings = new Settings(
                    access, listener, hook, callbacks, attempts, rack, timeout, memoryBytes, maxConnections);
            Cluster cluster = new Cluster(settings, List.copyOf(sites));
            RondoClient client = new RondoClient(cluster);
            cluster.loop.thread.start();
            try {
                return new Pending<Void, RondoClient>(cluster, Admission.NEW, cluster::connect, none -> client).await();
            } catch (RuntimeException | Error error) {
                client.close();
                throw error;
            }
        }
    }
}
