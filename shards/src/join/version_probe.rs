//! Finds the version of a node that asks to join without stating it, as releases up to 0.3.0 do.
//!
//! A node that waits for admission listens at its peer address. It answers each message that it can decode, and closes
//! the connection after any other. So it reveals which of the sample topologies it can read.

use std::io::{self, Write};
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::Instant;

use rondo_driver::ProbedVersion;
use rondo_protocol::topology::{Member, Topology};
use rondo_protocol::wire::{PeerAdmitted, PeerFrame, PeerReject, PeerVersion, RejectReason};

use super::newcomer::{connect, read_frame};
use crate::limits::{VERSION_PROBE_COUNTS_FOR, VERSION_PROBES_MAX};

/// The running and the recent probes of a member. Each runs on its own thread.
#[derive(Debug, Default)]
pub(crate) struct VersionProbes {
    probes: Vec<VersionProbe>,
}

#[derive(Debug)]
struct VersionProbe {
    disk: u64,
    /// The result, and the time at which the probe ended.
    ended: Arc<OnceLock<(ProbedVersion, Instant)>>,
}

impl VersionProbes {
    pub(crate) fn result(&mut self, member: &Member) -> ProbedVersion {
        self.probes.retain(|probe| probe.ended.get().is_none_or(|(_, at)| at.elapsed() < VERSION_PROBE_COUNTS_FOR));
        let ended = self.probes.iter().find(|probe| probe.disk == member.disk).and_then(|probe| probe.ended.get());
        ended.map_or(ProbedVersion::Unknown, |(result, _)| *result)
    }

    /// Starts a probe, unless there is one for this node or the limit is reached. The node repeats its request anyway.
    pub(crate) fn start(&mut self, member: &Member) {
        if VERSION_PROBES_MAX <= self.probes.len() || self.probes.iter().any(|probe| probe.disk == member.disk) {
            return;
        }
        let probe = VersionProbe { disk: member.disk, ended: Arc::default() };
        let (ended, Member { name, peer_addr, .. }) = (Arc::clone(&probe.ended), member.clone());
        let run = move || {
            let result = probe_version(&peer_addr).inspect_err(|error| {
                tracing::info!(
                    name, address = peer_addr, %error,
                    "cannot check the version of a node that asks to join; a new node must answer at its peer address"
                );
            });
            ended.get_or_init(|| (result.map_or(ProbedVersion::Unreachable, ProbedVersion::AtLeast), Instant::now()));
        };
        match thread::Builder::new().name("version-probe".to_owned()).spawn(run) {
            Ok(_) => self.probes.push(probe),
            Err(error) => tracing::warn!(%error, "cannot start a thread to check the version of a joining node"),
        }
    }
}

/// Returns the highest version whose features the waiting node at `address` can read. Blocks.
pub(super) fn probe_version(address: &str) -> io::Result<PeerVersion> {
    // A connection may also be closed for other reasons, and a refused node exits. So all samples are sent twice.
    Ok(highest_read(address)?.max(highest_read(address)?))
}

fn highest_read(address: &str) -> io::Result<PeerVersion> {
    for topology in Topology::version_samples() {
        let (version, mut message) = (topology.features().version_needed(), Vec::new());
        PeerAdmitted { topology }.encode(&mut message);
        let mut stream = connect(address)?;
        stream.write_all(&message)?;
        match read_frame(&mut stream) {
            Ok(PeerFrame::Reject(PeerReject { reason: RejectReason::NotYet, .. })) => return Ok(version),
            Ok(_) => break,
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {}
            Err(error) => return Err(error),
        }
    }
    Err(io::Error::other("no node waits for admission at this address"))
}
