package rondo.client;

import static rondo.client.RondoException.check;

import java.nio.file.InvalidPathException;
import java.nio.file.Path;
import java.security.NoSuchAlgorithmException;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.stream.Stream;
import javax.net.ssl.SSLContext;

/** Prepares a builder from a URL or from the variables that rondo's commands use. */
final class Configuration {
    private static final String ADDRESSES = "RONDO_ADDR";
    private static final String SITES = "RONDO_SITES";
    private static final String USER = "RONDO_USER";
    private static final String PASSWORD = "RONDO_PASSWORD";
    private static final String CA_FILE = "RONDO_CACERT";

    private Configuration() {}

    static RondoClient.Builder ofUrl(String text, Map<String, String> environment) {
        ClientUrl url = new ClientUrl(text);
        RondoClient.Builder builder = builderOf(url.sites);
        if (url.user != null) {
            String password = url.password != null ? url.password : variable(environment, PASSWORD);
            check(password != null, "the URL has a user without a password: add it, or set %s", PASSWORD);
            builder.login(url.user, password);
        }
        if (url.caFile() != null) {
            builder.caFile(path(url.caFile()));
        } else if (url.hasTls) {
            builder.tls(defaultTls());
        }
        if (url.rack() != null) {
            builder.rack(url.rack());
        }
        return url.timeout() == null ? builder : builder.timeout(url.timeout());
    }

    static RondoClient.Builder ofEnvironment(Map<String, String> environment) {
        String sites = variable(environment, SITES);
        Stream<String> lists = sites != null
                ? Arrays.stream(sites.split(";", -1))
                : Stream.of(Objects.requireNonNullElse(variable(environment, ADDRESSES), "127.0.0.1"));
        RondoClient.Builder builder = builderOf(
                lists.map(list -> Arrays.stream(list.split(",")).filter(part -> !part.isBlank()).toList()).toList());
        String user = variable(environment, USER);
        String password = variable(environment, PASSWORD);
        check((user == null) == (password == null), "%s is missing: a login needs a user and a password",
                user == null ? USER : PASSWORD);
        if (user != null) {
            builder.login(user, password);
        }
        String caFile = variable(environment, CA_FILE);
        return caFile == null ? builder : builder.caFile(path(caFile));
    }

    private static RondoClient.Builder builderOf(List<List<String>> sites) {
        RondoClient.Builder builder = RondoClient.builder(sites.get(0).toArray(String[]::new));
        sites.stream().skip(1).forEach(site -> builder.site(site.toArray(String[]::new)));
        return builder;
    }

    /** An empty variable counts as unset. Secrets that come from files often end with a line break. */
    private static String variable(Map<String, String> environment, String name) {
        String value = environment.getOrDefault(name, "").strip();
        return value.isEmpty() ? null : value;
    }

    private static Path path(String text) {
        try {
            return text.startsWith("~/") ? Path.of(System.getProperty("user.home"), text.substring(2)) : Path.of(text);
        } catch (InvalidPathException cause) {
            throw new RondoException(ErrorKind.BAD_INPUT, "cannot use the CA file", cause);
        }
    }

    private static SSLContext defaultTls() {
        try {
            return SSLContext.getDefault();
        } catch (NoSuchAlgorithmException cause) {
            throw new RondoException(ErrorKind.BAD_INPUT, "cannot use the JVM's trust store", cause);
        }
    }
}
