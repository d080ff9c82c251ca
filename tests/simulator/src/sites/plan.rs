//! The plan of a run with two sites, as data and as text.
//!
//! ```text
//! scenario LongOutage
//! at 4200ms switch
//! site 1
//! at 120ms crash n2
//! ```
//! The scenario and the operator's commands come first. The lines after `site 1` and `site 2` are those of a [`Plan`].

use core::time::Duration;

use rondo_protocol::limits::SWEEP_INTERVAL;
use rondo_protocol::now::Instant;

use crate::fault::{self, Fault, FaultKind, Seat};
use crate::nemesis;
use crate::plan::{Plan, Step};
use crate::profile::{Profile, SmallLimits};
use crate::random::{Permille, Random};

pub(super) const MILLI: Duration = Duration::from_millis(1);
pub(super) const FAULT_TIME: Duration = Duration::from_secs(14);
/// In some seeds each node of a site has this many times its usual shards.
const MANY_SHARDS: u16 = 4;
/// The most keys in each keyspace.
pub(super) const KEYS_MAX: usize = 24;

#[derive(Clone, Debug, Default)]
pub struct SitesPlan {
    pub(super) scenario: Option<SiteScenario>,
    /// True if the scenario has no other faults.
    pub(super) is_calm: bool,
    pub(super) commands: Vec<(Instant, OperatorCommand)>,
    pub(super) sites: [Plan; 2],
    /// The site whose lines are being read.
    reading: Option<usize>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SiteScenario {
    /// The link is down for longer than the hold, and deletes are purged meanwhile.
    LongOutage,
    /// A keyspace is dropped and created again while the link is down.
    UnseenRenewal,
    /// A member of the standby is cut off during a promotion, and still reaches the primary.
    UnheardPromotion,
    /// Most keepers of the standby lose their disks, after those of the other members were full for a while.
    LostCopies,
    /// The primary gets its first user, and removes it while the link is down.
    RemovedUser,
    /// The standby is promoted while the link is down. The former primary must stop by itself when the link returns.
    ReturningPrimary,
    /// The clock of a keeper of the standby is a day ahead for a moment, and the standby is promoted later.
    WrongKeeperClock,
    /// All clocks of the primary are ahead for a moment while it takes writes.
    FutureWrites,
    /// The link is down while many values expire.
    ExpiringValues,
    /// The same, and all clocks of the primary are ahead for less than a sweep interval.
    JumpBesideExpiry,
    /// A node of the primary starts while its clock is a day ahead and no peer is up. It restarts with the right time.
    LoneStartInFuture,
    /// The first copy has many pages. Meanwhile a member of the standby is cut off, and the link fails for a moment.
    InterruptedCopy,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum OperatorCommand {
    Switch,
    /// The node with this number, if there is one, is cut off from its cluster at that moment.
    Promote(usize),
    RenewKeyspace,
}

impl SiteScenario {
    /// The scenarios that seeds combine with other faults.
    pub(super) const ALL: [SiteScenario; 9] = [
        SiteScenario::LongOutage,
        SiteScenario::UnseenRenewal,
        SiteScenario::UnheardPromotion,
        SiteScenario::LostCopies,
        SiteScenario::RemovedUser,
        SiteScenario::ExpiringValues,
        SiteScenario::WrongKeeperClock,
        SiteScenario::FutureWrites,
        SiteScenario::InterruptedCopy,
    ];
}

impl SitesPlan {
    pub(super) fn draw(seed: u64, scenario: Option<SiteScenario>, has_faults: bool) -> SitesPlan {
        let mut random = Random::from_seed(seed ^ 0x5173_57e2);
        let sites = [0, 1].map(|site| {
            let mut profile = profile_of(site, scenario, &mut random);
            profile.has_old_peers &= has_faults;
            profile.has_lags = has_faults && random.happens(Permille(300));
            let mut steps = nemesis::draw(&profile, &mut random, Instant(0) + FAULT_TIME);
            steps.retain(|_| has_faults);
            if profile.has_old_peers {
                steps.extend(upgrades(&profile, &mut random));
            }
            Plan { profile, steps }
        });
        SitesPlan { scenario, is_calm: !has_faults, commands: draw_commands(&mut random), sites, reading: None }
    }

    pub(super) fn lines(&self) -> Vec<String> {
        let mut lines = vec!["plays sites".to_owned()];
        lines.extend(self.scenario.map(|scenario| format!("scenario {scenario:?}")));
        lines.extend(self.commands.iter().map(|(at, command)| {
            let words = match command {
                OperatorCommand::Switch => "switch".to_owned(),
                OperatorCommand::Promote(cut_off) => format!("promote without {}", Seat(*cut_off)),
                OperatorCommand::RenewKeyspace => "renew-keyspace".to_owned(),
            };
            format!("at {} {words}", fault::time_text(*at - Instant(0)))
        }));
        for (number, plan) in (1..).zip(&self.sites) {
            lines.push(format!("site {number}"));
            lines.extend(plan.lines());
        }
        lines
    }

    /// Reads the words of one line.
    pub fn read(&mut self, words: &[&str]) -> Result<(), String> {
        match (words, self.reading) {
            (["site", "1"], _) => self.reading = Some(0),
            (["site", "2"], _) => self.reading = Some(1),
            (_, Some(site)) => self.sites[site].read(words)?,
            (["scenario", name], None) => {
                let scenario = SiteScenario::ALL.into_iter().find(|scenario| format!("{scenario:?}") == *name);
                self.scenario = Some(scenario.ok_or_else(|| format!("not a scenario: {name}"))?);
            }
            (["at", at, command @ ..], None) => {
                let command = match command {
                    ["switch"] => OperatorCommand::Switch,
                    ["promote", "without", node] => OperatorCommand::Promote(fault::seat(node)?.0),
                    ["renew-keyspace"] => OperatorCommand::RenewKeyspace,
                    _ => return Err(format!("not a command for two sites: {}", command.join(" "))),
                };
                self.commands.push((Instant(0) + fault::time(at)?, command));
            }
            _ => return Err(format!("neither `scenario`, `at` nor `site`: {}", words.join(" "))),
        }
        Ok(())
    }
}

fn profile_of(site: u64, scenario: Option<SiteScenario>, random: &mut Random) -> Profile {
    let mut profile = Profile::draw(random);
    // The operator renews a keyspace whose writes have a history.
    profile.steps.set(FaultKind::NewKeyspace, 0);
    profile.vary(random);
    (profile.site, profile.registers.keys) = (Some(site + 1), KEYS_MAX);
    // A switch needs some moments in which all members of the primary answer.
    profile.step_gap = profile.step_gap.max(MILLI * 200) * random.between(1, 5) as u32;
    profile.sweep_interval = *random.pick(&[SWEEP_INTERVAL, MILLI * 300, MILLI * 1000]);
    match scenario {
        Some(SiteScenario::LongOutage) => profile.sweep_interval = MILLI * 100,
        Some(SiteScenario::ExpiringValues | SiteScenario::JumpBesideExpiry) => profile.sweep_interval = MILLI * 1000,
        Some(SiteScenario::LostCopies) => {
            // The keepers are lost only while all members know the latest epoch.
            profile.sweep_interval = SWEEP_INTERVAL;
            profile.lose_keepers();
        }
        Some(SiteScenario::InterruptedCopy) => profile.small_limits = Some(SmallLimits::draw(random)),
        Some(_) | None => {}
    }
    if random.happens(Permille(100)) {
        profile.shards.iter_mut().for_each(|shards| *shards *= MANY_SHARDS);
        profile.vnode_bits = profile.vnode_bits.max(5);
    }
    profile
}

/// Restarts each founder, which upgrades it. The operator tries to link the clusters meanwhile.
fn upgrades(profile: &Profile, random: &mut Random) -> Vec<Step> {
    let mut steps = Vec::new();
    for seat in (0..profile.shards.len() - profile.joining).map(Seat) {
        let at = Instant(0) + random.millis(1000, 5000);
        steps.push(Step { at, fault: Fault::Crash { nodes: vec![seat] } });
        steps.push(Step { at: at + Duration::from_millis(100), fault: Fault::Start { nodes: vec![seat] } });
    }
    steps
}

fn draw_commands(random: &mut Random) -> Vec<(Instant, OperatorCommand)> {
    let mut commands = Vec::new();
    let counts = [
        (OperatorCommand::Switch, 4),
        (OperatorCommand::Promote(random.index(5)), 2),
        (OperatorCommand::RenewKeyspace, 24),
    ];
    for (command, most) in counts {
        let count = if random.happens(Permille(600)) { random.between(1, most) } else { 0 };
        commands.extend((0..count).map(|_| (Instant(0) + random.millis(2000, FAULT_TIME.as_millis() as u64), command)));
    }
    commands.sort_by_key(|(at, _)| *at);
    commands
}
