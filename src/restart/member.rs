//! One member's part of a rolling restart: its state, and its answers to the member that the command asks.

use std::hash::{BuildHasher, RandomState};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use rondo_common::admin_api::json_of;
use rondo_common::admin_api::restart::{PlannedMember, RestartReadiness};
use rondo_common::behind::behind;
use rondo_common::version::WITH_COMMIT;
use rondo_protocol::wire::SyncState;
use rondo_shards::{NodeStatus, PeerStatus, Phase};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::limits::RESERVED_FOR;
use super::plan::comparisons_of_move;
use super::program::InstalledProgram;
use crate::calls::RestartCall;

/// The cause of a stop that is a restart, in place of the name of a signal.
pub(crate) const RESTART: &str = "rondo cluster restart";

#[derive(Serialize, Deserialize, Debug)]
pub(crate) struct CheckedMember {
    pub(crate) member: PlannedMember,
    pub(crate) is_due: bool,
    pub(crate) is_unfinished: bool,
}

pub(crate) struct Restarter {
    pub(crate) program: InstalledProgram,
    start_id: u64,
    stop: flume::Sender<&'static str>,
    marks: Mutex<RestartMarks>,
}

#[derive(Default)]
struct RestartMarks {
    is_due: bool,
    is_unfinished: bool,
    reserved_at: Option<Instant>,
    is_stopping: bool,
}

impl Restarter {
    /// `stop` receives [`RESTART`] at most once.
    pub(crate) fn new(program: InstalledProgram, stop: flume::Sender<&'static str>) -> Restarter {
        // Any reader of JSON keeps 32 bits exactly.
        let start_id = RandomState::new().hash_one(()) >> 32;
        Restarter { program, start_id, stop, marks: Mutex::default() }
    }

    pub(crate) fn answer(&self, call: RestartCall, status: &NodeStatus, is_backing_up: bool) -> Result<Value, String> {
        match call {
            RestartCall::State => {}
            RestartCall::Check => return Ok(json_of(&self.check(status))),
            RestartCall::Begin => self.marks().is_due = true,
            RestartCall::SetUnfinished { is_unfinished } => self.marks().is_unfinished = is_unfinished,
            RestartCall::Reserve => {
                self.program.check()?;
                self.marks().reserved_at = Some(Instant::now());
            }
            RestartCall::Release => self.marks().reserved_at = None,
            RestartCall::Stop => self.begin_stop()?,
        }
        let marks = self.marks();
        Ok(json_of(&RestartReadiness {
            name: status.name.clone(),
            start_id: self.start_id,
            obstacle: obstacle(status, marks.is_stopping),
            repairs_left: u64::from(status.sync.wounded_vnodes) + u64::from(status.sync.comparisons_left),
            is_backing_up,
            is_reserved: marks.is_reserved(),
        }))
    }

    fn check(&self, status: &NodeStatus) -> Result<CheckedMember, String> {
        let checked = self.program.check()?;
        // The ring's rack counts, which may differ from the setting.
        let in_ring = status.view.ring.nodes().iter().find(|node| node.id == status.node);
        let member = PlannedMember {
            name: status.name.clone(),
            rack: in_ring.map_or(&status.rack, |node| &node.rack).clone(),
            start_id: self.start_id,
            running: WITH_COMMIT.to_owned(),
            installed: checked.version,
            program: self.program.path.display().to_string(),
        };
        let marks = self.marks();
        Ok(CheckedMember { member, is_due: marks.is_due || checked.is_changed, is_unfinished: marks.is_unfinished })
    }

    fn begin_stop(&self) -> Result<(), String> {
        let mut marks = self.marks();
        if !marks.is_reserved() {
            return Err("its reservation has ended".to_owned());
        }
        if !std::mem::replace(&mut marks.is_stopping, true) {
            self.stop.try_send(RESTART).map_err(|_| "it is stopping already")?;
        }
        Ok(())
    }

    fn marks(&self) -> MutexGuard<'_, RestartMarks> {
        self.marks.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl RestartMarks {
    fn is_reserved(&self) -> bool {
        self.reserved_at.is_some_and(|at| at.elapsed() < RESERVED_FOR)
    }
}

/// Why the cluster cannot rely on this member while another one is down, as the words that follow its name.
fn obstacle(status: &NodeStatus, is_stopping: bool) -> Option<String> {
    if is_stopping || status.phase != Phase::Serving {
        return Some("is stopping".to_owned());
    }
    let is_missed = |peer: &&PeerStatus| {
        let is_reached = status.shards.len() <= peer.shards_linked && peer.standing == "alive";
        !is_reached && !status.view.written_off.contains(&peer.node)
    };
    if let Some(peer) = status.peers.iter().find(is_missed) {
        return Some(format!("does not reach {}", peer.name));
    }
    if let Some(trouble) = status.troubles.iter().find(|trouble| trouble.weakens_quorum()) {
        return Some(format!("has the trouble {}", trouble.word()));
    }
    let comparisons_left = status.sync.comparisons_left.saturating_sub(comparisons_of_move(&status.view));
    behind(SyncState { comparisons_left, ..status.sync }).map(|behind| format!("is not in sync: {behind}"))
}
