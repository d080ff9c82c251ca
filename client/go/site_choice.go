package rondo

import (
	"slices"
	"strings"
)

// siteChoice decides which of several sites a client uses ("The choice of the site" in docs/spec/sites.md). It has no
// I/O, clock or lock.
//
// An address does not prove which cluster answers at it, and a former primary may still claim its role. So:
//
//  1. The client moves only within the family: the clusters that links connect with the one at which it has started.
//  2. It moves only to a primary, and never to an earlier term.
//  3. Both hold once its cluster has had a link, and is no separate copy. Until then it gives way to any such primary.
//
// Nodes of version 0.4.0 state no role. The refusal of the current site names the primary instead.
type siteChoice struct {
	sites []listedSite
	// current is the index of the site in use, and accepted the last accepted report of its cluster. That is nil before
	// the start.
	current  int
	accepted *siteReport
	family   map[uint64]bool
}

type listedSite struct {
	addresses []string
	// report is nil unless the latest probe has succeeded.
	report *siteReport
	// named has the addresses of the primary according to a refusal. They count only for this site's next probe: the
	// roles may change again, and during a handover each site names the other.
	named []string
}

// firstEligible returns the site at which the client may start, or -1.
func (c *siteChoice) firstEligible() int {
	first := -1
	for index, site := range c.sites {
		if site.report == nil || index > 0 && site.report.hasNeverHadALink() {
			continue
		}
		if first < 0 {
			first = index
		}
		chosen := c.sites[first].report
		if chosen.isSeparate && !site.report.isSeparate || chosen.isProvisional() && site.report.isEstablished() {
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

// onRefusal takes the message with which the current site has refused a request as a standby.
func (c *siteChoice) onRefusal(message string) {
	_, list, _ := strings.Cut(message, " primary at ")
	var named []string
	for _, text := range strings.Split(list, ",") {
		if address, err := withPort(text); err == nil {
			named = append(named, address)
		}
	}
	c.setNamed(named)
}

// onProbe takes a site's report, or nil if its probe has failed. It returns true if the client must move.
func (c *siteChoice) onProbe(index int, report *siteReport) bool {
	site := &c.sites[index]
	named := site.named
	if site.report, site.named = report, nil; report == nil || c.accepted == nil {
		return false
	}
	// The current site may run on copies of the disks of the cluster that has answered.
	current := c.sites[c.current].report
	isAtTwin := current != nil && current.isSeparate && !report.isSeparate
	isLater := report.clusterID == c.accepted.clusterID && report.topology.epoch >= c.accepted.topology.epoch
	if isLater && c.counts(report) && !isAtTwin {
		c.accepted = report
	}
	hasGivenWay := c.giveWay()
	return c.followTerms() || hasGivenWay || c.followRefusal(index, named)
}

// objection says why the client would not move to a site that answers. It is empty if it would.
func (c *siteChoice) objection(index int) string {
	switch r := c.sites[index].report; {
	case r == nil || !r.hasRole || c.accepted == nil:
		return ""
	case !c.counts(r):
		return "it is a separate copy of the data"
	case c.accepted.hasRole && !c.family[r.clusterID]:
		return "its cluster is not linked with the one in use"
	}
	return ""
}

// counts is false for a separate copy, which still has the number under which it was a site of the family.
func (c *siteChoice) counts(r *siteReport) bool {
	return r != nil && (!r.isSeparate || c.accepted.isSeparate)
}

func (c *siteChoice) giveWay() bool {
	index := slices.IndexFunc(c.sites, func(site listedSite) bool {
		return site.report != nil && site.report.isPrimary && site.report.isEstablished()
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
	for index, site := range c.sites {
		if c.isCandidate(site.report) && (best < 0 || site.report.outranks(c.sites[best].report)) {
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
		for _, site := range c.sites {
			if c.counts(site.report) && slices.ContainsFunc(site.report.clusters(), isInFamily) {
				c.addToFamily(site.report.clusters()...)
			}
		}
	}
}

func (c *siteChoice) isCandidate(r *siteReport) bool {
	own := c.accepted
	return c.counts(r) && r.isPrimary && own.hasRole && c.family[r.clusterID] && r.clusterID != own.clusterID &&
		(r.outranks(own) || r.term == own.term && !own.isPrimary) &&
		(!r.hasNeverHadALink() || slices.Contains(own.related, r.clusterID))
}

func (c *siteChoice) followRefusal(index int, named []string) bool {
	r, addresses := c.sites[index].report, c.sites[index].addresses
	if index == c.current || r.clusterID == c.accepted.clusterID || r.hasRole && (c.accepted.hasRole || !r.isPrimary) {
		return false
	}
	isNamed := slices.ContainsFunc(named, func(address string) bool {
		return slices.Contains(addresses, address) || r.hasMemberAt(address)
	})
	if isNamed {
		c.choose(index)
	}
	return isNamed
}

func (c *siteChoice) choose(index int) {
	c.current, c.accepted = index, c.sites[index].report
	c.addToFamily(c.accepted.clusterID)
	c.setNamed(nil)
}

func (c *siteChoice) addToFamily(clusters ...uint64) {
	for _, clusterID := range clusters {
		if len(c.family) < familyMax {
			c.family[clusterID] = true
		}
	}
}

func (c *siteChoice) setNamed(addresses []string) {
	for index := range c.sites {
		c.sites[index].named = addresses
	}
}
