package rondo

import "slices"

// siteChoice decides which of several sites a client uses ("The choice of the site" in docs/spec/sites.md). It has no
// I/O, clock or lock.
//
// An address does not prove which cluster answers at it, and a former primary may still claim its role. So:
//
//  1. The client moves only within the family: the clusters that links connect with the one at which it has started.
//  2. It moves only to a primary, and never to an earlier term.
//  3. Both hold once its cluster has had a link, and is no separate copy. Until then it gives way to any such primary.
type siteChoice struct {
	// reports has an element for each site. It is nil unless the latest probe has succeeded.
	reports []*siteReport
	// current is the index of the site in use, and accepted the last accepted report of its cluster. That is nil before
	// the start.
	current  int
	accepted *siteReport
	family   map[uint64]bool
}

// firstEligible returns the site at which the client may start, or -1.
func (c *siteChoice) firstEligible() int {
	first := -1
	for index, report := range c.reports {
		if report == nil || index > 0 && report.hasNeverHadALink() {
			continue
		}
		if first < 0 {
			first = index
		}
		chosen := c.reports[first]
		if chosen.isSeparate && !report.isSeparate || chosen.isProvisional() && report.isEstablished() {
			first = index
		}
	}
	return first
}

// start chooses the first site. It returns false if no report is eligible.
func (c *siteChoice) start() bool {
	index := c.firstEligible()
	if index < 0 {
		return false
	}
	c.family = map[uint64]bool{}
	c.choose(index)
	c.followTerms()
	return true
}

// onProbe takes a site's report, or nil if its probe has failed. It returns true if the client must move.
func (c *siteChoice) onProbe(index int, report *siteReport) bool {
	c.reports[index] = report
	if report == nil || c.accepted == nil {
		return false
	}
	// The current site may run on copies of the disks of the cluster that has answered.
	current := c.reports[c.current]
	isAtTwin := current != nil && current.isSeparate && !report.isSeparate
	isLater := report.clusterID == c.accepted.clusterID && report.topology.epoch >= c.accepted.topology.epoch
	if isLater && c.counts(report) && !isAtTwin {
		c.accepted = report
	}
	hasGivenWay := c.giveWay()
	return c.followTerms() || hasGivenWay
}

// objection says why the client would not move to a site that answers. It is empty if it would.
func (c *siteChoice) objection(index int) string {
	switch r := c.reports[index]; {
	case r == nil || c.accepted == nil:
		return ""
	case !c.counts(r):
		return "it is a separate copy of the data"
	case !c.family[r.clusterID]:
		return "its cluster is not linked with the one in use"
	}
	return ""
}

// counts is false for a separate copy, which still has the number under which it was a site of the family.
func (c *siteChoice) counts(r *siteReport) bool {
	return r != nil && (!r.isSeparate || c.accepted.isSeparate)
}

func (c *siteChoice) giveWay() bool {
	index := slices.IndexFunc(c.reports, func(report *siteReport) bool {
		return report != nil && report.isPrimary && report.isEstablished()
	})
	if index < 0 || !c.accepted.isProvisional() {
		return false
	}
	c.family = map[uint64]bool{}
	c.choose(index)
	return true
}

func (c *siteChoice) followTerms() bool {
	c.growFamily()
	best := -1
	for index, report := range c.reports {
		if c.isCandidate(report) && (best < 0 || report.outranks(c.reports[best])) {
			best = index
		}
	}
	if best >= 0 {
		c.choose(best)
	}
	return best >= 0
}

func (c *siteChoice) growFamily() {
	isInFamily := func(clusterID uint64) bool { return c.family[clusterID] }
	for size := 0; size < len(c.family); {
		size = len(c.family)
		for _, report := range c.reports {
			if c.counts(report) && slices.ContainsFunc(report.clusters(), isInFamily) {
				c.addToFamily(report.clusters()...)
			}
		}
	}
}

func (c *siteChoice) isCandidate(r *siteReport) bool {
	own := c.accepted
	return c.counts(r) && r.isPrimary && c.family[r.clusterID] && r.clusterID != own.clusterID &&
		(r.outranks(own) || r.term == own.term && !own.isPrimary) &&
		(!r.hasNeverHadALink() || slices.Contains(own.related, r.clusterID))
}

func (c *siteChoice) choose(index int) {
	c.current, c.accepted = index, c.reports[index]
	c.addToFamily(c.accepted.clusterID)
}

func (c *siteChoice) addToFamily(clusters ...uint64) {
	for _, clusterID := range clusters {
		if len(c.family) < familyMax {
			c.family[clusterID] = true
		}
	}
}
