package rondo

import (
	"context"
	"fmt"
	"slices"
	"strings"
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
	// warned has the cause that was last logged for each site.
	warned []string
}

func newSites(c *Client, addresses [][]string) *sites {
	s := &sites{client: c, addresses: addresses, probed: make(chan struct{}, 1)}
	for range addresses {
		s.wanted, s.failures = append(s.wanted, make(chan struct{}, 1)), append(s.failures, nil)
		s.warned = append(s.warned, "")
		s.choice.reports = append(s.choice.reports, nil)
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
	defer s.warn()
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
	for index, report := range s.choice.reports {
		hasAll = hasAll && (report != nil || s.failures[index] != nil)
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
		if to := s.onProbe(index, report, err); to >= 0 {
			c.log.Info("rondo: the client has moved to the primary", "site", to+1, "addresses", s.addresses[to])
		}
		s.warn()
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
		return s.choice.current
	}
	if accepted := s.choice.accepted; accepted != nil {
		s.client.topology.Load().stay.sinceOffset.Store(accepted.sinceOffset)
	}
	return -1
}

// problem says why the client cannot use a site. It is empty if it can. The caller holds mu.
func (s *sites) problem(index int) string {
	why := s.choice.objection(index)
	if err := s.failures[index]; err != nil {
		why = strings.TrimPrefix(err.Error(), "rondo: ")
	}
	if why == "" {
		return ""
	}
	return fmt.Sprintf("the client cannot use site %d: %s", index+1, why)
}

// warn logs the problems with a new cause, once the client has started.
func (s *sites) warn() {
	var problems []string
	s.mu.Lock()
	for index := range s.addresses {
		problem := s.problem(index)
		// The nodes of a site that is down differ only in their addresses.
		cause := problem[strings.LastIndex(problem, ": ")+1:]
		if s.choice.accepted != nil && cause != s.warned[index] {
			if s.warned[index] = cause; problem != "" {
				problems = append(problems, problem)
			}
		}
	}
	s.mu.Unlock()
	for _, problem := range problems {
		s.client.log.Warn("rondo: " + problem)
	}
}

// onRefusal takes the refusal of a standby. It returns the problems of the sites, as an ending for its message.
func (s *sites) onRefusal(from *stay) (ending string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for index := range s.addresses {
		if problem := s.problem(index); problem != "" {
			ending += "; " + problem
		}
	}
	if from.hasEnded() {
		return ending
	}
	s.probeSoon()
	return ending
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
