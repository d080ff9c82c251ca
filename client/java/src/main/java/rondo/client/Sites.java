package rondo.client;

import static rondo.client.EventLoop.now;

import java.lang.System.Logger.Level;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Collectors;
import rondo.client.Request.Reply;

/**
 * Probes the sites of a client that has several, and moves the client as {@link SiteChoice} decides. Each site is
 * probed by itself, so one that hangs does not delay the reports of the others.
 */
final class Sites {
    private final Cluster cluster;
    private final SiteChoice choice;
    private final List<Prober> probers;
    /** The call that waits for the first site. */
    private CompletableFuture<Void> starting;
    private EventLoop.Timer grace;
    /** The site of the last complete move. It differs from the choice only after a failed turn of the loop. */
    private SiteChoice.Site movedTo;

    /** Runs the probes of one site, one at a time. */
    private final class Prober {
        final SiteChoice.Site site;
        /** The error of the latest probe, or null. */
        RondoException failure;
        private final List<Address> order;
        /** The timer of the next probe. It is null during a probe. */
        private EventLoop.Timer timer;
        private boolean isWanted;
        private long began;
        /** The cause of the problem that was last logged. */
        private String warned = "";

        Prober(SiteChoice.Site site) {
            this.site = site;
            order = new ArrayList<>(site.addresses);
        }

        /** Its peers are new, so a probe inherits no state of a node. */
        void probe() {
            timer = null;
            isWanted = false;
            began = now();
            List<Peer> seeds = cluster.seedsOf(new Stay(List.copyOf(order), true));
            Collections.rotate(order, -1);
            cluster.hello(seeds, () -> false, this::onReply);
        }

        void probeSoon() {
            if (!isWanted && timer != null) {
                cluster.loop.cancel(timer);
                timer = cluster.loop.schedule(began + Limits.SITE_PROBE_GAP, this::probe);
            }
            isWanted = true;
        }

        private void onReply(Reply<Void> reply) {
            if (cluster.calls.isClosed) {
                return;
            }
            long pause = isWanted ? Limits.SITE_PROBE_GAP : Limits.SITE_PROBE_INTERVAL;
            timer = cluster.loop.schedule(began + pause, this::probe);
            failure = reply.error();
            onProbe(site, failure == null ? reply.connection().report : null);
            if (choice.accepted != null) {
                probers.forEach(Prober::warn);
            }
        }

        /** Says why the client cannot use the site. It is empty if it can. */
        String problem() {
            String why = failure != null ? failure.getMessage() : choice.objection(site);
            return why == null ? "" : "the client cannot use site " + (choice.sites.indexOf(site) + 1) + ": " + why;
        }

        private void warn() {
            String problem = problem();
            // The nodes of a site that is down differ only in their addresses.
            String cause = problem.substring(problem.lastIndexOf(": ") + 1);
            if (!problem.isEmpty() && !cause.equals(warned)) {
                Log.write(Level.WARNING, problem, null);
            }
            warned = cause;
        }
    }

    Sites(Cluster cluster, List<List<Address>> addresses) {
        this.cluster = cluster;
        choice = new SiteChoice(addresses);
        probers = choice.sites.stream().map(Prober::new).toList();
    }

    /** Begins the probes, and completes the future when the client has its first site. */
    void start(CompletableFuture<Void> future) {
        starting = future;
        probers.forEach(Prober::probe);
    }

    /** Takes the refusal of a standby. */
    void onRefusal(Stay from) {
        if (from.hasEnded) {
            return;
        }
        probers.forEach(Prober::probeSoon);
    }

    /** The problems of the sites, as an ending for the message of a standby. */
    String problems() {
        return probers.stream().map(Prober::problem).filter(problem -> !problem.isEmpty())
                .map(problem -> "; " + problem).collect(Collectors.joining());
    }

    /** Takes the error of an attempt at the current site, which may be lost. */
    void onFailure(RondoException error) {
        if (error.kind().retry == ErrorKind.Retry.ELSEWHERE || error.isOtherCluster()) {
            probers.forEach(Prober::probeSoon);
        }
    }

    boolean isInFamily(long clusterId) {
        return choice.family.contains(clusterId);
    }

    /** Replaces the probes and timers that a recovery of the loop has ended. */
    void recover() {
        if (choice.current != movedTo) {
            move();
        }
        probers.forEach(Prober::probe);
    }

    private void onProbe(SiteChoice.Site site, SiteChoice.Report report) {
        if (choice.onProbe(site, report)) {
            move();
            Log.write(Level.INFO, "the client has moved to the primary at " + choice.current.addresses, null);
        } else if (movedTo != null) {
            cluster.stay.sinceOffset = choice.accepted.fields().sinceOffset();
        } else if (probers.stream().allMatch(prober -> prober.site.report != null || prober.failure != null)) {
            endStart();
        } else if (grace == null && choice.firstEligible() != null) {
            grace = cluster.loop.schedule(now() + Limits.SITE_START_GRACE, this::endStart);
        }
    }

    private void endStart() {
        cluster.loop.cancel(grace);
        grace = null;
        if (choice.start()) {
            move();
            probers.forEach(Prober::warn);
            starting.complete(null);
        } else if (probers.get(0).failure != null) {
            starting.completeExceptionally(probers.get(0).failure);
        }
    }

    private void move() {
        cluster.moveTo(choice.current.addresses, choice.accepted);
        movedTo = choice.current;
    }
}
