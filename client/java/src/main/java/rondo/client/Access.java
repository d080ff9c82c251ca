package rondo.client;

import java.io.IOException;
import java.net.InetAddress;
import java.net.UnknownHostException;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.Callable;
import java.util.function.Supplier;
import javax.net.ssl.SSLContext;

/** The sources of what a new connection needs. Each may block. All but the resolver may be null. */
record Access(Callable<Credentials> login, Supplier<SSLContext> tls, Dialer dialer, Resolver resolver) {
    interface Resolver {
        InetAddress[] resolve(String host) throws UnknownHostException;
    }

    /**
     * What the sources have returned.
     *
     * @param login USER:PASSWORD, or empty
     * @param tls null without TLS
     * @param addresses empty with a dialer
     */
    record Details(byte[] login, SSLContext tls, List<InetAddress> addresses) {}

    /** The password and the authorities come last, so that a slow resolver does not outdate them. */
    Details lookUp(Address address) throws IOException {
        List<InetAddress> addresses = dialer != null ? List.of() : resolve(address.host());
        return new Details(login == null ? new byte[0] : logIn().encoded, tls == null ? null : tls.get(), addresses);
    }

    private List<InetAddress> resolve(String host) throws IOException {
        try {
            return List.of(resolver.resolve(host)).stream().distinct().limit(Limits.ADDRESSES_MAX).toList();
        } catch (UnknownHostException unknown) {
            throw new IOException("the host name is unknown", unknown);
        }
    }

    private Credentials logIn() throws IOException {
        try {
            return Objects.requireNonNull(login.call(), "it has returned null");
        } catch (Exception thrown) {
            // The message of the cause may quote the secret that the callback has failed to parse.
            IOException failure = new IOException("the login callback has thrown " + thrown.getClass().getName());
            failure.setStackTrace(thrown.getStackTrace());
            throw failure;
        }
    }
}
