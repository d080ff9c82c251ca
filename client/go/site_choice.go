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
	for index, site := range c.sites {
		if site.report != nil && (index == 0 || !site.report.hasNeverHadALink()) {
			return index
		}
	}
	return -1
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
	if report.clusterID == c.accepted.clusterID && report.topology.epoch >= c.accepted.topology.epoch {
		c.accepted = report
	}
	return c.followTerms() || c.followRefusal(index, named)
}

func (c *siteChoice) followTerms() bool {
	c.growFamily()
	best := -1
	for index, site := range c.sites {
		if c.isCandidate(site.report) && (best < 0 || site.report.term > c.sites[best].report.term) {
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
			if site.report != nil && slices.ContainsFunc(site.report.clusters(), isInFamily) {
				c.addToFamily(site.report.clusters()...)
			}
		}
	}
}

func (c *siteChoice) isCandidate(r *siteReport) bool {
	own := c.accepted
	return r != nil && r.isPrimary && own.hasRole && c.family[r.clusterID] && r.clusterID != own.clusterID &&
		(r.term > own.term || r.term == own.term && !own.isPrimary)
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
