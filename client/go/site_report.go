package rondo

import "slices"

// siteReport is what the HELLO_REPLY of a probe states. It is immutable.
type siteReport struct {
	clusterID uint64
	topology  *topology
	limits    nodeLimits
	siteFields
}

// siteFields is the end of a HELLO_REPLY ("On the wire" in docs/spec/sites.md). The zero value stands for a node up to
// version 0.4.0, which sends none.
type siteFields struct {
	hasRole     bool
	isPrimary   bool
	term        uint16
	sinceOffset uint64
	related     []uint64
	// Nodes of version 0.5.0 send none of the rest.
	began      uint64
	isSeparate bool
	feeds      *feedHandover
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
	// An older node's reply ends at any of the fields that precede them.
	optional := *d
	_, _, _, _ = optional.text(), optional.take(2+8), optional.text(), optional.take(8+16+28)
	if isMoving := optional.u8() != 0; isMoving {
		optional.take(6)
	}
	optional.u8()
	for range optional.count(1) {
		optional.text()
	}
	if len(optional.rest) == 0 {
		return siteFields{}
	}
	*d = optional
	role := d.u8()
	fields := siteFields{hasRole: true, isPrimary: role == rolePrimary || role == rolePaused}
	fields.term, fields.sinceOffset = d.u16(), d.u64()
	count := d.count(8)
	for d.require(count <= relatedClustersMax); count > 0 && !d.invalid; count-- {
		fields.related = append(fields.related, d.u64())
	}
	if len(d.rest) > 0 && !d.invalid {
		fields.began, fields.isSeparate = d.u64(), d.u8() != 0
		if d.u8() != 0 {
			fields.feeds = &feedHandover{former: d.u64(), epochMin: d.u64(), timeMin: d.u64(), epoch: d.u64()}
		}
	}
	return fields
}

// hasNeverHadALink is false if the report does not tell.
func (r *siteReport) hasNeverHadALink() bool { return r.hasRole && r.term == 0 && len(r.related) == 0 }

// isProvisional is true for a cluster that gives way to any established primary.
func (r *siteReport) isProvisional() bool { return r.hasNeverHadALink() || r.isSeparate }

func (r *siteReport) isEstablished() bool { return len(r.related) > 0 && !r.isSeparate }

// outranks compares two primaries.
func (r *siteReport) outranks(other *siteReport) bool {
	return r.term > other.term || r.term == other.term && r.began > other.began
}

func (r *siteReport) clusters() []uint64 { return append(slices.Clip(r.related), r.clusterID) }
