package rondo

import (
	"slices"
	"testing"
)

const roleStandby = 4

func reportOf(cluster uint64, role byte, term uint16, related ...uint64) *siteReport {
	fields := siteFields{isPrimary: role <= rolePaused, term: term, related: related}
	return &siteReport{clusterID: cluster, topology: &topology{epoch: 10}, siteFields: fields}
}

// startWith returns nil if the client cannot start.
func startWith(reports ...*siteReport) *siteChoice {
	c := &siteChoice{reports: reports}
	if !c.start() {
		return nil
	}
	return c
}

func TestTheStartChoosesThePrimaryOfTheFirstSitesFamily(t *testing.T) {
	for name, c := range map[string]struct {
		reports  []*siteReport
		expected int
	}{
		"first":           {[]*siteReport{reportOf(1, rolePrimary, 0, 2), reportOf(2, roleStandby, 0, 1)}, 0},
		"switched":        {[]*siteReport{reportOf(1, roleStandby, 1, 2), reportOf(2, rolePaused, 1, 1)}, 1},
		"replaced":        {[]*siteReport{reportOf(1, rolePrimary, 0), reportOf(2, rolePrimary, 1, 1)}, 1},
		"unrelated":       {[]*siteReport{reportOf(1, roleStandby, 0, 9), reportOf(2, rolePrimary, 5, 8)}, 0},
		"first is down":   {[]*siteReport{nil, reportOf(2, roleStandby, 0, 1)}, 1},
		"never linked":    {[]*siteReport{nil, reportOf(2, rolePrimary, 0)}, -1},
		"both promoted":   {[]*siteReport{reportOf(1, 3, 0), reportOf(2, 1, 1, 1), reportOf(3, 1, 1, 1)}, 1},
		"through a third": {[]*siteReport{reportOf(1, 1, 0), reportOf(3, 1, 2, 2), reportOf(2, 4, 1, 1)}, 1},
	} {
		chosen := -1
		if choice := startWith(c.reports...); choice != nil {
			chosen = choice.current
		}
		if chosen != c.expected {
			t.Errorf("%s: site %d", name, chosen)
		}
	}
}

func TestTheChoiceDoesNotReturnToAFormerPrimary(t *testing.T) {
	former := reportOf(1, rolePrimary, 0, 2)
	c := startWith(former, reportOf(2, roleStandby, 0, 1))
	if c.onProbe(0, nil) || !c.onProbe(1, reportOf(2, rolePrimary, 1, 1)) {
		t.Fatal("the choice has not waited for the promotion")
	}
	lagging := reportOf(2, roleStandby, 0, 1)
	lagging.topology.epoch--
	if c.onProbe(0, former) || c.onProbe(1, lagging) || c.onProbe(1, nil) || c.onProbe(0, former) {
		t.Error("the choice has returned")
	}
}

func TestTheFamilyIsBounded(t *testing.T) {
	c := startWith(reportOf(1, rolePrimary, 0), nil)
	for cluster := range uint64(2 * familyMax) {
		c.onProbe(1, reportOf(cluster+2, roleStandby, 0, 1))
	}
	if len(c.family) != familyMax {
		t.Error(len(c.family))
	}
}

func TestSiteFieldsAreValidOnlyIfComplete(t *testing.T) {
	end := fakeHelloEnd(rolePaused, 3, 7, 8)
	for length := range len(end) + 1 {
		d := decoder{rest: end[:length]}
		fields := d.siteFields()
		if isComplete := length == len(end); d.invalid == isComplete ||
			isComplete && (!fields.isPrimary || fields.term != 3 || !slices.Equal(fields.related, []uint64{7, 8})) {
			t.Errorf("%d bytes: %+v", length, fields)
		}
	}
}
