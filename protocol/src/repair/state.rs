//! A shard's state for repair. Its fields are visible only within `repair`; other operations read it through
//! `local_replica`, and report to it through `interface`.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use super::complete::Incomplete;
use super::ended_pull::EndedPull;
use super::fingerprints::Fingerprints;
use super::hints::state::Hints;
use super::history::History;
use super::ingest::state::Ingest;
use super::messages::RepairCursor;
use super::rate_limiter::RepairRateLimiter;
use super::scheduler::{PullTask, RepairScheduler};
use super::self_checks::state::{AuditTally, FailedChecks};
use super::sources::Sources;
use super::stalls::Stalls;
use super::store_scan::peer_scan::PeerScan;
use super::wounds::state::{Wounded, Wounds};
use crate::boot::Boot;
use crate::limits::{PULLS_MAX, REGISTER_TRY_MAX};
use crate::membership::own_vnodes;
use crate::node::NodeId;
use crate::now::Instant;
use crate::ring::{Copies, ReplicaGroup, TokenRange, VNode};
use crate::stats::RepairCounters;
use crate::ticket::{Lsn, Ticket};
use crate::view::{ClusterView, ConflictPolicy};
use crate::wire::reply::Refusal;

/// The repair state of a shard: the data that it knows to be missing, here and on other replicas.
#[derive(Debug)]
pub(crate) struct RepairState {
    pub(super) fingerprints: Fingerprints,
    pub(super) history: History,
    pub(super) scheduler: RepairScheduler,
    pub(super) wounds: Wounds,
    pub(super) hints: Hints,
    pub(super) ingest: Ingest,
    pub(super) incomplete: Incomplete,
    pub(super) sources: Sources,
    pub(super) stalls: Stalls,
    pub(super) failed_checks: FailedChecks,
    /// The results of merging objects fetched by repair, each with the ticket of its pull and the index of its object.
    /// They are delivered once the current event has been handled.
    pub(super) merged: Vec<(Ticket, Option<u16>, Result<(), Refusal>)>,
    /// The IDs of the operations that were in progress at the last topology change. They may carry old versions of
    /// deleted objects, so the next tombstone garbage collection waits for them.
    pub(super) begun_before: Vec<Ticket>,
    /// The number of repair pulls in progress.
    pub(super) pulls: usize,
    /// The generation of the ticket of the latest step of a pull.
    steps: u32,
    pub(super) slice_objects: u32,
    /// The sorted keyspaces of each replication factor that a scan has needed in this view.
    pub(super) keyspaces: BTreeMap<Copies, Option<Arc<[Bytes]>>>,
    /// The store scans that this shard is running for its peers' repair requests.
    pub(super) peer_scans: Vec<PeerScan>,
    /// When the store last returned a page to one of the scans.
    pub(super) page_read_at: Instant,
    pub(super) rate_limiter: RepairRateLimiter,
    /// True if the disk has less free space than work that grows the data must leave.
    pub(super) is_below_reserve: bool,
    /// True if the current step of a ring change is the way to more free space on this node.
    pub(super) is_relieved: bool,
    pub(super) counters: RepairCounters,
    /// See [`crate::stats::Stats::pulls_done`].
    pub(super) pulls_done: [u64; 5],
    /// `None` unless a checker asks for them.
    pub(super) ended_pulls: Option<Vec<EndedPull>>,
}

impl RepairState {
    /// Creates the repair state when a shard starts.
    pub(crate) fn new(boot: &Boot) -> RepairState {
        let Boot { shard, shards, salt, repair: limits, view, wounded, non_voting, .. } = boot;
        let mut repair = RepairState {
            fingerprints: Fingerprints::new(view.ring.bits(), *shard, *shards),
            history: History::new(boot),
            scheduler: RepairScheduler::new(view, own_vnodes(view, *shard, *shards)),
            wounds: Wounds::default(),
            hints: Hints::new(*salt, limits.hint_bytes_max),
            ingest: Ingest::default(),
            incomplete: Incomplete::default(),
            sources: Sources::default(),
            stalls: Stalls::default(),
            failed_checks: FailedChecks::default(),
            merged: Vec::new(),
            begun_before: Vec::new(),
            pulls: 0,
            // Peers may still answer the requests from before a restart.
            steps: xxhash_rust::xxh3::xxh3_64(&salt.to_le_bytes()) as u32,
            slice_objects: limits.slice_objects,
            keyspaces: BTreeMap::new(),
            peer_scans: Vec::new(),
            page_read_at: Instant(0),
            rate_limiter: RepairRateLimiter::new(limits),
            is_below_reserve: false,
            is_relieved: false,
            counters: RepairCounters::default(),
            pulls_done: [0; 5],
            ended_pulls: None,
        };
        repair.resume(boot);
        repair.wound(view, wounded, None);
        repair.remove_uncovered(view, wounded, own_vnodes(view, *shard, *shards));
        for range in non_voting {
            let bits = view.ring.bits();
            (bits.vnode(range.first).0..=bits.vnode(range.last).0)
                .for_each(|vnode| repair.mute(VNode(vnode), Instant(0)));
        }
        repair.begin_to_complete(view);
        repair
    }

