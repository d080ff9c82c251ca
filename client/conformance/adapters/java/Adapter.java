import static java.nio.charset.StandardCharsets.ISO_8859_1;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.net.URLDecoder;
import java.net.URLEncoder;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.TreeSet;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import rondo.client.*;

/** The adapter of the Java client for the conformance suite. An instance is one command. */
public final class Adapter {
    /** Any bytes, one character each. */
    private static final Codec<String> RAW = new Codec<>(text -> text.getBytes(ISO_8859_1), Adapter::text);
    private static final Map<String, Lock> LOCKS = new ConcurrentHashMap<>();
    private static final Map<String, Subscription<? extends FeedEvent<String, String>>> FOLLOWERS =
            new ConcurrentHashMap<>();
    private static final String LOCK_HELD = "error kind=lock_held changed=nothing message=held";
    private static final List<RondoClient> CLIENTS = new CopyOnWriteArrayList<>();
    private static volatile RondoClient client;

    private final Map<String, List<String>> in = new HashMap<>();
    private final StringBuilder out = new StringBuilder();

    private static final class CallbackFailure extends RuntimeException {
        private static final long serialVersionUID = 1;
    }

    private Adapter(String[] words) {
        for (String word : Arrays.asList(words).subList(2, words.length)) {
            String[] parts = word.split("=", 2);
            in.computeIfAbsent(parts[0], name -> new ArrayList<>()).add(URLDecoder.decode(parts[1], ISO_8859_1));
        }
    }

