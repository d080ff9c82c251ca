//! Plays seeded hours of a backup schedule, with crashes, partitions, lost calls, wrong clocks and failing backups.
//!
//! Each member runs [`BackupTurns`]. One fault happens at a time, and one member may fail all its backups. The checkers:
//!
//! | Name | Checks that |
//! |---|---|
//! | `overlap` | no member begins while a peer that it has consulted makes a backup |
//! | `duplicate` | an interval without a fault has at most one good backup |
//! | `missed` | an interval without a fault has a good backup |
//! | `clock` | a member with a wrong clock begins no backup, if it has consulted a peer |
//! | `prune` | backups are pruned only as of the start of a good one |
//!
//! An interval is free of faults if the one before it is too.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rondo_common::planted::{CommandBug, assert_caught};
use rondo_protocol::node::NodeId;
use rondo_protocol::topology::BackupSchedule;

use super::BackupRecord;
use super::turns::{BackupTurns, PeerAnswer, ScheduleAction, ScheduleEvent, ScheduleFacts};
use crate::seeded::{Draws, check, play_seeds};

/// The schedule's interval, in seconds. It leaves time for a failed backup and its retry.
const EVERY: u64 = 900;
const INTERVALS: u64 = 8;
/// The first second, which begins an interval.
const START: u64 = 2_000_000 * EVERY;
const TICK: u64 = 3;

#[derive(Clone, Copy, PartialEq)]
enum ScheduleFault {
    Down(usize),
    Isolated(usize),
    /// The member's clock is off by these seconds.
    Clock(usize, i64),
    LostCalls,
    BackupsFail,
}

#[derive(Default)]
struct ScheduleMember {
    turns: BackupTurns,
    started_at: u64,
    /// Only this survives a crash.
    record: BackupRecord,
    /// The true start, the start by the member's clock, and the end of its running backup.
    job: Option<(u64, u64, u64)>,
    /// The peers that have answered its last consultation.
    consulted: Vec<usize>,
}

struct ScheduleWorld {
    draws: Draws,
    now: u64,
    members: Vec<ScheduleMember>,
    /// The member whose backups all fail.
    broken: Option<usize>,
    fault: Option<ScheduleFault>,
    /// The number of good backups, by the interval in which they began.
    good: BTreeMap<u64, usize>,
    /// The starts of the good backups, by the clocks of their members.
    good_starts: BTreeSet<u64>,
}

impl ScheduleWorld {
    fn clock(&self, member: usize) -> u64 {
        match self.fault {
            Some(ScheduleFault::Clock(wrong, offset)) if wrong == member => {
                self.now.saturating_add_signed(offset) * 1000
            }
            _ => self.now * 1000,
        }
    }

    fn peers(&self, me: usize) -> Vec<usize> {
        let is_cut =
            |it| self.fault == Some(ScheduleFault::Down(it)) || self.fault == Some(ScheduleFault::Isolated(it));
        (0..self.members.len()).filter(|peer| *peer != me && !is_cut(*peer) && !is_cut(me)).collect()
    }

    fn facts(&self, me: usize) -> ScheduleFacts {
        let (member, peers) = (&self.members[me], self.peers(me));
        let (to, every_seconds, since_millis) = (String::new(), EVERY, START * 1000);
        let (offset_seconds, full_every_seconds, keep_seconds) = (0, 0, 1);
        ScheduleFacts {
            name: format!("n{me}"),
            is_serving: true,
            is_backing_up: member.job.is_some(),
            uptime: Duration::from_secs(self.now - member.started_at),
            now: self.clock(me),
            reaches_all: peers.len() + 1 == self.members.len(),
            reachable: peers.into_iter().map(|peer| (NodeId(peer as u32), format!("n{peer}"))).collect(),
            schedule: Some(BackupSchedule {
                to,
                every_seconds,
                offset_seconds,
                full_every_seconds,
                keep_seconds,
                since_millis,
            }),
            record: member.record.as_of(self.clock(me)),
        }
    }

    fn merge(&mut self, member: usize, news: &BackupRecord) -> BackupRecord {
        let now = self.clock(member);
        self.members[member].record.merge(news, now);
        self.members[member].record.clone()
    }

    /// Returns the peers that have answered.
    fn exchange(&mut self, me: usize, peers: impl IntoIterator<Item = NodeId>) -> Vec<usize> {
        let mut answered = Vec::new();
        for peer in peers.into_iter().map(|peer| peer.0 as usize) {
            if self.fault == Some(ScheduleFault::LostCalls) && self.draws.one_in(2) {
                continue;
            }
            let answer = self.merge(peer, &self.members[me].record.as_of(self.clock(me)));
            self.merge(me, &answer);
            answered.push(peer);
        }
        answered
    }

