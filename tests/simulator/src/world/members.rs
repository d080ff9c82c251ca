//! Membership and topology changes: the state that nodes persist, and the commands of operators.

use core::num::NonZeroU16;
use core::time::Duration;

use rondo_protocol::access::{PasswordHash, Rights, User};
use rondo_protocol::limits::TIME_CORRECTION_LEAD;
use rondo_protocol::node::{NodeId, ShardIndex};
use rondo_protocol::topology::detour::MoveObstacles;
use rondo_protocol::topology::{DurableState, Goal, Member, Topology, TopologyChange, Voters};
use rondo_protocol::wire::{PeerJoin, PeerReject, PeerVersion, RejectReason};

use super::{Occurrence, ShardLife, World};
use crate::checkers::{Violation, new_ring};
use crate::cluster::{self, REPLICAS, original};
use crate::fault::{FaultKind, Seat};
use crate::random::Permille;
use crate::shard_event::ShardEvent;

/// The maximum time that a node takes to pass a new view to all its shards.
const VIEW_TIME_MAX: Duration = Duration::from_millis(20);
/// The number of small steps into which a move is divided. Each takes a second or more.
const SMALL_STEPS: usize = 3;
/// The most splits of a run. Each doubles the work of repair.
const SPLITS_MAX: u8 = 2;
/// The interval between a machine's attempts to join.
const KNOCK_INTERVAL: Duration = Duration::from_millis(300);
/// The minimum and maximum time until a machine has a new directory in place of a lost one.
const NEW_DISK_TIME: (Duration, Duration) = (Duration::from_millis(1100), Duration::from_secs(2));

impl World {
    /// The topology state that a member starts with: its persisted state, the first epoch for a founder, or the state
    /// that it receives on joining. `None` if the node is not a member.
    pub(super) fn minutes_of(&self, seat: Seat) -> Option<DurableState> {
        let node = &self.nodes[seat.0];
        let told = |topology: &Topology| DurableState::new(node.disk, &seat.to_string(), topology.clone());
        let names = |topology: &&Topology| topology.member(node.id).is_some_and(|member| member.disk == node.disk);
        let known = [self.cluster.founded(), self.cluster.latest()].into_iter().find(names).map(told);
        node.durable_state.clone().or(known).filter(|_| !node.has_left)
    }

    /// Whether this is the first start of a founder. Its empty directory then lacks no data.
    pub(super) fn is_founding(&self, seat: Seat) -> bool {
        let node = &self.nodes[seat.0];
        let own = self.cluster.founded().member(node.id);
        node.durable_state.is_none() && own.is_some_and(|own| own.disk == node.disk)
    }

    /// A machine whose directory the cluster does not know asks to join, and retries until it is admitted.
    pub(super) fn knock(&mut self, seat: Seat) {
        let node = &self.nodes[seat.0];
        if !node.is_down() || node.has_left || self.now() < node.knocks_at {
            return;
        }
        if self.minutes_of(seat).is_some() {
            return self.start(seat);
        }
        if !self.has_keepers_without(None) {
            self.give_up_lost();
        }
        let node = &self.nodes[seat.0];
        let member = cluster::member(seat, node.disk, self.profile.racks);
        let member = Member { peer_addr: node.address.clone(), key: Some(cluster::node_key(node.disk)), ..member };
        let since = self.cluster.latest().member(node.id).map_or(0, |known| known.since);
        self.request(TopologyChange::Join(Member { since, ..member }));
        self.nodes[seat.0].knocks_at = self.now() + KNOCK_INTERVAL;
        self.schedule.after(KNOCK_INTERVAL, Occurrence::Knock(seat));
    }

    /// Whether a machine has persisted the latest epoch.
    pub(super) fn knows_latest(&self, seat: Seat) -> bool {
        let known = self.nodes[seat.0].durable_state.as_ref().map(|durable_state| durable_state.topology.epoch);
        known == Some(self.cluster.latest().epoch)
    }

