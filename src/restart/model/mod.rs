//! Plays seeded restarts: the real decisions of the command, the asked member and the marks, among model processes.
//!
//! Commands are interrupted at random ticks and run again, at any member, as a script in a loop would. A third of the
//! seeds have no other fault. In the others calls are lost, and a second command runs. Members also crash, restart, join
//! and leave, and further builds are installed, many of which have a flaw.
//!
//! | Checker | Checks that |
//! |---|---|
//! | `quorum` | the members that commands keep down at one time are in one rack |
//! | `spread` | commands give a build with a flaw to at most one sound member |
//! | `success` | after exit code 0, each member of the plan runs a sound build that is at least as new as the planned one, in a process that has started since the first run, and not after a crash. A flaw is excused only if all members had one before |
//! | `model` | without other faults, the runs together restart each member once, and none of them stops |
//! | `report` | a member that is reported as restarted has restarted |
//! | `end` | each run ends |

mod cluster;
mod command;

use std::collections::BTreeSet;

use rondo_common::planted::{CommandBug, assert_caught};

use crate::seeded::{Draws, check, play_seeds};
use cluster::{Build, Cause, FAULT_SHOWS_WITHIN, Flaw, ModelCluster};
use command::{Ending, ModelCommand, TIMEOUT};

/// The rack of each member.
const LAYOUTS: [&str; 4] = ["abc", "abcde", "aabbcc", "aaabbbccc"];
/// When the first command may start. The first processes are in sync by then.
const BEGIN: u64 = 70;
/// The number of runs after which the operator gives up.
const RUNS_MAX: u64 = 6;
/// Far more than a run needs with the longest repair of each member.
const RUN_TICKS_MAX: u64 = 40 * TIMEOUT;

struct Story {
    cluster: ModelCluster,
    commands: Vec<ModelCommand>,
    has_faults: bool,
    runs: u64,
    endings: Vec<Ending>,
}

impl Story {
    fn install(&mut self) {
        let draws = &mut self.cluster.draws;
        let after = draws.within(1..FAULT_SHOWS_WITHIN);
        let word = ["self-check-failed", "disk-failing", "disk-slow"][draws.index(3)];
        let flaws = [
            Flaw::Crashes { after },
            Flaw::Trouble { word, after },
            Flaw::WrongAddress,
            Flaw::DoesNotStart,
            Flaw::NeverInSync,
        ];
        let flaw = flaws.get(draws.index(2 * flaws.len())).copied().filter(|_| self.has_faults);
        self.cluster.installed = Build { number: self.cluster.installed.number + 1, flaw };
    }

    fn change_world(&mut self) {
        // Nothing can stop a member from executing a program that is installed after its last check.
        let is_stepping = !self.cluster.taken_down().is_empty() || self.commands.iter().any(ModelCommand::is_in_step);
        let cluster = &mut self.cluster;
        let (index, count) = (cluster.draws.index(cluster.members.len()), cluster.members.len());
        let racks: BTreeSet<&String> = cluster.members.iter().map(|member| &member.rack).collect();
        let may_leave = 3 < racks.len() || 6 < count;
        match cluster.draws.within(0..if self.commands.is_empty() { 60 } else { 900 }) {
            0 => cluster.end_process(index, Cause::Crash),
            1 => cluster.end_process(index, Cause::Operator),
            2 | 3 if may_leave && !is_stepping => drop(cluster.members.remove(index)),
            4 if !is_stepping => cluster.join(format!("j{}", cluster.now), cluster.members[index].rack.clone()),
            5..=7 if !is_stepping => self.install(),
            _ => {}
        }
    }

    fn run_commands(&mut self) -> Result<(), String> {
        let wants_one = match self.commands.len() {
            0 => self.cluster.draws.one_in(10),
            1 => self.has_faults && self.cluster.draws.one_in(if self.runs == 1 { 6 } else { 200 }),
            _ => false,
        };
        if wants_one && self.runs < RUNS_MAX {
            self.commands.extend(ModelCommand::start(&mut self.cluster).inspect(|_| self.runs += 1));
        }
        for mut command in std::mem::take(&mut self.commands) {
            command.is_interrupted |= self.runs < RUNS_MAX && self.cluster.draws.one_in(80);
            check(self.cluster.now - command.began_at < RUN_TICKS_MAX, || "end: a run goes on for ever".to_owned())?;
            match command.tick(&mut self.cluster)? {
                None => self.commands.push(command),
                Some(ending) => {
                    self.check_ending(&command, &ending)?;
                    self.endings.push(ending);
                }
            }
        }
        Ok(())
    }