    public static void main(String[] arguments) throws IOException {
        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in, ISO_8859_1));
        for (String line; (line = lines.readLine()) != null; ) {
            String[] words = line.split(" ");
            Thread thread = new Thread(() -> System.out.println(words[0] + " " + new Adapter(words).reply(words[1])));
            thread.setDaemon(true);
            thread.start();
        }
    }

    private String reply(String command) {
        try {
            if (command.equals("connect")) {
                connect();
                return "ok feature=keep_expiry feature=limits feature=listing feature=refresh feature=stalls"
                        + " feature=max_connections";
            }
            return run(command, keyspace(), field("key")) ? "ok" + out : LOCK_HELD;
        } catch (RondoException error) {
            add("kind", error.kind().label());
            add("changed", error.isOutcomeUnknown() ? "perhaps" : "nothing");
            if (error.isStandbyRefusal()) {
                add("standby", 1);
            }
            if (!error.retryAfter().isZero()) {
                add("retry_after", error.retryAfter().toMillis());
            }
            add("message", error.getMessage());
            return "error" + out;
        } catch (CallbackFailure failure) {
            return "error kind=callback changed=nothing message=callback";
        }
    }

    /** Returns false if a lock is held by another client. */
    private boolean run(String command, Keyspace<String, String> keys, String key) {
        Version context = Version.fromBytes(field("context").getBytes(ISO_8859_1));
        switch (command) {
            case "get" -> add(keys.get(key));
            case "put" -> add("context", text(keys.put(key, field("value"), context).version().toBytes()));
            case "delete" -> keys.delete(key, context);
            case "add" -> add("sum", keys.add(key, Long.parseLong(field("amount"))));
            case "keys" -> keys.keys(field("prefix")).sorted().forEach(listed -> add("key", listed));
            case "batch" -> batch(keys);
            case "watch" -> FOLLOWERS.put(field("as"), keys.watch(in.get("key")));
            case "feed" -> FOLLOWERS.put(field("as"), keys.feed(field("prefix"), feedOptions()));
            case "next" -> next(FOLLOWERS.get(field("as")));
            case "lost" -> LOCKS.get(field("as")).ended().join();
            case "unlock" -> {
                if (has("cancelled")) {
                    Thread.currentThread().interrupt();
                }
                LOCKS.remove(field("as")).close();
            }
            case "cas" -> {
                Condition<String> condition = has("expected") ? Condition.value(field("expected")) : Condition.absent();
                Change<String> change =
                        has("value") ? keys.putIf(key, field("value"), condition) : keys.deleteIf(key, condition);
                add("applied", change.isApplied() ? 1 : 0);
                change.current().ifPresent(value -> add("value", value));
            }
            case "append" -> keys.update(key, values -> {
                if (has("fail")) {
                    throw new CallbackFailure();
                }
                TreeSet<String> items = new TreeSet<>(List.of(field("item")));
                values.forEach(value -> items.addAll(List.of(value.split(" "))));
                return Optional.of(String.join(" ", items));
            });
            case "lock" -> {
                Optional<Lock> lock = keys.tryLock(key, millis("lease"), millis("wait"));
                lock.ifPresent(held -> add("fence", held.fence()));
                lock.ifPresent(held -> LOCKS.put(field("as"), held));
                return lock.isPresent();
            }
            default -> throw new IllegalArgumentException(command);
        }
        return true;
    }

    private void connect() {
        if (!has("keep")) {
            CLIENTS.forEach(RondoClient::close);
            CLIENTS.clear();
        }
        List<String> sites = has("site") ? in.get("site") : List.of(String.join(",", in.get("address")));
        RondoClient.Builder builder = RondoClient.builder(sites.get(0).split(",")).rack(field("rack"));
        sites.stream().skip(1).forEach(site -> builder.site(site.split(",")));
        builder.maxConnections(has("max_connections") ? Integer.parseInt(field("max_connections")) : 0);
        if (has("password_file")) {
            Path file = Path.of(field("password_file"));
            builder.login(() -> Credentials.of(field("user"), Files.readString(file).strip()));
        } else if (has("user")) {
            builder.login(field("user"), field("password"));
        }
        client = (has("ca") ? builder.caFile(Path.of(field("ca"))) : builder).connect();
        CLIENTS.add(client);
    }

    private Keyspace<String, String> keyspace() {
        Level level = switch (field("level")) {
            case "" -> Level.DEFAULT;
            case "one" -> Level.ONE;
            case "quorum" -> Level.QUORUM;
            case "all" -> Level.ALL;
            default -> Level.of(Integer.parseInt(field("level")));
        };
        var keys = client.keyspace(has("keyspace") ? field("keyspace") : "default", RAW, RAW).withLevels(level, level);
        keys = has("strict") ? keys.withStrictQuorum(true) : keys;
        keys = has("repeatable") ? keys.withRepeatableWrites() : keys;
        keys = has("keep_expiry") ? keys.withKeptExpiry() : keys;
        keys = has("timeout") ? keys.withTimeout(millis("timeout")) : keys;
        return has("ttl") ? keys.withTtl(millis("ttl")) : keys;
    }

    private void batch(Keyspace<String, String> keys) {
        List<Op<String, String>> ops = new ArrayList<>();
        for (String key : in.get("key")) {
            ops.add(switch (field("op")) {
                case "get" -> Op.get(key);
                case "put" -> Op.put(key, in.get("value").get(ops.size()), Version.NONE);
                default -> Op.delete(key, Version.NONE);
            });
        }
        for (Result<String> result : keys.batch(ops)) {
            add("result", result.error()
                    .map(error -> (error.isOutcomeUnknown() ? "?" : "!") + error.kind().label())
                    .orElseGet(() -> field("op").equals("get") ? result.entry().value().orElse("absent") : "stored"));
        }
    }

    private FeedOptions feedOptions() {
        FeedOptions start = has("now") ? FeedOptions.FROM_NOW : FeedOptions.LISTING;
        start = has("cursor") ? FeedOptions.resuming(field("cursor")) : start;
        start = has("listing") ? start.withListingCursors() : start;
        return has("parts") ? start.part(Integer.parseInt(field("part")), Integer.parseInt(field("parts"))) : start;
    }

    private void next(Subscription<? extends FeedEvent<String, String>> follower) {
        FeedEvent<String, String> event = null;
        while (event == null) {
            try {
                event = follower.next();
            } catch (RondoException error) {
                if (!error.isRetryable() || has("stalls")) {
                    throw error;
                }
            }
        }
        if (event instanceof KeyState<String, String> state) {
            add("event", "key");
            add("key", state.key());
            add(state.entry());
        } else if (event instanceof FeedEvent.Listing<String, String> listing) {
            out.append(" event=listing cursor=").append(listing.cursor());
        } else if (event instanceof FeedEvent.Loaded<String, String> loaded) {
            out.append(" event=loaded cursor=").append(loaded.cursor());
        } else if (event instanceof FeedEvent.Progress<String, String> progress) {
            out.append(" event=progress cursor=").append(progress.cursor());
        } else {
            add("event", "reset");
        }
    }

    private void add(Entry<String> entry) {
        entry.values().forEach(value -> add("value", value));
        add("context", text(entry.version().toBytes()));
        entry.expiresAt().ifPresent(time -> add("expires", time.toEpochMilli()));
    }

    private void add(String name, Object value) {
        out.append(' ').append(name).append('=').append(
                URLEncoder.encode(value.toString(), ISO_8859_1).replace("+", "%20"));
    }

    private boolean has(String name) {
        return in.containsKey(name);
    }

    private String field(String name) {
        return has(name) ? in.get(name).get(0) : "";
    }

    private Duration millis(String name) {
        return Duration.ofMillis(Long.parseLong(field(name)));
    }

    private static String text(byte[] bytes) {
        return new String(bytes, ISO_8859_1);
    }
}
