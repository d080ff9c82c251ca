package rondo

import "slices"

// siteReport is what the HELLO_REPLY of a probe states. It is immutable.
type siteReport struct {
	clusterID uint64
	topology  *topology
	limits    nodeLimits
	siteFields
}

// siteFields is the end of a HELLO_REPLY ("On the wire" in docs/spec/sites.md).
type siteFields struct {
	isPrimary   bool
	term        uint16
	sinceOffset uint64
	related     []uint64
	began       uint64
	isSeparate  bool
	feeds       *feedHandover
}

// feedHandover names the feed cursors of the former primary that continue after a switch.
type feedHandover struct {
	former, epochMin, timeMin, epoch uint64
}

// The roles of a primary. Any other value is that of a cluster which takes no writes.
const (
	rolePrimary = 1
	rolePaused  = 2
)

// siteFields decodes what follows the topology of a HELLO_REPLY.
func (d *decoder) siteFields() siteFields {
	_, _, _, _ = d.text(), d.take(2+8), d.text(), d.take(8+16+28)
	if isMoving := d.u8() != 0; isMoving {
		d.take(6)
	}
	d.u8()
	for range d.count(1) {
		d.text()
	}
	role := d.u8()
	fields := siteFields{isPrimary: role == rolePrimary || role == rolePaused, term: d.u16(), sinceOffset: d.u64()}
	for range d.count(8) {
		fields.related = append(fields.related, d.u64())
	}
	fields.began, fields.isSeparate = d.u64(), d.u8() != 0
	if d.u8() != 0 {
		fields.feeds = &feedHandover{former: d.u64(), epochMin: d.u64(), timeMin: d.u64(), epoch: d.u64()}
	}
	return fields
}

func (r *siteReport) hasNeverHadALink() bool { return r.term == 0 && len(r.related) == 0 }

// isProvisional is true for a cluster that gives way to any established primary.
func (r *siteReport) isProvisional() bool { return r.hasNeverHadALink() || r.isSeparate }

func (r *siteReport) isEstablished() bool { return len(r.related) > 0 && !r.isSeparate }

// outranks compares two primaries.
func (r *siteReport) outranks(other *siteReport) bool {
	return r.term > other.term || r.term == other.term && r.began > other.began
}

func (r *siteReport) clusters() []uint64 { return append(slices.Clip(r.related), r.clusterID) }
