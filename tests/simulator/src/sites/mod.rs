//! Two clusters, each a [`World`] with its own faults, of which one follows the other.
//!
//! `link` runs the followers and carries their traffic, `operator` gives the commands, `writes` has the clients, and
//! `programs` follow the primary. `claims`, `rejoin` and `trims` check what the clusters claim, and `losses` has the
//! conditions of those claims. `backlog` counts the round trips of a large copy. The worlds advance in turns of `QUANTUM`.

pub mod backlog;
mod claims;
mod link;
mod losses;
mod operator;
mod plan;
mod programs;
mod rejoin;
mod scenario;
mod trims;
mod writes;

use core::time::Duration;

use rondo_protocol::now::Instant;
use rondo_protocol::topology::site::SiteRole;

use crate::checkers::Violation;
use crate::fault::Seat;
use crate::plan::Plan;
use crate::random::{Permille, Random};
use crate::simulation::{self, Report};
use crate::world::{SiteMail, World};
use link::SiteLink;
use losses::SiteLosses;
use operator::Operator;
use plan::{FAULT_TIME, MILLI, OperatorCommand};
pub use plan::{SiteScenario, SitesPlan};
use programs::Programs;
use scenario::ClockStep;

use writes::Writes;

const QUANTUM: Duration = Duration::from_millis(4);
/// The operator acts, and the claims are checked, once in this many turns.
const TURNS_PER_LOOK: u64 = 25;
/// Each scenario runs in one of this many seeds.
const SCENARIO_CHANCES: usize = 20;
/// After the faults, each goal is reached within this time.
const HEAL_TIME_MAX: Duration = Duration::from_secs(90);

pub(crate) struct Sites {
    worlds: [World; 2],
    link: SiteLink,
    operator: Operator,
    writes: Writes,
    programs: Programs,
    losses: SiteLosses,
    random: Random,
    /// The most that a clock of either site has been ahead.
    clocks_ahead: Duration,
    /// The most that a scenario puts all clocks of the primary ahead for a whole sweep interval: the condition of claim Y7.
    lasting_jump: Duration,
    /// The steps of wall clocks that a scenario still has to make, latest first.
    clock_steps: Vec<ClockStep>,
    /// True until a scenario has interrupted the first copy.
    interrupts_copy: bool,
    turns: u64,
}

/// Runs two clusters with the faults and the commands of `seed`.
pub fn run(seed: u64, readable: bool) -> Report {
    let scenario = SiteScenario::ALL.get(Random::from_seed(seed).index(SCENARIO_CHANCES));
    play(&SitesPlan::draw(seed, scenario.copied(), true), seed, readable)
}

/// Runs a scenario without other faults.
pub fn run_calm(seed: u64, scenario: SiteScenario) -> Report {
    play(&SitesPlan::draw(seed, Some(scenario), false), seed, false)
}

/// Plays a plan. The seed draws the requests, the link's outages, and all latencies.
pub fn play(plan: &SitesPlan, seed: u64, readable: bool) -> Report {
    let must_trim = plan.scenario == Some(SiteScenario::ExpiringValues) && plan.is_calm;
    perform(plan, (seed, readable), |sites| sites.act(must_trim))
}

fn perform(
    plan: &SitesPlan,
    (seed, readable): (u64, bool),
    act: impl FnOnce(&mut Sites) -> Result<(), Violation>,
) -> Report {
    let mut random = Random::from_seed(seed ^ 0x91a7_57e2);
    let worlds = plan.sites.each_ref().map(|Plan { profile, steps }| {
        let mut world = World::new(profile.clone(), random.draw(), readable);
        let offset = random.between(0, 300) as i64 - 150;
        world.nodes.iter_mut().for_each(|node| node.clock_off_millis += offset);
        steps.iter().for_each(|step| world.plan_fault(step.at, step.fault.clone()));
        world.begin();
        world
    });
    let (link, operator) = (SiteLink::new(&worlds, random.fork()), Operator::new(&plan.commands, &mut random));
    let writes = Writes::new(random.fork());
    let mut sites = Sites {
        worlds,
        link,
        operator,
        writes,
        programs: Programs::new(seed),
        losses: SiteLosses::default(),
        random,
        clocks_ahead: Duration::ZERO,
        lasting_jump: Duration::ZERO,
        clock_steps: Vec::new(),
        interrupts_copy: false,
        turns: 0,
    };
    // A primary that cannot reach its standbys continues writing.
    sites.link.asks_standbys = plan.scenario.is_none() && Random::from_seed(seed ^ 0x7a6e).happens(Permille(500));
    plan.scenario.into_iter().for_each(|scenario| scenario.arrange(&mut sites));
    let verdict = simulation::guarded(|| act(&mut sites));
    let [one, other] = sites.worlds.map(|world| simulation::report(world, Ok(()), Vec::new()));
    let of_site = |site: usize, tail: Vec<String>| tail.into_iter().map(move |line| format!("site {site} {line}"));
    let tail = of_site(0, one.tail).chain(of_site(1, other.tail)).collect();
    Report { violation: verdict.err(), hash: one.hash ^ other.hash.rotate_left(1), tail, script: plan.lines(), ..one }
}

