package rondo

import (
	"context"
	"slices"
	"sync"
	"time"
)

// sites probes the sites of a client that has several, and moves the client as siteChoice decides. Each site has a
// goroutine, so one that hangs does not delay the reports of the others.
type sites struct {
	client *Client
	// addresses and wanted have an element for each site. A signal in wanted asks for its next probe.
	addresses [][]string
	wanted    []chan struct{}
	// probed has capacity for one signal that a probe has ended.
	probed chan struct{}

	// mu is taken before that of the client.
	mu     sync.Mutex
	choice siteChoice
	// failures has the error of each site's latest probe.
	failures []*Error
	movedAt  time.Time
}

func newSites(c *Client, addresses [][]string) *sites {
	s := &sites{client: c, addresses: addresses, probed: make(chan struct{}, 1)}
	for _, site := range addresses {
		s.wanted, s.failures = append(s.wanted, make(chan struct{}, 1)), append(s.failures, nil)
		s.choice.sites = append(s.choice.sites, listedSite{addresses: site})
	}
	return s
}

// start begins the probes, and returns when the client has its first site.
func (s *sites) start(ctx context.Context) *Error {
	if ctx.Err() != nil {
		return notSent(ctx)
	}
	for index := range s.addresses {
		s.client.spawn(func() { s.keepProbing(index) })
	}
	s.awaitReports(ctx)
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.choice.start():
		s.client.moveTo(s.addresses[s.choice.current], s.choice.accepted)
		return nil
	case s.failures[0] != nil:
		return s.failures[0]
	}
	return &Error{Kind: ErrUnreachable, Address: s.addresses[0][0], message: "cannot connect", cause: ctx.Err()}
}

func (s *sites) awaitReports(ctx context.Context) {
	var graceEnded <-chan time.Time
	for {
		select {
		case <-s.probed:
		case <-graceEnded:
			return
		case <-ctx.Done():
			return
		}
		hasAll, hasEligible := s.progress()
		if hasAll {
			return
		}
		if hasEligible && graceEnded == nil {
			graceEnded = time.After(siteStartGrace)
		}
	}
}

func (s *sites) progress() (hasAll, hasEligible bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	hasAll = true
	for index, site := range s.choice.sites {
		hasAll = hasAll && (site.report != nil || s.failures[index] != nil)
	}
	return hasAll, s.choice.firstEligible() >= 0
}

func (s *sites) keepProbing(index int) {
	c, addresses := s.client, s.addresses[index]
	for first := 0; ; first = (first + 1) % len(addresses) {
		began := time.Now()
		report, err := c.probeSite(slices.Concat(addresses[first:], addresses[:first]))
		if c.life.Err() != nil {
			return
		}
		if err != nil {
			c.log.Debug("rondo: cannot probe a site", "site", index+1, "error", err)
		}
		if to := s.onProbe(index, report, err); to >= 0 {
			c.log.Info("rondo: the client has moved to the primary", "site", to+1, "addresses", s.addresses[to])
		}
		if !c.sleep(c.life, siteProbeGap-time.Since(began)) ||
			!c.sleepUnless(c.life, s.wanted[index], siteProbeInterval-time.Since(began)) {
			return
		}
	}
}

// probeSite returns the report of the first node that answers. Its peers are new, so it inherits no state of a node.
func (c *Client) probeSite(addresses []string) (*siteReport, *Error) {
	probe := c.newStay(addresses)
	probe.isProbe = true
	r := c.hello(c.life, probe)
	if r.err != nil {
		return nil, r.err
	}
	return r.slot.conn.report, nil
}

// onProbe returns the site to which it has moved the client, or -1.
func (s *sites) onProbe(index int, report *siteReport, err *Error) int {
	defer signal(s.probed)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failures[index] = err
	if s.choice.onProbe(index, report) {
		s.client.moveTo(s.addresses[s.choice.current], s.choice.accepted)
		s.movedAt = time.Now()
		return s.choice.current
	}
	if accepted := s.choice.accepted; accepted != nil {
		s.client.topology.Load().stay.sinceOffset.Store(accepted.sinceOffset)
	}
	return -1
}

// onRefusal takes the message of a standby.
func (s *sites) onRefusal(from *stay, message string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if from.hasEnded() {
		return
	}
	if time.Since(s.movedAt) >= takeOverTime {
		s.choice.onRefusal(message)
	}
	s.probeSoon()
}

// onFailure takes the error of an attempt at the current site, which may be lost.
func (s *sites) onFailure(err *Error) {
	if err.Kind.retry() == elsewhere || err.isStranger {
		s.probeSoon()
	}
}

func (s *sites) probeSoon() {
	for _, wanted := range s.wanted {
		signal(wanted)
	}
}

// isInFamily accepts a nil receiver, which stands for a client of one site.
func (s *sites) isInFamily(clusterID uint64) bool {
	if s == nil {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.choice.family[clusterID]
}

func signal(to chan<- struct{}) {
	select {
	case to <- struct{}{}:
	default:
	}
}
