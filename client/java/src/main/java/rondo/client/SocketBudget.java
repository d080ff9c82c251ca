package rondo.client;

import static rondo.client.EventLoop.now;

import java.io.IOException;
import java.nio.channels.SocketChannel;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.concurrent.atomic.AtomicInteger;

/** Decides whether a client may open another connection ("Connections are bounded" in docs/spec/wire.md). */
final class SocketBudget {
    /** What a connection is for. The harder it is to do without, the more of the open files it may take. */
    enum Purpose {
        /** A further connection to a node. It only saves a hop inside that node. */
        SHORTCUT,
        /** Long polls, which nodes do not forward. */
        POLLS,
        /** The first connection to a node. */
        NODE
    }

    /** The cause of the error of a connection that has got no socket. Its node may be well. */
    static final class Shortage extends IOException {
        private static final long serialVersionUID = 1;

        Shortage(String reason) {
            super("no socket is available: " + reason);
        }
    }

    /** The connections of all clients, open or being opened. They share the limit of open files, and the heap. */
    private static final AtomicInteger OF_PROCESS = new AtomicInteger();
    private static final String OPEN_FILES = "Max open files";

    /** The limit of open files when the client was created, or less if the heap is too small for so many buffers. */
    private final int capacity;
    /** The bound that the program has set, or 0. */
    private final int chosen;
    private int ofClient;
    /** No shortcut is opened before this time. */
    private long shortUntil = now();

    SocketBudget(int chosen, boolean hasTls) {
        this.chosen = chosen;
        int bytesEach = hasTls ? Limits.HEAP_BYTES_PER_TLS_CONNECTION : Limits.HEAP_BYTES_PER_CONNECTION;
        long ofHeap = Runtime.getRuntime().maxMemory() / bytesEach;
        capacity = (int) Math.min(Math.min(openFilesLimit(), ofHeap), Integer.MAX_VALUE);
    }

    /** Opens a socket. That involves no other machine, so each failure is a shortage. */
    static SocketChannel openSocket() throws Shortage {
        try {
            return SocketChannel.open();
        } catch (IOException cause) {
            throw new Shortage(cause.getMessage());
        }
    }

    /** Returns the shortage if there is one. A resolver without a descriptor only reports an unknown name. */
    static Throwable shortageOr(Throwable failure) {
        try {
            Transport.close(openSocket());
            return failure;
        } catch (Shortage shortage) {
            return shortage;
        }
    }

    /** The part of the client's bound for a node that has {@code own} of {@code all} shards. */
    long share(int own, int all) {
        long bound = chosen != 0 ? chosen : Math.min(Limits.CONNECTIONS_MAX, capacity / 4);
        return bound * Math.max(own, 1) / Math.max(all, 1);
    }

    /** Counts a connection until {@link #release}, unless the process has too many for that purpose. */
    boolean admit(Purpose purpose) {
        int ceiling = ceiling(purpose);
        for (int open; (open = OF_PROCESS.get()) < ceiling; ) {
            if (OF_PROCESS.compareAndSet(open, open + 1)) {
                ofClient++;
                return true;
            }
        }
        return false;
    }

    void release() {
        OF_PROCESS.decrementAndGet();
        ofClient--;
    }

    /** Releases all connections of the client, after a recovery has closed them. */
    void releaseAll() {
        OF_PROCESS.addAndGet(-ofClient);
        ofClient = 0;
    }

    /** Explains why {@link #admit} has refused a connection. */
    Shortage refusal() {
        return new Shortage("the clients of this process use " + OF_PROCESS.get() + " of the " + capacity
                + " connections that its open files and its heap allow, and a watch or feed needs one for each shard"
                + " that it follows: raise `ulimit -n` or -Xmx");
    }

    /**
     * Returns an error if a feed of so many shards cannot have its connections, even alone, and else null. It would
     * otherwise take all that it can get, and retry the others without end.
     */
    RondoException checkFeed(int shards) {
        if (shards <= pollsMax()) {
            return null;
        }
        return new RondoException(ErrorKind.REJECTED, "a feed needs a connection to each of " + shards
                + " shards, and the open files and the heap of the process allow " + pollsMax()
                + ": raise `ulimit -n` to " + 2 * shards + ", or -Xmx");
    }

    /** Notes that the system has refused a socket. */
    void onShortage() {
        shortUntil = now() + Limits.SHORTAGE_PAUSE;
    }

    private int ceiling(Purpose purpose) {
        if (purpose == Purpose.NODE) {
            return ofClient < Limits.CONNECTIONS_GRANTED ? Integer.MAX_VALUE : capacity / 8 * 7;
        }
        if (purpose == Purpose.SHORTCUT && now() < shortUntil) {
            return 0;
        }
        return purpose == Purpose.SHORTCUT && chosen == 0 ? capacity / 4 : pollsMax();
    }

    private int pollsMax() {
        return capacity / 4 * 3;
    }

    /** The JDK states the limit only in its management modules, which a program's image may lack. */
    private static long openFilesLimit() {
        try {
            for (String line : Files.readAllLines(Path.of("/proc/self/limits"))) {
                if (line.startsWith(OPEN_FILES)) {
                    return Long.parseLong(line.substring(OPEN_FILES.length()).strip().split(" ")[0]);
                }
            }
        } catch (IOException | NumberFormatException | SecurityException unknown) {
            // Only Linux has the file.
        }
        return Limits.OPEN_FILES_ASSUMED;
    }
}
