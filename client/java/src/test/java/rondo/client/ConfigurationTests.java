package rondo.client;

import static rondo.client.AllTests.await;
import static rondo.client.AllTests.connect;
import static rondo.client.AllTests.expect;
import static rondo.client.AllTests.expectError;
import static rondo.client.AllTests.onThread;

import java.io.IOException;
import java.io.PrintWriter;
import java.io.StringWriter;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import javax.net.ssl.SSLContext;

/** URLs, variables and CA files. */
final class ConfigurationTests {
    private final Path authority;

    ConfigurationTests(Path clients) {
        authority = clients.resolve("conformance/scenarios/other-ca.pem");
    }

    static String traceOf(Throwable error) {
        StringWriter trace = new StringWriter();
        error.printStackTrace(new PrintWriter(trace));
        return trace.toString();
    }

    public void aUrlHasALoginSeveralHostsAndParameters() {
        ClientUrl url = new ClientUrl("rondo://sh%6Fp:a+b:c@d%2F%c3%a4@n_1,[::1]:2/?cacert=/a%20b&rack=x&timeout=1.5s");
        expect(List.of("shop", "a+b:c@d/\u00e4", List.of("n_1", "[::1]:2"), "/a b", "x", Duration.ofMillis(1500)),
                List.of(url.user, url.password, url.sites.get(0), url.caFile(), url.rack(), url.timeout()));
        expect(List.of(false, true), List.of(url.hasTls, new ClientUrl("rondos://n1").hasTls));
        expect(List.of(List.of("a", "b"), List.of("c:1")), new ClientUrl("rondo://shop:;@a,b;c:1").sites);
        Map.of("250ms", 250L, "1m", 60_000L, "1s500ms", 1500L).forEach(
                (text, millis) -> expect(millis, new ClientUrl("rondo://n1?timeout=" + text).timeout().toMillis()));
    }

    public void anInvalidUrlOrAddressIsRefusedWithoutItsPassword() {
        for (String rest : List.of("@n1?racks=x", "@n1?rack", "@n1?rack=", "@n1?rack=x&rack=y", "@n1?timeout=5",
                "@n1?timeout=0s", "@n1?timeout=2m", "@n1?timeout=-1s", "@n1/default", "@n1#x", "@", "@n1,", "@n1:x", "",
                "%@n1", "%zz@n1", "%ff@n1", "/x@n1", "?x=y@n1", "#@n1", "@n1?cacert=/no/such/file", "@n1?cacert=%00",
                "x".repeat(256) + "@n1", "@n1;", ";n1")) {
            expectRefusal(() -> Configuration.ofUrl("rondo://shop:secret" + rest, Map.of()));
        }
        for (String url : List.of("redis://shop:secret@n1", "shop:secret@n1", "rondo://:secret@n1", "rondo://secret@n1",
                "rondo://n1?password=secret", "rondo://shop:1?secret=@n1")) {
            expectRefusal(() -> Configuration.ofUrl(url, Map.of()));
            expectRefusal(() -> RondoClient.builder(url));
            expectRefusal(() -> Configuration.ofEnvironment(Map.of("RONDO_ADDR", url)));
        }
        for (String sites : List.of("a;", "a; ;b", "shop:1;secret@a", "a;b;c;d;e;f;g;h;i;j")) {
            expectRefusal(() -> Configuration.ofEnvironment(Map.of("RONDO_SITES", sites)));
        }
        expectRefusal(() -> RondoClient.builder("secret@n1"));
        expectRefusal(() -> Configuration.ofEnvironment(Map.of("RONDO_PASSWORD", "secret")));
        expectRefusal(() -> Configuration.ofEnvironment(Map.of("RONDO_USER", "shop", "RONDO_PASSWORD", " ")));
        expectRefusal(() -> Configuration.ofEnvironment(Map.of("RONDO_CACERT", "/no/such/file")));
        expect("Credentials[user=shop]", Credentials.of("shop", "secret").toString());
    }

    public void aUrlAndTheEnvironmentConfigureAClient() throws IOException {
        try (ScriptedNode node = new ScriptedNode()) {
            String at = node.address();
            connect(RondoClient.fromUrl("rondo://a:1%40@" + at)).close();
            connect(Configuration.ofUrl("rondo://b@" + at, Map.of("RONDO_PASSWORD", "2"))).close();
            connect(Configuration.ofEnvironment(Map.of("RONDO_ADDR", " " + at + ", ", "RONDO_USER", "c",
                    "RONDO_PASSWORD", "3\n", "RONDO_CACERT", ""))).close();
            expect(List.of("a:1@", "b:2", "c:3"), node.logins.stream().distinct().toList());
            // The delay fits into the default timeout, but not into that of the URL.
            node.script = it -> node.items() > 1 ? node.normal(it) : ScriptedNode.refusal(ErrorKind.BUSY, 3000);
            try (RondoClient client = RondoClient.fromUrl("rondo://" + at + "?timeout=3s").connect()) {
                expectError(ErrorKind.BUSY, () -> client.keyspace("default").get("k"));
            }
        }
    }

    public void theSchemeRondosAndACaFileEnableTls() throws IOException {
        try (ServerSocket listener = new ServerSocket(0, 0, InetAddress.getByName("127.0.0.1"))) {
            String at = "127.0.0.1:" + listener.getLocalPort();
            for (RondoClient.Builder builder : List.of(RondoClient.fromUrl("rondos://" + at),
                    RondoClient.fromUrl("rondo://" + at + "?cacert=" + authority),
                    Configuration.ofEnvironment(Map.of("RONDO_ADDR", at, "RONDO_CACERT", authority.toString())))) {
                var client = onThread(builder::connect);
                try (Socket connection = listener.accept()) {
                    expect(0x16, connection.getInputStream().read());
                }
                expectError(ErrorKind.UNREACHABLE, () -> await(client));
            }
        }
    }

    public void aCaFileIsReadAgainAndKeepsItsContentWhileItIsUnusable() throws IOException {
        Path file = Files.createTempFile("rondo-ca", ".pem");
        try {
            String pem = Files.readString(authority);
            Files.writeString(file, pem);
            CaFile authorities = new CaFile(file);
            SSLContext first = authorities.current();
            Files.writeString(file, "");
            expect(first, authorities.current());
            Files.writeString(file, pem + pem);
            expect(false, first == authorities.current());
        } finally {
            Files.delete(file);
        }
    }

    private static void expectRefusal(Runnable configure) {
        String trace = traceOf(expectError(ErrorKind.BAD_INPUT, configure));
        expect(List.of(), trace.lines().filter(line -> line.contains("secret")).toList());
    }
}
