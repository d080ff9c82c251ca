//! One member's part of a rolling restart: its state, and its answers to the member that the command asks.

use std::hash::{BuildHasher, RandomState};
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use rondo_common::admin_api::json_of;
use rondo_common::admin_api::restart::{HAS_TROUBLE, IS_BEHIND, IS_STOPPING, PlannedMember, RestartReadiness};
use rondo_common::behind::behind;
use rondo_common::version::WITH_COMMIT;
use rondo_protocol::trouble::Trouble;
use rondo_protocol::wire::SyncState;
use rondo_shards::{Node, NodeStatus, PeerStatus, Phase};
use rondo_storage::Identity;
use serde_json::Value;

use super::marks::RestartMarks;
use super::plan::{CheckedMember, comparisons_of_move};
use super::program::InstalledProgram;
use crate::calls::RestartCall;

/// The cause of a stop that is a restart, in place of the name of a signal.
pub(crate) const RESTART: &str = "rondo cluster restart";

pub(crate) struct Restarter {
    pub(crate) program: InstalledProgram,
    start_id: u64,
    started_at: Instant,
    is_after_crash: bool,
    stop: flume::Sender<&'static str>,
    marks: Mutex<RestartMarks>,
}

impl Restarter {
    /// Must be called before the node opens its directory `data`. `stop` receives [`RESTART`] at most once.
    pub(crate) fn new(program: InstalledProgram, data: &Path, stop: flume::Sender<&'static str>) -> Restarter {
        // Any reader of JSON keeps 32 bits exactly.
        let start_id = RandomState::new().hash_one(()) >> 32;
        let is_restarted = InstalledProgram::is_restarted();
        // An orderly stop is not marked as clean if the node has delivered hints, so a restart never counts as a crash.
        // The start reports a directory that cannot be read.
        let is_after_crash = !is_restarted && Identity::read(data).is_ok_and(|identity| !identity.is_clean);
        let marks = Mutex::new(RestartMarks::new(is_restarted));
        Restarter { program, start_id, started_at: Instant::now(), is_after_crash, stop, marks }
    }

    pub(crate) fn answer(&self, call: RestartCall, node: &Node, is_backing_up: bool) -> Result<Value, String> {
        match call {
            RestartCall::State => {}
            RestartCall::Check => return Ok(json_of(&self.check(node))),
            RestartCall::Begin => self.marks().begin(),
            RestartCall::SetUnfinished { is_unfinished } => self.marks().is_unfinished = is_unfinished,
            RestartCall::Reserve => {
                let installation = self.program.check(node)?.installation;
                self.marks().reserve(self.started_at.elapsed(), installation);
            }
            RestartCall::Release => self.marks().release(),
            RestartCall::Stop => {
                if self.marks().stop(self.started_at.elapsed())? {
                    self.stop.try_send(RESTART).map_err(|_| "it is stopping already")?;
                }
            }
        }
        let (status, marks) = (node.status(), self.marks());
        let comparisons_left = status.sync.comparisons_left.saturating_sub(comparisons_of_move(&status.view));
        let sync = SyncState { comparisons_left, ..status.sync };
        let installation = marks.reservation(self.started_at.elapsed());
        // These say nothing about the node, so they must not stop a rolling restart.
        let troubles = status.troubles.without(Trouble::RedisRefused).without(Trouble::HeldBack);
        Ok(json_of(&RestartReadiness {
            name: status.name.clone(),
            start_id: self.start_id,
            obstacle: obstacle(&status, sync, marks.is_stopping),
            repairs_left: u64::from(sync.wounded_vnodes) + u64::from(sync.comparisons_left),
            is_backing_up,
            is_reserved: installation.is_some(),
            troubles: troubles.iter().map(|trouble| trouble.word().to_owned()).collect(),
            advertised: status.advertised.clone(),
            is_after_crash: self.is_after_crash,
            installation,
        }))
    }

    fn check(&self, node: &Node) -> Result<CheckedMember, String> {
        let (checked, status) = (self.program.check(node)?, node.status());
        // The ring's rack counts, which may differ from the setting.
        let in_ring = status.view.ring.nodes().iter().find(|node| node.id == status.node);
        let member = PlannedMember {
            name: status.name.clone(),
            rack: in_ring.map_or(&status.rack, |node| &node.rack).clone(),
            start_id: self.start_id,
            running: WITH_COMMIT.to_owned(),
            installed: checked.version,
            program: self.program.path.display().to_string(),
            installation: checked.installation,
        };
        let marks = self.marks();
        Ok(CheckedMember { member, is_due: marks.is_due(checked.is_changed), is_unfinished: marks.is_unfinished })
    }

    fn marks(&self) -> MutexGuard<'_, RestartMarks> {
        self.marks.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Why the cluster cannot rely on this member while another one is down, as the words that follow its name.
fn obstacle(status: &NodeStatus, sync: SyncState, is_stopping: bool) -> Option<String> {
    if is_stopping || status.phase != Phase::Serving {
        return Some(IS_STOPPING.to_owned());
    }
    let is_missed = |peer: &&PeerStatus| {
        let is_reached = status.shards.len() <= peer.shards_linked && peer.standing == "alive";
        !is_reached && !status.view.written_off.contains(&peer.node)
    };
    if let Some(peer) = status.peers.iter().find(is_missed) {
        return Some(format!("does not reach {}", peer.name));
    }
    if let Some(trouble) = status.troubles.iter().find(|trouble| trouble.weakens_quorum()) {
        return Some(format!("{HAS_TROUBLE}{}", trouble.word()));
    }
    behind(sync).map(|behind| format!("{IS_BEHIND}{behind}"))
}