    fn check_stops(&self) -> Result<(), String> {
        let racks: BTreeSet<&String> = self.cluster.taken_down().into_iter().map(|member| &member.rack).collect();
        check(racks.len() <= 1, || format!("quorum: the racks {racks:?} are down"))?;
        let Some((_, last)) = self.cluster.stopped.last().filter(|(_, build)| build.flaw.is_some()) else {
            return Ok(());
        };
        let given: BTreeSet<&String> =
            self.cluster.stopped.iter().filter(|(_, build)| build == last).map(|(name, _)| name).collect();
        // The evidence of a flaw is gone with a member that has left.
        let given: Vec<_> = given.into_iter().filter(|name| self.cluster.member(name).is_some()).collect();
        check(given.len() <= 1, || format!("spread: {given:?} have got {last:?}"))
    }

    fn check_ending(&self, command: &ModelCommand, ending: &Ending) -> Result<(), String> {
        match ending {
            Ending::Interrupted => Ok(()),
            Ending::Stopped(why) => check(self.has_faults, || format!("model: a run has stopped: {why}")),
            Ending::Done => {
                command.members.iter().filter_map(|name| self.cluster.member(name)).try_for_each(|member| {
                    let is_sound = member.process.as_ref().is_some_and(|process| {
                        let is_new = BEGIN < process.started_at && command.planned.number <= process.build.number;
                        is_new
                            && !process.is_after_crash
                            && (process.build != command.planned
                                || process.build.flaw.is_none()
                                || command.has_inherited_flaws)
                    });
                    check(is_sound, || format!("success: {} is not as planned", member.name))?;
                    check(self.has_faults || member.stops == 1, || {
                        format!("model: {} has {} stops", member.name, member.stops)
                    })
                })
            }
        }
    }
}

/// Returns how the runs have ended.
fn play(seed: u64) -> Result<Vec<Ending>, String> {
    let mut draws = Draws::new(seed);
    let (racks, has_faults) = (LAYOUTS[draws.index(LAYOUTS.len())], !draws.one_in(3));
    let mut story = Story {
        cluster: ModelCluster::new(draws, racks),
        commands: Vec::new(),
        has_faults,
        runs: 0,
        endings: Vec::new(),
    };
    (0..BEGIN).for_each(|_| story.cluster.tick());
    story.cluster.is_lossy = has_faults && story.cluster.draws.one_in(2);
    if !story.cluster.draws.one_in(4) {
        story.install();
    }
    let mut busy_at = BEGIN;
    while story.cluster.now < busy_at + 3 * TIMEOUT && !story.endings.contains(&Ending::Done) {
        story.cluster.tick();
        if has_faults {
            story.change_world();
        }
        story.run_commands()?;
        story.check_stops()?;
        busy_at = if story.commands.is_empty() { busy_at } else { story.cluster.now };
    }
    check(has_faults || story.endings.contains(&Ending::Done), || "model: the restart has not ended".to_owned())?;
    Ok(story.endings)
}

#[test]
fn interrupted_restarts_end_like_an_uninterrupted_one_or_refuse() {
    let stories = play_seeds(150, play);
    let count = |is_of_kind: fn(&[Ending]) -> bool| stories.iter().filter(|endings| is_of_kind(endings)).count();
    let resumed = count(|endings| endings.contains(&Ending::Interrupted) && endings.contains(&Ending::Done));
    let stopped = count(|endings| endings.iter().any(|ending| matches!(ending, Ending::Stopped(_))));
    assert!(stories.len() < 5 * resumed.min(stopped), "{resumed} seeds have resumed, and {stopped} have stopped");
}

#[test]
fn the_planted_bug_of_the_restart_is_caught() {
    assert_caught(CommandBug::ReservationIgnored, "quorum:", 3000, |seed| play(seed).map(drop));
}