    /// Whether a majority of the keepers still have their directories, or copies of them. If `seat` is given, assumes
    /// that it loses its own and counts only keepers that vote and have persisted the latest epoch.
    pub(super) fn has_keepers_without(&self, seat: Option<Seat>) -> bool {
        let latest = self.cluster.latest();
        let is_whole = |keeper: &&NodeId| {
            let node = &self.nodes[self.cluster.seat(**keeper).0];
            let votes = || self.is_recorded(node.seat) && self.knows_latest(node.seat);
            let is_left = seat.is_none_or(|lost| lost != node.seat && votes());
            is_left && latest.member(node.id).is_some_and(|member| original(member.disk) == original(node.disk))
        };
        let keepers = latest.keepers();
        keepers.len() / 2 < keepers.iter().filter(is_whole).count()
    }

    /// Destroys the directories of a majority of the keepers. Replacing them takes more than a second.
    pub(super) fn lose_keepers(&mut self) {
        let latest = self.cluster.latest();
        let has_disk = |member: &Member| {
            let seat = self.cluster.seat(member.id());
            self.nodes[seat.0].disk == member.disk && self.knows_latest(seat)
        };
        if !latest.members.iter().all(has_disk) {
            return; // Otherwise the cluster could lose its topology state entirely.
        }
        let keepers = latest.keepers();
        for keeper in &keepers[..=keepers.len() / 2] {
            let seat = self.cluster.seat(*keeper);
            self.lose_disk(seat);
            let time = self.random.time(NEW_DISK_TIME.0, NEW_DISK_TIME.1);
            self.schedule.after(time, Occurrence::Knock(seat));
        }
    }

    /// An operator declares the lost directories to some node, so that the remaining members vote in place of the
    /// keepers.
    fn give_up_lost(&mut self) {
        let Some(asked) = self.somebody() else { return };
        let Some(known) = self.nodes[asked.0].durable_state.as_ref() else { return };
        let members: Vec<&Member> = known.topology.present().collect();
        let lost = members.iter().filter(|member| self.nodes[self.cluster.seat(member.id()).0].disk != member.disk);
        let disks: Vec<u64> = lost.map(|member| member.disk).collect();
        let left = members.len() - disks.len();
        let by = if members.len() / 2 < left { Voters::Members } else { Voters::WhoeverIsLeft };
        self.propose_at(asked, TopologyChange::GiveUp { disks, writes_off: false, by });
    }

    /// Starts to persist a node's topology state, including its promises.
    pub(super) fn keep(&mut self, of: ShardLife, durable_state: DurableState) {
        let (quickest, slowest) = self.profile.disk.latency;
        let time = self.random.time(quickest, slowest);
        self.nodes[of.seat.0].keeping = Some(durable_state);
        self.schedule.after(time, Occurrence::Shard(of, ShardEvent::StateDurable));
    }

    pub(super) fn on_state_durable(&mut self, of: ShardLife) {
        let node = &mut self.nodes[of.seat.0];
        if let Some(durable_state) = node.keeping.take() {
            node.durable_state = Some(durable_state);
            self.drive(of, "kept", |driver, now, out| driver.kept(now, true, out));
        }
    }

    /// Handles a power cut while the topology state is being written: the write survives half of the time.
    pub(super) fn forget_what_is_being_kept(&mut self, seat: Seat) {
        let is_written = self.random.happens(Permille(500));
        let node = &mut self.nodes[seat.0];
        if let Some(durable_state) = node.keeping.take().filter(|_| is_written) {
            node.durable_state = Some(durable_state);
        }
    }