    /// True if other replicas may rely on cursors for `group`: this node is intact, and no fill may follow.
    pub(super) fn has_valid_history(&self, view: &ClusterView, group: ReplicaGroup) -> bool {
        self.is_intact_source(view, group) && self.logs_all_changes(view, group)
    }

    /// True if every object that `group` gains gets a log record, so that pulls by cursor find it.
    pub(super) fn logs_all_changes(&self, view: &ClusterView, group: ReplicaGroup) -> bool {
        let is_coming = !view.is_present(group) && view.is_replica(group);
        !is_coming && !self.ingest.changes_keys_of(group) && !self.wounds.is_wide(group.vnode)
    }

    /// Validates another replica's cursor, and returns the local record up to which that replica has all of `group`.
    pub(super) fn merged_upto(&self, view: &ClusterView, group: ReplicaGroup, cursor: RepairCursor) -> Option<Lsn> {
        if !self.has_valid_history(view, group) {
            return None;
        }
        self.history.since(group, cursor)
    }

    /// Suspends this replica's Paxos voting for `vnode` after a data loss, because it may have forgotten its promises.
    ///
    /// Voting resumes after a repair that starts at least [`REGISTER_TRY_MAX`] from now. No proposer relies on a
    /// promise for longer than that. The repair therefore sees every value that was agreed using a forgotten promise.
    fn mute(&mut self, vnode: VNode, now: Instant) {
        self.scheduler.mute(vnode, now + REGISTER_TRY_MAX);
    }

    /// Marks `ranges` as wounded, meaning that this replica may have lost data in them. It does not serve these ranges
    /// until it has repaired them from every other replica.
    ///
    /// `found_at` is `None` at a start. The shard has then forgotten which keys it must write again, so no cursor stays.
    pub(super) fn wound(&mut self, view: &ClusterView, ranges: &[TokenRange], found_at: Option<Instant>) {
        let (bits, now) = (view.ring.bits(), found_at.unwrap_or_default());
        let has_registers = view.keyspaces.iter().any(|keyspace| keyspace.policy == ConflictPolicy::Register);
        for range in ranges {
            for vnode in (bits.vnode(range.first).0..=bits.vnode(range.last).0).map(VNode) {
                let whole = bits.tokens(vnode);
                let part = TokenRange { first: whole.first.max(range.first), last: whole.last.min(range.last) };
                let is_record = range.first == range.last && found_at.is_some() && self.wounds.takes_record(vnode);
                self.fingerprints.forget(vnode, part);
                self.ingest.distrust(vnode);
                if !is_record {
                    self.history.forget_bases(vnode);
                    self.scheduler.forget_cursors(vnode);
                    self.scheduler.forget_progress(|_, _| true, vnode);
                }
                if self.scheduler.owe(vnode, now) {
                    if !is_record {
                        self.history.draw_lineage(vnode);
                    }
                    self.wounds.add(vnode, part, is_record);
                    self.recheck_complete(view, vnode);
                    if has_registers {
                        self.mute(vnode, now);
                    }
                }
            }
        }
    }

    /// Removes the keys that a loss of `ranges` may have uncovered in the groups of other replicas. `own` are the shard's
    /// virtual nodes.
    pub(super) fn remove_uncovered(
        &mut self,
        view: &ClusterView,
        ranges: &[TokenRange],
        own: impl Iterator<Item = VNode>,
    ) {
        let is_hit = |vnode: &VNode| {
            let tokens = view.ring.bits().tokens(*vnode);
            ranges.iter().any(|range| range.intersection(tokens).is_some())
        };
        let groups =
            own.filter(is_hit).flat_map(|vnode| view.copies().map(move |copies| ReplicaGroup { vnode, copies }));
        groups.filter(|group| !view.is_replica(*group)).for_each(|group| self.hints.remove_again(group));
    }
}