impl Sites {
    fn act(&mut self, must_trim: bool) -> Result<(), Violation> {
        self.run(FAULT_TIME, |_| false)?;
        if must_trim {
            trims::check_freed(self)?;
        }
        self.worlds.iter_mut().for_each(World::heal);
        self.link.heal();
        self.operator.end_script();
        self.await_caught_up()?;
        if self.random.happens(Permille(500)) {
            self.switch_in_peace()?;
        }
        self.writes.stop();
        self.await_caught_up()?;
        self.reach("standby", "the clusters do not become equal", |sites| {
            claims::difference(sites).map_or(Ok(()), Err)
        })?;
        self.reach("standby", "the replicas of the standby do not become equal", |sites| {
            claims::lagging_replica(sites).map_or(Ok(()), Err)
        })?;
        self.reach("takeover", "the programs cannot change their registers", |sites| {
            let site = sites.programs.common_site()?;
            sites.writes.change_all_registers(site, &mut sites.worlds[site])
        })?;
        self.await_caught_up()
    }

    /// A switch between healthy clusters succeeds.
    fn switch_in_peace(&mut self) -> Result<(), Violation> {
        self.rewind_future_clocks()?;
        let reigns = self.operator.reigns.len();
        self.reach("takeover", "a switch does not succeed", |sites| {
            if reigns < sites.operator.reigns.len() {
                return Ok(());
            }
            sites.operator.give(OperatorCommand::Switch, &mut sites.worlds);
            Err(sites.describe())
        })
    }

    /// A member of the primary that has logged a time in the far future prevents a switch, which then must not pause the
    /// writes. The operator restarts that member with `rewind-clock`, as the status advises.
    fn rewind_future_clocks(&mut self) -> Result<(), Violation> {
        let primary = self.operator.primary();
        let is_ahead = |seat: &Seat| {
            let node = &self.worlds[primary].nodes[seat.0];
            let limit = node.now(self.now()).wall.plus(HEAL_TIME_MAX);
            node.shards().iter().any(|shard| limit < shard.driver.core().latest_time())
        };
        let nodes: Vec<Seat> = self.worlds[primary].cluster.members().into_iter().filter(is_ahead).collect();
        if nodes.is_empty() {
            return Ok(());
        }
        let is_paused = |sites: &mut Sites| sites.worlds[primary].cluster.latest().site.role != SiteRole::Primary;
        self.operator.give(OperatorCommand::Switch, &mut self.worlds);
        self.run(FAULT_TIME, is_paused)?;
        if is_paused(self) {
            return Err(Violation::new(
                "takeover",
                format!("writes pause for a switch that the clocks of {nodes:?} prevent"),
            ));
        }
        nodes.into_iter().for_each(|seat| self.worlds[primary].restart_with_rewind(seat));
        Ok(())
    }

    fn await_caught_up(&mut self) -> Result<(), Violation> {
        let now = self.now();
        self.reach("standby", "the standby does not catch up", |sites| {
            let is_caught_up =
                sites.operator.is_idle(&sites.worlds) && claims::claimed(sites).is_some_and(|time| now < time);
            if is_caught_up { Ok(()) } else { Err(sites.describe()) }
        })
    }

