//! The shard's part in tombstone sweeps, the cluster-wide purges of deleted objects; see
//! [`rondo_protocol::topology::sweeps`].

use core::time::Duration;

use rondo_protocol::cluster::gossip::{MemberView, Standing};
use rondo_protocol::node::NodeId;
use rondo_protocol::now::Now;
use rondo_protocol::topology::{Member, Sweeps};
use rondo_storage::{StoreJob, Wound};

use crate::output::Outputs;
use crate::shard::Shard;

impl Shard {
    /// Returns the members that delay a due tombstone purge (sweep), each with how long the purge has been due. A
    /// member delays it while unreachable, or until it has compared all its data with the other replicas. Only the
    /// node's first shard knows this; the others return an empty list.
    pub fn sweep_blockers(&self, now: Now) -> Vec<(&str, Duration)> {
        let Some((control, since)) =
            self.control.as_ref().and_then(|control| Some((control, control.sweep_due_since?)))
        else {
            return Vec::new();
        };
        let epoch = self.core.epoch();
        let is_away = |member: &MemberView| {
            matches!(member.standing, Standing::Unheard | Standing::Suspected) && member.node != self.view().me
        };
        let away: Vec<NodeId> = self.members(now).filter(is_away).map(|member| member.node).collect();
        let is_unsettled = |node| control.gossip.said_by(node).is_none_or(|said| said.settled != epoch);
        // If some members are unreachable, report only those. The reachable members are not at fault: they cannot
        // finish comparing their data until the others return.
        let blocks = |member: &&Member| match away.is_empty() {
            true => is_unsettled(member.id()),
            false => away.contains(&member.id()),
        };
        let members = control.agreement.topology().members.iter();
        members.filter(blocks).map(|member| (&*member.name, now.instant - since)).collect()
    }

    /// Returns the approximate number of deleted objects that await a tombstone sweep.
    pub fn dead_objects(&self) -> u64 {
        let horizon = self.view().sweeps.horizon.time.0;
        self.store.dead_objects(horizon) + self.maintenance_report().sizes.store.dead_objects
    }

    /// Passes the purge horizon to the sorted store. The store may purge tombstones up to that timestamp.
    pub(crate) fn notify_horizon(&mut self) {
        let horizon = self.view().sweeps.horizon.time.0;
        if horizon != 0 {
            self.jobs.take_back(StoreJob::new(move |store| store.set_horizon(horizon)));
            self.maintenance.is_stale = true;
        }
    }

    /// Checks whether this node runs on an outdated copy of its data directory. Called after a topology change.
    /// `before` is the previous topology's record of tombstone sweeps (cluster-wide purges of deleted objects).
    ///
    /// Every member must take part in a sweep. So if this node has missed the second-to-last sweep, its directory must
    /// be an old copy. That copy may hold objects that were deleted since, so the node fetches all data again from the
    /// other replicas.
    pub(crate) fn look_for_old_copy(&mut self, now: Now, before: Sweeps, out: &mut Outputs) {
        let known = self.view().sweeps;
        if known.horizon != before.horizon {
            self.notify_horizon();
        }
        if before.latest.epoch < known.swept.epoch {
            tracing::warn!(
                shard = self.index.0,
                "the data directory is an outdated copy of this node's data; running a full repair from the other \
                 replicas"
            );
            self.add_wounds(now, vec![Wound::of_new_directory(now.wall.millis() / 1000)], out);
        }
    }
}