    /// Records that a node adopts this topology. Returns false on a violation, such as two topologies for one epoch.
    fn note_epoch(&mut self, seat: Seat, topology: &Topology) -> bool {
        let before = self.cluster.latest().clone();
        match self.cluster.note(topology) {
            Err(what) => {
                self.broken("topology", what);
                return false;
            }
            Ok(false) => return true,
            Ok(true) => {}
        }
        let now = self.now();
        self.registers.epoch = before.epoch;
        self.note_passing(&before);
        if before.lost.len() < topology.lost.len() {
            self.coverage.met(FaultKind::Recovered);
        }
        self.trace.note(now, "epoch", &[topology.epoch], || format!("{seat} is the first in it: {topology:?}"));
        let has_moved =
            |old: &&Member| topology.member(old.id()).is_some_and(|member| member.peer_addr != old.peer_addr);
        self.coverage.met_times(FaultKind::Compression, u64::from(before.compressed != topology.compressed));
        self.coverage.met_times(FaultKind::NewUsers, u64::from(before.access != topology.access));
        self.coverage.met_times(FaultKind::Moved, before.members.iter().filter(has_moved).count() as u64);
        if before.sweeps != topology.sweeps {
            self.coverage.sweeps += 1;
            self.horizons.push((now, topology.sweeps.horizon.time));
        }
        self.coverage.met_times(FaultKind::Split, u64::from(before.vnode_bits != topology.vnode_bits));
        self.coverage
            .met_times(FaultKind::SweptInMove, u64::from(before.sweeps != topology.sweeps && before.is_resting()));
        let is_over = before.members.len() == topology.members.len() && topology.steps_left() < before.steps_left();
        let next = before.next.as_ref().filter(|next| is_over && next.steps[0] == topology.owners);
        let moves = &mut self.coverage.moves;
        if self.faults_on {
            moves.steps += u64::from(next.is_some());
            moves.splits += u64::from(before.vnode_bits != topology.vnode_bits);
            moves.aborts += u64::from(is_over && next.is_none() && topology.next.is_none());
        } else {
            moves.steps_after_faults += u64::from(next.is_some());
        }
        let Some(goal) = next else { return true };
        self.count_move_step(&before, topology, goal);
        self.ring_changes.push(now);
        self.ring_epoch = topology.epoch;
        if let Err(Violation { checker, what }) = new_ring::check(self) {
            self.broken(checker, what);
            return false;
        }
        true
    }

    /// Counts the effects of a finished step towards `goal`. One step can serve several commands.
    fn count_move_step(&mut self, before: &Topology, after: &Topology, goal: &Goal) {
        let copies =
            |topology: &Topology| -> Vec<u8> { topology.keyspaces.iter().map(|known| known.replicas).collect() };
        let seat = |owner: u16| self.cluster.seat(before.members[usize::from(owner)].id());
        let is_replacement = |(old, new): (&u16, &u16)| {
            goal.weights.get(usize::from(*old)) == Some(&0) && self.replacements.contains(&(seat(*old), seat(*new)))
        };
        let effects = [
            (FaultKind::NewCopies, copies(before) != copies(after)),
            (FaultKind::NewRack, before.members.iter().zip(&after.members).any(|(old, new)| old.rack != new.rack)),
            (FaultKind::Replaced, before.owners.iter().zip(&after.owners).any(is_replacement)),
        ];
        for (kind, has_effect) in effects {
            self.coverage.met_times(kind, u64::from(has_effect));
        }
        if effects.iter().all(|(_, has_effect)| !has_effect) {
            self.coverage.met(FaultKind::NewRing);
        }
    }

    /// Records that a node adopts this topology, or starts with it. Returns false on a violation, or if the node is no
    /// member any more, and therefore exits.
    pub(super) fn enter_epoch(&mut self, seat: Seat, topology: &Topology) -> bool {
        let (id, access) = (self.cluster.id(seat), &topology.access);
        let is_member = topology.member(id).is_some();
        let has_secrets = !access.users.is_empty() || !access.authorities.is_empty();
        if !is_member && has_secrets {
            self.broken("access", format!("{seat} is no member any more, and learns secrets"));
            return false;
        }
        if is_member && !self.note_epoch(seat, topology) {
            return false;
        }
        let is_over = topology.is_over_for(id, self.nodes[seat.0].disk);
        if is_over {
            self.nodes[seat.0].has_left = true;
            self.schedule.after(Duration::ZERO, Occurrence::Left(seat));
        }
        !is_over
    }