    /// Runs until `goal` is reached. Its error says what is missing.
    fn reach(
        &mut self,
        checker: &'static str,
        what: &str,
        mut goal: impl FnMut(&mut Sites) -> Result<(), String>,
    ) -> Result<(), Violation> {
        self.run(HEAL_TIME_MAX, |sites| goal(sites).is_ok())?;
        goal(self).map_err(|missing| Violation::new(checker, format!("{what}, long after all faults: {missing}")))
    }

    fn describe(&self) -> String {
        let sites = self.worlds.each_ref().map(|world| (world.cluster.latest().epoch, &world.cluster.latest().site));
        format!("{:?}; {sites:?}", self.link.progress(&self.worlds, self.operator.standby()))
    }

    fn now(&self) -> Instant {
        self.worlds[0].now()
    }

    fn run(&mut self, time: Duration, mut is_done: impl FnMut(&mut Sites) -> bool) -> Result<(), Violation> {
        let until = self.now() + time;
        while self.now() < until {
            self.take_turn()?;
            self.turns += 1;
            if self.turns.is_multiple_of(TURNS_PER_LOOK) {
                if self.operator.is_about_to_rejoin(&self.worlds) {
                    rejoin::check(self)?;
                }
                self.operator.act(&mut self.worlds, &mut self.link);
                claims::check(self)?;
                self.programs.step(&self.worlds, &self.operator.reigns)?;
                if is_done(self) {
                    break;
                }
            }
        }
        Ok(())
    }

    fn take_turn(&mut self) -> Result<(), Violation> {
        let now = self.now();
        while let Some(ClockStep { site, nodes, millis, .. }) = self.clock_steps.pop_if(|step| step.at <= now) {
            self.worlds[site].nodes.iter_mut().take(nodes).for_each(|node| node.clock_off_millis += millis);
        }
        for site in 0..2 {
            let world = &mut self.worlds[site];
            world
                .run(QUANTUM, |_| false)
                .map_err(|Violation { checker, what }| Violation::new(checker, format!("site {site}: {what}")))?;
            let ahead = world.nodes.iter().map(|node| node.clock_off_millis.max(0) as u64).max();
            // The steps of a scenario excuse no claim, because the other site's clocks are right meanwhile.
            let ahead = ahead.filter(|_| self.clock_steps.len().is_multiple_of(2));
            self.clocks_ahead = self.clocks_ahead.max(Duration::from_millis(ahead.unwrap_or_default()));
        }
        self.losses.update(&mut self.worlds, self.operator.standby(), self.writes.all.len());
        if self.operator.note_takeover(&self.worlds, self.clocks_ahead) {
            self.losses.on_takeover();
            claims::check(self)?;
        }
        for site in 0..2 {
            for mail in core::mem::take(&mut self.worlds[site].mail) {
                match mail {
                    SiteMail::Reply(number, reply) => self.link.on_reply(number, &reply, self.now()),
                    SiteMail::Copied(number, outcome) => self.link.on_copied(number, outcome, &self.worlds),
                    SiteMail::Written(number, reply) => {
                        self.writes.on_reply(number, reply, &self.worlds, &self.operator)?
                    }
                    SiteMail::Appended(key, object) => {
                        claims::check_time(self, site, &key, &object)?;
                        trims::check_time(self, &key, &object)?;
                    }
                }
            }
        }
        self.link.step(&mut self.worlds);
        self.interrupt_copy();
        self.writes.step(&mut self.worlds, &self.operator, &self.programs);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use rondo_protocol::planted::{Planted, plant};

    use super::*;

    #[test]
    fn a_time_in_the_future_pauses_no_primary_and_a_rewind_allows_the_switch() {
        let violation = |seed| run_calm(seed, SiteScenario::LoneStartInFuture).violation;
        plant(Some(Planted::PauseIgnoresFutureTime));
        // Half of the seeds end with a switch. In a few the lone node takes a write, which then needs `cluster retime`.
        let is_caught = |seed: &u64| violation(*seed).is_some_and(|found| found.what.contains("writes pause"));
        let seed = (0..10).find(is_caught).expect("the bug is caught");
        plant(None);
        assert_eq!(violation(seed), None);
    }
}
