package rondo.client;

import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Set;

/**
 * Decides which of several sites a client uses ("The choice of the site" in docs/spec/sites.md). It has no I/O or
 * clock.
 *
 * <p>An address does not prove which cluster answers at it, and a former primary may still claim its role. So:
 *
 * <ol>
 *   <li>The client moves only within the family: the clusters that links connect with the one at which it has started.
 *   <li>It moves only to a primary, and never to an earlier term.
 *   <li>Both hold once its cluster has had a link, and is no separate copy. Until then it gives way to any such primary.
 * </ol>
 */
final class SiteChoice {
    final List<Site> sites;
    final Set<Long> family = new HashSet<>();
    /** The site in use, and the last accepted report of its cluster. Both are null before the start. */
    Site current;
    Report accepted;

    /** What the HELLO_REPLY of a probe states. */
    record Report(long clusterId, Topology topology, NodeLimits limits, SiteFields fields) {
        List<Long> clusters() {
            List<Long> all = new ArrayList<>(fields.related());
            all.add(clusterId);
            return all;
        }

        boolean isSeparate() {
            return fields.facts().isSeparate();
        }
    }

    static final class Site {
        final List<Address> addresses;
        /** Null unless the latest probe has succeeded. */
        Report report;

        Site(List<Address> addresses) {
            this.addresses = addresses;
        }
    }

    SiteChoice(List<List<Address>> addresses) {
        sites = addresses.stream().map(Site::new).toList();
    }

    /** Returns the site at which the client may start, or null. */
    Site firstEligible() {
        Site first = null;
        for (Site site : sites) {
            if (site.report == null || site != sites.get(0) && site.report.fields.hasNeverHadALink()) {
                continue;
            }
            if (first == null || first.report.isSeparate() && !site.report.isSeparate()
                    || first.report.fields.isProvisional() && site.report.fields.isEstablished()) {
                first = site;
            }
        }
        return first;
    }

    /** Chooses the first site. Returns false if no report is eligible. */
    boolean start() {
        Site first = firstEligible();
        if (first != null) {
            choose(first);
            followTerms();
        }
        return first != null;
    }

    /** Takes a site's report, or null if its probe has failed. Returns true if the client must move. */
    boolean onProbe(Site site, Report report) {
        site.report = report;
        if (report == null || accepted == null) {
            return false;
        }
        // The current site may run on copies of the disks of the cluster that has answered.
        boolean isAtTwin = current.report != null && current.report.isSeparate() && !report.isSeparate();
        boolean isLater = report.clusterId == accepted.clusterId && report.topology.epoch >= accepted.topology.epoch;
        if (isLater && counts(report) && !isAtTwin) {
            accepted = report;
        }
        boolean hasGivenWay = giveWay();
        return followTerms() || hasGivenWay;
    }

    /** Says why the client would not move to a site that answers. Returns null if it would. */
    String objection(Site site) {
        if (site.report == null || accepted == null) {
            return null;
        }
        if (!counts(site.report)) {
            return "it is a separate copy of the data";
        }
        return family.contains(site.report.clusterId) ? null : "its cluster is not linked with the one in use";
    }

    /** False for a separate copy, which still has the number under which it was a site of the family. */
    private boolean counts(Report report) {
        return report != null && (!report.isSeparate() || accepted.isSeparate());
    }

    private boolean giveWay() {
        for (Site site : sites) {
            boolean isEstablished =
                    site.report != null && site.report.fields.isPrimary() && site.report.fields.isEstablished();
            if (isEstablished && accepted.fields.isProvisional()) {
                family.clear();
                choose(site);
                return true;
            }
        }
        return false;
    }

    private boolean followTerms() {
        growFamily();
        Site best = null;
        for (Site site : sites) {
            if (isCandidate(site.report) && (best == null || site.report.fields.outranks(best.report.fields))) {
                best = site;
            }
        }
        if (best != null) {
            choose(best);
        }
        return best != null;
    }

    private void growFamily() {
        for (int size = 0; size < family.size(); ) {
            size = family.size();
            for (Site site : sites) {
                if (counts(site.report) && site.report.clusters().stream().anyMatch(family::contains)) {
                    site.report.clusters().forEach(this::addToFamily);
                }
            }
        }
    }

    private boolean isCandidate(Report report) {
        SiteFields own = accepted.fields;
        return counts(report) && report.fields.isPrimary() && family.contains(report.clusterId)
                && report.clusterId != accepted.clusterId
                && (!report.fields.hasNeverHadALink() || own.related().contains(report.clusterId))
                && (report.fields.outranks(own) || report.fields.term() == own.term() && !own.isPrimary());
    }

    private void choose(Site site) {
        current = site;
        accepted = site.report;
        addToFamily(accepted.clusterId);
    }

    private void addToFamily(long clusterId) {
        if (family.size() < Limits.FAMILY_MAX) {
            family.add(clusterId);
        }
    }
}
