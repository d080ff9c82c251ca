//! The checker `progress` for two sites: bounds the round trips of a first copy, and of catching up after a cut.
//!
//! The round trip is so long that nothing else counts.

use core::time::Duration;

use rondo_protocol::limits::FEED_OVERLAP;
use rondo_protocol::now::Instant;
use rondo_protocol::standby::limits::CHECKPOINT_INTERVAL;
use rondo_protocol::topology::{TopologyChange, TopologyOptions};
use rondo_storage::catalogue::MemoryHome;

use super::link::Outage;
use super::{HEAL_TIME_MAX, MILLI, Sites, SitesPlan, TURNS_PER_LOOK, claims};
use crate::checkers::Violation;
use crate::fault::Fault;
use crate::plan::Plan;
use crate::profile::Profile;
use crate::random::Permille;
use crate::simulation::Report;

const ROUND_TRIP: Duration = Duration::from_millis(600);
const KEYS: usize = 1200;
const VALUE_BYTES: usize = 60_000;
const PUTS_AT_ONCE: usize = 8;
const NODES: usize = 3;
/// With this much for each member in each round trip, 21 members copy 1,000 MB a second over a link of 80 ms.
const BYTES_A_ROUND_TRIP: usize = 3_900_000;
/// The first pages of a pass, and the report of its cursors.
const ROUND_TRIPS_OF_PASS: u32 = 2;
/// A description of the primary, and the probes of its members.
const ROUND_TRIPS_AFTER_CUT: u32 = 3;
/// With this many bytes a second, the first copy outlasts a checkpoint of its progress.
const LIMITED_RATE: u64 = 300_000;
const LIMITED_COPY_TIME: Duration = Duration::from_secs((KEYS * VALUE_BYTES) as u64 / LIMITED_RATE);
/// Comparing all keys takes long, so a scenario that waits for repair does so once in this time.
const COMPARED_EVERY: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CopyScenario {
    /// The primary has many shards with small virtual nodes. In the other scenarios it has few shards with large ones.
    ManyShards,
    LargeVnodes,
    /// A member of the standby misses the first copy.
    AbsentMember,
    /// During the first copy, all nodes of both sites lose their power. The engines of the catalogues do not survive it.
    Restarts,
}

/// Runs the scenarios in turn.
pub fn run(seed: u64, readable: bool) -> Report {
    let scenarios =
        [CopyScenario::ManyShards, CopyScenario::LargeVnodes, CopyScenario::AbsentMember, CopyScenario::Restarts];
    scenarios[seed as usize % scenarios.len()].run(seed, readable)
}

impl CopyScenario {
    pub fn run(self, seed: u64, readable: bool) -> Report {
        let shapes = if self == CopyScenario::ManyShards { [(16, 8), (4, 6)] } else { [(1, 2), (2, 4)] };
        let mut plan = SitesPlan::default();
        for (site, (shards, vnode_bits)) in shapes.into_iter().enumerate() {
            let profile =
                Profile { site: Some(site as u64 + 1), vnode_bits, has_costs: true, ..Profile::calm(NODES, shards) };
            plan.sites[site] = Plan { profile, steps: Vec::new() };
        }
        let act = match self {
            CopyScenario::ManyShards | CopyScenario::LargeVnodes => Sites::copy_backlogs,
            CopyScenario::AbsentMember => Sites::copy_without_member,
            CopyScenario::Restarts => Sites::copy_through_restarts,
        };
        super::perform(&plan, (seed, readable), act)
    }
}

impl Sites {
    fn calm_down(&mut self) {
        self.worlds.iter_mut().for_each(|world| world.faults_on = false);
        self.link.heal();
        self.link.latency = (ROUND_TRIP / 2, ROUND_TRIP / 2);
        self.writes.rate = Permille(0);
        self.operator.end_script();
    }

    fn copy_backlogs(&mut self) -> Result<(), Violation> {
        self.calm_down();
        self.load(KEYS)?;
        self.copy("the first copy", 0)?;
        self.cut();
        self.load(KEYS)?;
        self.link.heal();
        self.copy("catching up", ROUND_TRIPS_AFTER_CUT)
    }

    /// The member must get the imported objects by repair, although they have no log records.
    fn copy_without_member(&mut self) -> Result<(), Violation> {
        self.calm_down();
        self.load(KEYS / 2)?;
        // No later pass returns to writes of this age.
        self.pass(4 * FEED_OVERLAP)?;
        self.link.first_pull = None;
        self.run(HEAL_TIME_MAX, |sites| sites.link.first_pull.is_some())?;
        let (now, (left, right)) = (self.now(), self.worlds[1].cluster.seats().partition(|seat| seat.0 == 0));
        self.worlds[1].faults_on = true;
        self.worlds[1].plan_fault(now, Fault::Partition { left, right });
        self.run(HEAL_TIME_MAX, |sites| !sites.worlds[1].cluster.latest().site.is_copying())?;
        if self.worlds[1].shards().all(|shard| shard.core().stats().standby_objects_imported == 0) {
            return Err(Violation::new("progress", "the whole first copy has gone through the logs".to_owned()));
        }
        let now = self.now();
        self.worlds[1].plan_fault(now, Fault::Reconnect);
        self.await_equal("a member does not get the first copy")
    }

