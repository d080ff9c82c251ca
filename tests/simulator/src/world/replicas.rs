//! Gathers the state of the shards for the [checks at each step](crate::checkers::replicas).

use rondo_protocol::repair::EndedPull;
use rondo_protocol::ring::TokenRange;

use super::{ShardLife, World};
use crate::checkers::Violation;
use crate::checkers::replicas::{ShardVersion, StoredKey, check_leaves, check_memory, first_missing, group_of};
use crate::fault::Seat;
use crate::shard::SimShard;

impl World {
    /// Checks a shard, if its objects may have changed.
    pub(super) fn check_replica(&mut self, of: ShardLife) {
        let Some(shard) = self.shard(of).filter(|_| self.profile.checks_replicas) else { return };
        let (sorted, view) = (&self.nodes[of.seat.0].sorted[usize::from(of.shard.0)], shard.driver.view());
        let version = ShardVersion {
            life: of.life,
            epoch: view.epoch,
            runs: sorted.version(),
            committed: shard.driver.store().committed_lsn(),
            is_changing_in_bulk: shard.core().repair_claims().is_changing_in_bulk(),
        };
        let known = self.durable_copies.get(&(of.seat, of.shard));
        if known.is_some_and(|known| known.checked == Some(version)) {
            return;
        }
        let (now, view) = (self.now(), view.clone());
        let (mut current, is_damaged) = (shard.objects(TokenRange::ALL), shard.damage());
        current.retain(|(token, _), _| !is_damaged(*token));
        // Memory forgets the ranges of a bulk change at its end.
        let memory = match version.is_changing_in_bulk {
            true => Ok(()),
            false => check_memory(shard.driver.store(), &sorted.content(), &is_damaged),
        };
        let mut known = self.durable_copies.remove(&(of.seat, of.shard)).unwrap_or_default();
        known.forget(&is_damaged);
        let verdict = memory.and_then(|()| known.check(&current, &view, &self.evidence(&[], false, now)));
        self.judge(of, verdict);
        known.checked = Some(version);
        known.note(current, &view, version, now);
        self.durable_copies.insert((of.seat, of.shard), known);
    }

    /// Records that a node is about to lose data.
    pub(super) fn forget_durable_copies(&mut self, seat: Seat) {
        self.passing.on_loss(seat);
        self.durable_copies.retain(|(owner, _), _| *owner != seat);
    }

    /// Checks what a shard claims at the end of a successful pull.
    pub(super) fn check_pull(&mut self, of: ShardLife, pull: EndedPull) {
        if self.profile.checks_replicas {
            let verdict = self.shard(of).map_or(Ok(()), |shard| self.judge_pull(of, shard, pull));
            self.judge(of, verdict);
        }
    }

    fn judge_pull(&self, of: ShardLife, shard: &SimShard, pull: EndedPull) -> Result<(), Violation> {
        let (node, view, group) = (&self.nodes[of.seat.0], shard.driver.view(), pull.group);
        if !view.has(group) {
            return Ok(());
        }
        let tokens = view.ring.bits().tokens(group.vnode);
        let (own, evidence) = (shard.objects(tokens), self.evidence(&[], false, self.now()));
        let owner = |seat: Seat| view.ring.bits().shard_of(group.vnode, self.cluster.shards(seat));

        let source = self.cluster.seat(pull.source);
        let unreadable = node.sorted[usize::from(of.shard.0)].damaged_tokens();
        let is_checked = |key: &StoredKey| {
            group_of(key, view) == Some(group) && !unreadable.iter().any(|range| range.contains(key.0))
        };
        if let Some(copies) = self.durable_copies.get(&(source, owner(source))).filter(|_| pull.is_source_intact) {
            let owed = copies.before(node.true_instant(pull.begun), tokens);
            if let Some(what) = first_missing(owed.filter(|(key, _)| is_checked(key)), &own, &evidence) {
                return Err(Violation::new("pulls", format!("lacks {what} after its pull from {source}")));
            }
        }

        for replica in view.replicas(group) {
            let seat = self.cluster.seat(replica);
            let Some(other) = self.nodes[seat.0].shards().get(usize::from(owner(seat).0)) else { continue };
            let claims = other.core().repair_claims();
            if other.driver.view().epoch != view.epoch || other.is_wounded(group.vnode) || claims.is_changing_in_bulk()
            {
                continue;
            }
            let objects = other.objects(tokens);
            let damaged = other.damaged_tokens();
            let mut leaves = claims.cached_leaves(group);
            leaves.retain(|leaf| damaged.iter().all(|range| range.intersection(leaf.tokens).is_none()));
            check_leaves(&leaves, group, &objects, view).map_err(|found| {
                Violation::new(found.checker, format!("has pulled beside {seat}, which {}", found.what))
            })?;
            if shard.is_wounded(group.vnode) {
                continue;
            }
            let cursor = shard.core().repair_claims().cursor(group, replica);
            let Some(upto) = cursor.and_then(|cursor| claims.covered_by(group, cursor)) else { continue };
            let is_damaged = shard.damage();
            let covered =
                objects.iter().filter(|(key, stored)| stored.lsn <= upto && is_checked(key) && !is_damaged(key.0));
            if let Some(what) = first_missing(covered.map(|(key, stored)| (key, &stored.object)), &own, &evidence) {
                return Err(Violation::new("cursors", format!("lacks {what}, which its cursor for {seat} covers")));
            }
        }
        Ok(())
    }

    fn shard(&self, of: ShardLife) -> Option<&SimShard> {
        self.nodes[of.seat.0].shards().get(usize::from(of.shard.0))
    }

    fn judge(&mut self, of: ShardLife, verdict: Result<(), Violation>) {
        if let Err(Violation { checker, what }) = verdict {
            self.broken(checker, format!("{}/{} {what}", of.seat, of.shard.0));
        }
    }
}
