package rondo.client;

import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;

/**
 * A client's use of one cluster, from the start or a move to another site until the next move.
 *
 * <p>Each peer belongs to one stay. Epochs, positions and the states of nodes of different clusters cannot be compared,
 * so code that holds one of them checks its stay. No request is begun, and no topology adopted, at one that has ended.
 */
final class Stay {
    /** The bit that an offset sets in the {@code since} of a change. */
    static final long VALID_AT_ALL_SITES = 1L << 63;

    /** The listed addresses of the site. */
    final List<Address> addresses;
    /** True for the stay of a probe, whose connections accept any cluster, and close after the handshake. */
    final boolean isProbe;
    /** The client uses no node of another cluster. */
    long clusterId;
    /** Makes an epoch of this cluster valid at all sites. It is 0 unless the client has several. */
    long sinceOffset;
    /** Null unless this site has taken over by a switch. */
    SiteFields.FeedHandover feeds;
    boolean hasEnded;
    /** They run once, when the stay ends. The limits of calls bound them. */
    final Set<Runnable> waiting = new LinkedHashSet<>();

    Stay(List<Address> addresses, boolean isProbe) {
        this.addresses = addresses;
        this.isProbe = isProbe;
    }

    void end(EventLoop loop) {
        hasEnded = true;
        waiting.forEach(loop::defer);
        waiting.clear();
    }

    /** Runs a task once: at that time, or when the stay ends, whichever is first. */
    void scheduleUntilEnd(EventLoop loop, long at, Runnable task) {
        if (hasEnded) {
            loop.schedule(EventLoop.now(), task);
            return;
        }
        var once = new Runnable() {
            EventLoop.Timer timer;

            @Override
            public void run() {
                if (timer != null) {
                    loop.cancel(timer);
                    timer = null;
                    waiting.remove(this);
                    task.run();
                }
            }
        };
        once.timer = loop.schedule(at, once);
        waiting.add(once);
    }
}
