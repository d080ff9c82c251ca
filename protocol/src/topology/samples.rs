//! The sample topologies by which a member finds the version of a release up to 0.3.0.
//!
//! These releases do not state their version when they ask to join, so a member finds out which samples they can read.
//! All later ones state their version and their features, so a new feature needs no sample.

use super::{BackupSchedule, CompressedKeyspace, Member, Topology};
use crate::access::Access;
use crate::ring::VNodeBits;

impl Topology {
    /// A topology without secrets for each of the peer versions 5, 4 and 1.
    pub fn version_samples() -> [Topology; 3] {
        let name = || "sample".to_owned();
        let member = Member { name: name(), disk: 1, rack: name(), peer_addr: name(), weight: 1, since: 0, key: None };
        let plain = Topology::found((1, "sample"), VNodeBits::DEFAULT, vec![member], Vec::new(), Access::default())
            .expect("one member forms a ring");
        let schedule = BackupSchedule {
            to: name(),
            every_seconds: 1,
            offset_seconds: 0,
            full_every_seconds: 1,
            keep_seconds: 1,
            since_millis: 0,
        };
        let compressed = vec![CompressedKeyspace { name: name(), since: 1 }];
        [Topology { compressed, ..plain.clone() }, Topology { backups: Some(schedule), ..plain.clone() }, plain]
    }
}