    fn perform(&mut self, me: usize, action: ScheduleAction) -> Result<Option<ScheduleEvent>, String> {
        let (now, began_at) = (self.now, self.clock(me));
        match action {
            ScheduleAction::Exchange(peers) => drop(self.exchange(me, peers)),
            ScheduleAction::Consult(peers) => {
                self.members[me].consulted = self.exchange(me, peers);
                let answer =
                    |peer: &usize| PeerAnswer { is_busy: self.members[*peer].job.is_some(), now: self.clock(*peer) };
                return Ok(Some(ScheduleEvent::Consulted(self.members[me].consulted.iter().map(answer).collect())));
            }
            ScheduleAction::Begin(_) => {
                let consulted = &self.members[me].consulted;
                check(consulted.iter().all(|peer| self.members[*peer].job.is_none()), || {
                    format!("overlap: n{me} at {now}")
                })?;
                check(consulted.is_empty() || began_at == now * 1000, || format!("clock: n{me} at {now}"))?;
                self.members[me].job = Some((now, began_at, now + self.draws.within(1..120)));
                return Ok(Some(ScheduleEvent::Begun { job: Ok(now), began_at }));
            }
            ScheduleAction::Follow(_) => {
                let Some((began, began_at, _)) = self.members[me].job.take_if(|(.., end)| *end <= now) else {
                    return Ok(None);
                };
                if self.broken == Some(me)
                    || self.fault == Some(ScheduleFault::BackupsFail)
                    || self.peers(me).is_empty()
                {
                    return Ok(Some(ScheduleEvent::Ended(Err("it has failed".to_owned()))));
                }
                *self.good.entry(began / EVERY).or_default() += 1;
                self.good_starts.insert(began_at);
                return Ok(Some(ScheduleEvent::Ended(Ok(()))));
            }
            ScheduleAction::Announce(news) => {
                self.merge(me, &news);
                self.exchange(me, self.peers(me).into_iter().map(|peer| NodeId(peer as u32)));
            }
            ScheduleAction::Prune { began_at, .. } => {
                check(self.good_starts.contains(&began_at), || format!("prune: n{me} at {now}"))?;
            }
        }
        Ok(None)
    }

    fn tick(&mut self, me: usize) -> Result<(), String> {
        if self.fault == Some(ScheduleFault::Down(me)) {
            let record = std::mem::take(&mut self.members[me].record);
            self.members[me] = ScheduleMember { record, started_at: self.now, ..ScheduleMember::default() };
            return Ok(());
        }
        let mut events = vec![ScheduleEvent::Tick];
        while let Some(event) = events.pop() {
            let facts = self.facts(me);
            for action in self.members[me].turns.handle(event, &facts) {
                events.extend(self.perform(me, action)?);
            }
        }
        Ok(())
    }

    fn draw_fault(&mut self) -> ScheduleFault {
        let member = self.draws.index(self.members.len());
        let offset = [-86_400, -3600, 3600, 400 * 86_400][self.draws.index(4)];
        let of_member =
            [ScheduleFault::Down(member), ScheduleFault::Isolated(member), ScheduleFault::Clock(member, offset)];
        [&of_member[..], &[ScheduleFault::LostCalls, ScheduleFault::BackupsFail]].concat()[self.draws.index(5)]
    }
}

fn play(seed: u64) -> Result<(), String> {
    let mut draws = Draws::new(seed);
    let count = draws.within(3..6) as usize;
    let members = (0..count).map(|_| ScheduleMember { started_at: START, ..ScheduleMember::default() }).collect();
    let broken = draws.one_in(3).then(|| draws.index(count));
    let (good, good_starts) = Default::default();
    let mut world = ScheduleWorld { draws, now: START, members, broken, fault: None, good, good_starts };
    let (mut fault_ends, mut faulty) = (0, BTreeSet::new());
    while world.now < START + INTERVALS * EVERY {
        if fault_ends <= world.now {
            let begins = world.now < START + (INTERVALS - 4) * EVERY && world.draws.one_in(150);
            world.fault = begins.then(|| world.draw_fault());
            fault_ends = if begins { world.now + world.draws.within(1..EVERY) } else { 0 };
        }
        faulty.extend(world.fault.iter().flat_map(|_| [world.now / EVERY, world.now / EVERY + 1]));
        let first = world.draws.index(count);
        (0..count).try_for_each(|index| world.tick((first + index) % count))?;
        world.now += TICK;
    }
    for interval in (START / EVERY..START / EVERY + INTERVALS).filter(|interval| !faulty.contains(interval)) {
        let good = world.good.get(&interval).copied().unwrap_or(0);
        check(good != 0, || format!("missed: the interval {interval}"))?;
        check(good == 1, || format!("duplicate: {good} backups in the interval {interval}"))?;
    }
    Ok(())
}

#[test]
fn each_interval_gets_one_good_backup_once_the_faults_have_ended() {
    play_seeds(20, play);
}

#[test]
fn the_planted_bug_of_the_schedule_is_caught() {
    assert_caught(CommandBug::BusyPeerIgnored, "overlap", 100, play);
}