/// Failed self-checks.
impl RepairState {
    /// Drops the cursors and cached leaves of the virtual nodes of `tokens`, and queues their comparison. None of their
    /// pulls may be running.
    pub(crate) fn suspect(&mut self, tokens: TokenRange, now: Instant) {
        self.failed_checks.suspect(tokens, self.audits());
        let bits = self.scheduler.bits();
        for vnode in bits.vnodes_in(&[tokens]) {
            self.fingerprints.forget(vnode, bits.tokens(vnode));
            self.ingest.distrust(vnode);
            self.scheduler.distrust(vnode, now);
        }
    }

    /// The tokens in which self-checks have failed since the last clean recheck.
    pub(crate) fn suspected(&self) -> Option<TokenRange> {
        self.failed_checks.suspected(self.audits())
    }

    /// True if the stored objects of `vnode` are all readable, and no bulk change is in progress.
    pub(super) fn changes_only_by_writes(&self, vnode: VNode) -> bool {
        !self.wounds.touch(vnode) && !self.ingest.is_under_way()
    }

    pub(super) fn audits(&self) -> AuditTally {
        let incomplete = self.counters.comparisons_missed + self.counters.comparisons_refused;
        AuditTally { pending: self.scheduler.tally().asked, incomplete }
    }
}

impl RepairState {
    /// Registers the fill of `task`. `own` is set if it covers the whole group.
    pub(super) fn begin_fill(&mut self, task: PullTask, own: Option<Lsn>) {
        self.history.forget_base(task.group);
        self.ingest.begin_fill(task, own);
    }

    /// True if another pull may start. Those in a slot do not count, and neither does one pull of hints.
    pub(super) fn may_pull(&self) -> bool {
        let uncounted = self.ingest.slots.pulls().count() + usize::from(self.scheduler.is_pulling_hints());
        self.pulls < PULLS_MAX + uncounted && !self.ingest.delays_pulls()
    }

    /// True if a pull of hints may start, however many others run.
    pub(super) fn may_pull_hints(&self) -> bool {
        !self.scheduler.is_pulling_hints() && !self.ingest.delays_pulls()
    }

    /// Returns the ticket for the next step of the pull `ticket`.
    pub(super) fn draw_step(&mut self, ticket: Ticket) -> Ticket {
        self.steps = self.steps.wrapping_add(1);
        Ticket { generation: self.steps, ..ticket }
    }

    /// The sorted keyspaces with `copies`; `None` if there are no others.
    pub(super) fn keyspaces_among(&mut self, view: &ClusterView, copies: Copies) -> Option<Arc<[Bytes]>> {
        let list = || {
            let names = view.keyspaces.iter().map(|keyspace| keyspace.name.as_bytes());
            let names = names.filter(|name| view.place(name).is_some_and(|(_, other)| other == copies));
            let mut names: Vec<Bytes> = names.map(Bytes::copy_from_slice).collect();
            names.sort_unstable();
            (names.len() < view.keyspaces.len()).then(|| names.into())
        };
        self.keyspaces.entry(copies).or_insert_with(list).clone()
    }
}

impl RepairState {
    /// Returns the wounded vnodes, each with the replicas from which it must still be pulled.
    pub(crate) fn wounded(&self) -> impl Iterator<Item = Wounded> {
        self.wounds.vnodes().map(|vnode| {
            let mut waits_for: Vec<NodeId> = self.scheduler.owing(vnode).collect();
            // Remove duplicates, because a source replica is listed once for each replica group of the vnode.
            waits_for.sort_unstable();
            waits_for.dedup();
            Wounded { vnode, waits_for }
        })
    }

    /// True if this replica has no wounds and votes on all its registers.
    pub(crate) fn is_whole(&self) -> bool {
        self.wounds.is_whole() && !self.scheduler.is_mute()
    }

    /// True if other replicas may conclude from a pull of `group` that they have all that this replica ever stored.
    ///
    /// That is false while a loss of an only copy is not accepted. The group then does not move to other nodes, which
    /// would report the lost keys as absent.
    pub(super) fn is_intact_source(&self, view: &ClusterView, group: ReplicaGroup) -> bool {
        let tokens = view.ring.bits().tokens(group.vnode);
        let is_only_copy = group.copies.ring.min(view.ring.copies_max()) == 1 && view.is_present(group);
        let has_loss =
            || self.wounds.recorded.iter().any(|lost| lost.first <= tokens.last && tokens.first <= lost.last);
        let lacks_only_copy = is_only_copy && has_loss();
        !self.wounds.touch(group.vnode) && !lacks_only_copy
    }

    /// True if this replica has suspended voting on some of its registers until they are repaired.
    pub(crate) fn is_non_voting(&self) -> bool {
        self.scheduler.is_mute()
    }
}