    /// Applies a topology that a serving node has adopted.
    pub(super) fn adopt(&mut self, of: ShardLife, topology: &Topology) {
        if !self.enter_epoch(of.seat, topology) {
            return;
        }
        for shard in self.lives(of.seat) {
            let time = self.random.time(Duration::ZERO, VIEW_TIME_MAX);
            self.schedule.after(time, Occurrence::Shard(shard, ShardEvent::View(topology.epoch)));
        }
    }

    /// Adds or removes a user. At the same time, checks that a node without the cluster key cannot join, nor one that
    /// is too old.
    pub(super) fn change_users(&mut self) {
        let latest = self.cluster.latest();
        let (known, mut wanted) = (latest.access.clone(), latest.access.clone());
        if !wanted.remove("guest") {
            let password = PasswordHash::of(&latest.epoch.to_le_bytes());
            wanted.set(User { name: "guest".to_owned(), password, rights: Rights::default() });
        }
        let keys = latest.members.iter().map(|member| (member.disk, cluster::node_key(member.disk))).collect();
        let Some(seat) = self.somebody() else { return };
        self.propose_at(seat, TopologyChange::SetAccess { known, wanted, keys });

        let (key, of) = (cluster::node_key(1), ShardLife { seat, life: self.nodes[seat.0].life, shard: ShardIndex(0) });
        let member = Member { name: "stranger".to_owned(), key: Some(key), ..cluster::member(seat, 1, 1) };
        let old = PeerJoin {
            cluster: "sim".to_owned(),
            cluster_id: 0,
            former: 0,
            member,
            version: None,
            features: Default::default(),
        };
        let mut answers = Vec::new();
        self.drive(of, "stranger", |driver, now, out| {
            let current = PeerJoin { version: Some(PeerVersion::HIGHEST), ..old.clone() };
            for (join, expected) in [(&current, RejectReason::NoClusterKey), (&old, RejectReason::Version)] {
                let credentials = cluster::credentials(Some(key), expected == RejectReason::Version);
                answers.push((expected, driver.admit(now, join, &credentials, out)));
            }
        });
        for (expected, answer) in answers {
            if !matches!(answer, Err(PeerReject { reason, .. }) if reason == expected) {
                self.broken("access", format!("{seat} does not turn a stranger away for {expected:?}: {answer:?}"));
            }
        }
    }

    /// An operator sends a topology change to a random serving member.
    pub(crate) fn request(&mut self, change: TopologyChange) {
        if let Some(seat) = self.somebody() {
            self.propose_at(seat, change);
        }
    }

    fn somebody(&mut self) -> Option<Seat> {
        let serving = |seat: &Seat| self.nodes[seat.0].serving().is_some();
        let asked: Vec<Seat> = self.cluster.members().into_iter().filter(serving).collect();
        (!asked.is_empty()).then(|| *self.random.pick(&asked))
    }

    pub(crate) fn propose_at(&mut self, seat: Seat, change: TopologyChange) {
        let of = ShardLife { seat, life: self.nodes[seat.0].life, shard: ShardIndex(0) };
        self.drive(of, "proposal", |driver, now, out| driver.request(now, 1, change, out));
    }

    /// Redistributes the keys over all members except `leaving`.
    pub(crate) fn rebalance(&mut self, leaving: Option<Seat>) {
        let leaving = leaving.map(|seat| self.cluster.id(seat));
        let latest = self.cluster.latest();
        let weight = |member: &Member| {
            if leaving == Some(member.id()) { 0 } else { member.weight }
        };
        let goal = Goal { weights: latest.members.iter().map(weight).collect(), ..latest.goal() };
        if goal.weights.iter().filter(|weight| 0 < **weight).count() < usize::from(REPLICAS) {
            return;
        }
        self.deal(goal);
    }

    /// Corrects the time, with the keys that the running members have found.
    pub(super) fn retime(&mut self) {
        let running = || self.nodes.iter().filter(|node| !node.is_down());
        let Some(now) = running().next().map(|node| node.now(self.now())) else { return };
        let found = running().flat_map(|node| node.shards()).map(|shard| shard.core().future(now).keys.latest);
        let (time, latest) = (now.wall.plus(TIME_CORRECTION_LEAD), found.max().unwrap_or_default());
        self.request(TopologyChange::CorrectTime { time, latest });
    }