    /// After the restarts the primary must not send the part again that the standby had copied a checkpoint earlier.
    fn copy_through_restarts(&mut self) -> Result<(), Violation> {
        self.calm_down();
        // Only a node that serves takes the command.
        self.pass(MILLI * 1000)?;
        let known = self.worlds[1].cluster.latest().options.clone();
        let wanted = TopologyOptions { copy_bytes_a_second: Some(LIMITED_RATE), ..known.clone() };
        self.worlds[1].request(TopologyChange::SetOptions { known, wanted });
        self.load(KEYS)?;
        self.pass(4 * FEED_OVERLAP)?;
        self.run(LIMITED_COPY_TIME, |sites| 250 <= sites.copied_permille())?;
        let copied = self.copied_permille();
        self.pass(CHECKPOINT_INTERVAL + COMPARED_EVERY)?;
        if copied < 250 || self.copied_permille() == 1000 {
            let what = format!("the copy has gone from {copied} to {} permille", self.copied_permille());
            return Err(Violation::new("scenario", what));
        }
        for world in &mut self.worlds {
            let (now, nodes) = (world.now(), world.cluster.members());
            world.faults_on = true;
            world.plan_fault(now, Fault::Crash { nodes: nodes.clone() });
            world.plan_fault(now + MILLI * 5000, Fault::Start { nodes });
        }
        self.pass(MILLI * 1000)?;
        self.worlds
            .iter()
            .flat_map(|world| &world.nodes)
            .flat_map(|node| &node.catalogues)
            .for_each(MemoryHome::break_engine);
        self.pass(COMPARED_EVERY)?;
        self.run(2 * LIMITED_COPY_TIME, |sites| claims::claimed(sites).is_some())?;
        let sent: u64 = self.worlds[0].shards().map(|shard| shard.core().stats().standby_objects_sent).sum();
        // The tokens of the keys are not quite evenly spread.
        let sent_max = KEYS * (1100 - copied) / 1000;
        if sent_max < sent as usize {
            let what = format!(
                "{sent} of {KEYS} objects are sent after a restart, with {copied} permille copied a minute before"
            );
            return Err(Violation::new("progress", what));
        }
        self.await_equal("the first copy does not end after a restart")
    }

    fn copied_permille(&self) -> usize {
        self.link.progress(&self.worlds, 1).iter().map(|known| known.copied_permille.into()).max().unwrap_or(0)
    }

    fn cut(&mut self) {
        self.link.outages.push(Outage { from: self.now(), until: Instant(u64::MAX), nodes: u64::MAX });
    }

    /// Runs until all replicas of the standby have the values of the primary.
    fn await_equal(&mut self, failure: &str) -> Result<(), Violation> {
        let deadline = self.now() + HEAL_TIME_MAX;
        while let Some(what) = claims::lagging_replica(self).or_else(|| claims::difference(self)) {
            if deadline <= self.now() {
                // The description has whole values.
                let what: String = what.chars().take(300).collect();
                return Err(Violation::new("standby", format!("{failure}: {what}")));
            }
            self.pass(COMPARED_EVERY)?;
        }
        claims::check(self)
    }

    fn load(&mut self, keys: usize) -> Result<(), Violation> {
        self.pass(MILLI * 1000)?;
        let (mut due, deadline): (Vec<usize>, _) = ((0..keys).collect(), self.now() + HEAL_TIME_MAX);
        while !due.is_empty() && self.now() < deadline {
            let (first, keys) = (self.writes.all.len(), due.split_off(due.len().saturating_sub(PUTS_AT_ONCE)));
            keys.iter().for_each(|key| self.writes.put(&format!("large{key}"), VALUE_BYTES, 0, &mut self.worlds[0]));
            self.pass(MILLI * 40)?;
            let failed = keys.into_iter().zip(&self.writes.all[first..]).filter(|(_, write)| write.ack.is_none());
            due.extend(failed.map(|(key, _)| key));
        }
        if due.is_empty() { Ok(()) } else { Err(Violation::new("progress", format!("{} puts have failed", due.len()))) }
    }

    fn pass(&mut self, time: Duration) -> Result<(), Violation> {
        let until = self.now() + time;
        while self.now() < until {
            self.take_turn()?;
        }
        Ok(())
    }

    /// Runs until the standby has all writes, and checks the round trips from its first pull on.
    fn copy(&mut self, work: &str, extra_round_trips: u32) -> Result<(), Violation> {
        let of_bytes = (KEYS * VALUE_BYTES).div_ceil(NODES * BYTES_A_ROUND_TRIP) as u32;
        let (began, round_trips_max) = (self.now(), of_bytes + ROUND_TRIPS_OF_PASS + extra_round_trips);
        self.link.first_pull = None;
        while claims::claimed(self).is_none_or(|claimed| claimed < began) {
            let limit = self.link.first_pull.map_or(began + HEAL_TIME_MAX, |at| at + ROUND_TRIP * round_trips_max);
            if limit < self.now() {
                let what = format!("{work} takes more than {round_trips_max} round trips: {}", self.describe());
                return Err(Violation::new("progress", what));
            }
            (0..TURNS_PER_LOOK).try_for_each(|_| self.take_turn())?;
            self.operator.act(&mut self.worlds, &mut self.link);
        }
        claims::check(self)?;
        claims::difference(self).map_or(Ok(()), |what| Err(Violation::new("standby", what)))
    }
}
