package rondo.client;

import java.io.IOException;
import java.io.InputStream;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.zip.CRC32C;

/** A cluster of one node that stores nothing. Each key has the same value, and each write succeeds. */
final class ScriptedNode implements AutoCloseable {
    final List<Received> received = new CopyOnWriteArrayList<>();
    /** USER:PASSWORD of each HELLO. */
    final List<String> logins = new CopyOnWriteArrayList<>();
    /** The body of each data request. */
    final List<byte[]> bodies = new CopyOnWriteArrayList<>();
    volatile byte[] lastHello;
    volatile long clusterId = 7;
    volatile long epoch = 1;
    /** That of the keyspace {@code default}. */
    volatile int policy = 1;
    /** Follows the topology in a HELLO_REPLY. Null leaves each HELLO without a reply. */
    volatile byte[] helloEnd = SiteTests.helloEnd(SiteFields.PRIMARY, 0, clusterId);
    volatile String advertised;
    volatile byte[] value = {'v'};
    /** Decides on each data request. It runs on the connection's thread, so blocking stops the reading. */
    volatile Script script = this::normal;

    private final ServerSocket listener;
    private final List<Socket> connections = new CopyOnWriteArrayList<>();

    record Received(Opcode opcode, int items) {}

    record Response(int opcode, Encoder body) {}

    interface Script {
        /** Returns null to send nothing. An exception closes the connection. */
        Response respond(Received request) throws IOException;
    }

    ScriptedNode() throws IOException {
        this("127.0.0.1", 0);
    }

    ScriptedNode(String host, int port) throws IOException {
        listener = new ServerSocket(port, 0, InetAddress.getByName(host));
        advertised = address();
        Workers.daemon("node", this::accept).start();
    }

    static Response refusal(ErrorKind kind, int delayMillis) {
        return new Response(Opcode.DATA_REPLY, refuse(new Encoder(), kind, delayMillis));
    }

    /** An ERROR with code 10, which leaves the connection open. */
    static Response rejection(String message) {
        return new Response(Opcode.ERROR, new Encoder().u32(10).u16(message.length()).bytes(Codec.utf8(message)));
    }

    int port() {
        return listener.getLocalPort();
    }

    String address() {
        return listener.getInetAddress().getHostAddress() + ":" + port();
    }

    int items() {
        return received.stream().mapToInt(Received::items).sum();
    }

    Response normal(Received request) {
        return partly(request, request.items, null, 0);
    }

    /** Answers the first items of a request, and refuses the others. */
    Response partly(Received request, int answered, ErrorKind kind, int delayMillis) {
        Encoder body = request.items > 1 ? new Encoder().u32(request.items) : new Encoder();
        for (int item = 0; item < request.items; item++) {
            if (item >= answered) {
                refuse(body, kind, delayMillis);
            } else if (request.opcode.isWrite()) {
                body.u64(request.opcode.isChange() ? Answer.CHANGED : Answer.STORED).u64(1).u64(0).u64(0);
            } else {
                body.u64(Answer.FOUND).u64(1).u64(0).u32(0).u32(1).sized(value);
            }
        }
        return new Response(request.opcode.reply, body);
    }

    void disconnect() throws IOException {
        for (Socket connection : connections) {
            connection.close();
        }
    }

    @Override
    public void close() throws IOException {
        listener.close();
        disconnect();
    }

    private static Encoder refuse(Encoder body, ErrorKind kind, int delayMillis) {
        return body.u16(Answer.REFUSED).u16(kind.ordinal() + 1).u32(delayMillis).bytes(new byte[24]);
    }

    private void accept() {
        try {
            while (true) {
                Socket connection = listener.accept();
                connections.add(connection);
                Workers.daemon("node", () -> serve(connection)).start();
            }
        } catch (IOException closed) {
            // The test has ended.
        }
    }

    private void serve(Socket connection) {
        try (connection) {
            connection.setTcpNoDelay(true);
            InputStream in = connection.getInputStream();
            for (byte[] header; (header = in.readNBytes(Frames.HEADER_BYTES)).length == Frames.HEADER_BYTES; ) {
                int code = header[3];
                Opcode opcode = Arrays.stream(Opcode.values()).filter(it -> it.code == code).findAny().orElseThrow();
                Response response = respond(opcode, in.readNBytes((int) Decoder.number(header, 4, 4)));
                if (response != null) {
                    connection.getOutputStream().write(frame(response, Decoder.number(header, 8, 4)));
                }
            }
        } catch (IOException closed) {
            // One side has closed the connection.
        }
    }

    private Response respond(Opcode opcode, byte[] body) throws IOException {
        Encoder out = new Encoder();
        switch (opcode) {
            case HELLO -> {
                int login = 8 + body[5];
                byte[] end = helloEnd;
                lastHello = body;
                logins.add(new String(body, login, (int) Decoder.number(body, 6, 2), StandardCharsets.UTF_8));
                out.u32(Connection.VERSION_MAX).u32(1).u32(1).u64(clusterId).u64(1000);
                List.of(8 << 20, 4096, 1 << 20, 16448, 1024, 1024, 60_000).forEach(out::u32);
                topology(text(out, "n1"));
                return end == null ? null : new Response(opcode.reply, out.bytes(end));
            }
            case PING -> out.u64(1000);
            case TOPOLOGY -> topology(out);
            default -> {
                boolean isBatch = opcode.reply == Opcode.BATCH_GET.reply;
                Received request = new Received(opcode, isBatch ? (int) Decoder.number(body, 8 + 8 * body[2], 4) : 1);
                bodies.add(body);
                received.add(request);
                return script.respond(request);
            }
        }
        return new Response(opcode.reply, out);
    }

    private void topology(Encoder out) {
        topology(out, epoch, advertised, policy);
    }

    static void topology(Encoder out, long epoch, String advertised, int policy) {
        out.u64(epoch).u16(1).u16(1).u16(1).bytes(new byte[18]).u32(1).u32(1);
        text(text(text(out, "n1"), ""), advertised);
        text(out.u32(1).u8(policy), "default").bytes(new byte[16]).u32(0);
    }

    static Encoder text(Encoder out, String text) {
        return out.u8(text.length()).bytes(Codec.utf8(text));
    }

    private static byte[] frame(Response response, long id) {
        Encoder out = new Encoder().u16(0x4452).u8(1).u8(response.opcode).u32(response.body.size).u32(id).u32(0);
        CRC32C crc = new CRC32C();
        crc.update(out.array, 0, out.size);
        crc.update(response.body.array, 0, response.body.size);
        return out.u32(crc.getValue()).bytes(response.body.toArray()).toArray();
    }
}