    /// Changes the rack of a member.
    pub(super) fn set_rack(&mut self, seat: Seat, rack: &str) {
        let (latest, id) = (self.cluster.latest(), self.cluster.id(seat));
        let mut goal = latest.goal();
        if let Some(place) = latest.members.iter().position(|member| member.id() == id) {
            rack.clone_into(&mut goal.racks[place]);
            self.deal(goal);
        }
    }

    /// Replaces the member `old`, if it is down, with `new`.
    pub(super) fn replace(&mut self, old: Seat, new: Seat) {
        let latest = self.cluster.latest();
        if let Ok(goal) = latest.replaced(&old.to_string(), &new.to_string())
            && self.nodes[old.0].is_down()
            // In a ring of few virtual nodes, two small members can look like an aborted replacement.
            && usize::from(REPLICAS) <= goal.weights.iter().filter(|weight| 0 < **weight).count()
        {
            self.replacements.push((old, new));
            self.begin_move(goal);
        }
    }

    pub(super) fn abort(&mut self) {
        self.has_aborted = true;
        self.request(TopologyChange::Abort);
    }

    /// True if a member that had left has taken over only a part of another's keys, because that move was aborted. An
    /// abort keeps the finished steps and the old weights, so these keys stay there until the operator rebalances.
    pub(crate) fn has_abort_left_keys_without_weight(&self) -> bool {
        let latest = self.cluster.latest();
        let weight_of_owner = |seat: Seat| {
            let mut owners = latest.owners.iter().map(|owner| &latest.members[usize::from(*owner)]);
            owners.find(|member| member.id() == self.cluster.id(seat)).map(|member| member.weight)
        };
        let is_half_done =
            |(old, new): &(Seat, Seat)| matches!((weight_of_owner(*old), weight_of_owner(*new)), (Some(1..), Some(0)));
        self.has_aborted && latest.next.is_none() && self.replacements.iter().any(is_half_done)
    }

    /// Proposes a detour around `absent`, as a keeper does after a minute. The node may be up, like one that is wrongly
    /// suspected.
    pub(super) fn take_detour(&mut self, absent: Seat) {
        let obstacles = MoveObstacles { absent: [self.cluster.id(absent)].into(), ..MoveObstacles::default() };
        let latest = self.cluster.latest();
        if let Some(goal) = latest.detour(&obstacles) {
            self.coverage.moves.detours += 1;
            self.request(TopologyChange::Begin { epoch: latest.epoch, goal });
        }
    }

    /// Starts to move keys according to the weights, racks and Ns of `aim`.
    fn deal(&mut self, aim: Goal) {
        let latest = self.cluster.latest();
        let mut steps = latest.plan(&aim, &self.member_shards()).steps;
        if steps.is_empty() {
            steps.push(latest.owners.clone());
        }
        self.begin_move(Goal { steps, ..aim });
    }

    /// Starts a move, half of the time in up to [`SMALL_STEPS`] steps for each step of `goal`.
    fn begin_move(&mut self, goal: Goal) {
        let is_divided = self.random.happens(Permille(500));
        let latest = self.cluster.latest();
        let per_shard = latest.moves(&goal).map_or(0, |moves| moves.len()).div_ceil(SMALL_STEPS);
        let one_each = vec![NonZeroU16::MIN; latest.members.len()];
        let goal = if is_divided { latest.in_small_steps(goal, &one_each, per_shard.max(1)) } else { goal };
        self.request(TopologyChange::Begin { epoch: latest.epoch, goal });
    }

    fn member_shards(&self) -> Vec<NonZeroU16> {
        let members = self.cluster.latest().members.iter();
        members.map(|member| self.cluster.shards(self.cluster.seat(member.id()))).collect()
    }

    /// Halves each virtual node.
    pub(super) fn split(&mut self) {
        if SPLITS_MAX <= self.cluster.latest().vnode_bits.split() {
            return;
        }
        self.request(TopologyChange::Split { epoch: self.cluster.latest().epoch, bits: 1 });
    }
}
