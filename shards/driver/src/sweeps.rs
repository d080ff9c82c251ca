//! The shard's role in tombstone sweeps, which remove deleted objects; see [`rondo_protocol::topology::sweeps`].

use core::time::Duration;

use rondo_protocol::cluster::gossip::{MemberView, Standing};
use rondo_protocol::node::NodeId;
use rondo_protocol::now::Now;
use rondo_protocol::topology::{Member, Sweeps};
use rondo_storage::{StoreJob, Wound};

use crate::output::Outputs;
use crate::shard::Shard;

impl Shard {
    /// Returns the members that block a due tombstone sweep, each with the time since the sweep became due. A member
    /// blocks it while it is unreachable or has not compared all its data with the other replicas. Empty on all shards
    /// but the first.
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
        // If any member is unreachable, name only those members, because the others cannot finish comparing their data
        // until they return.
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

    /// Tells the sorted store the timestamp up to which it may purge tombstones.
    pub(crate) fn notify_horizon(&mut self) {
        let horizon = self.view().sweeps.horizon.time.0;
        if horizon != 0 {
            self.jobs.take_back(StoreJob::new(move |store| store.set_horizon(horizon)));
            self.maintenance.is_stale = true;
        }
    }

    /// Checks, after a change of the cluster view, whether this node runs on an outdated copy of its data directory.
    /// `before` describes the tombstone sweeps (cluster-wide purges of deleted objects) that the previous view knew.
    ///
    /// A sweep needs the participation of all members. If this node did not know the cluster's second-to-last sweep,
    /// its directory must therefore be an old copy. That copy may hold objects that were deleted since, so the node
    /// fetches all data again from the other replicas.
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
