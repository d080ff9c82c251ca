//! The members of a simulated restart. Their processes are models, and their marks are the real ones.

use std::time::Duration;

use rondo_common::admin_api::insight::Unanswered;
use rondo_common::admin_api::restart::{
    HAS_TROUBLE, IS_BEHIND, IS_STOPPING, PlannedMember, RestartReadiness, RestartState,
};
use rondo_common::rollout::{ClientAccess, ClientProbe};
use rondo_protocol::node::NodeId;
use rondo_protocol::ring::{Ring, RingNode, VNodeBits};
use rondo_protocol::view::{ClusterView, ConflictPolicy, Keyspace};

use crate::calls::RestartCall;
use crate::restart::marks::RestartMarks;
use crate::restart::plan::CheckedMember;
use crate::seeded::Draws;

/// Each fault of a program shows within this many ticks of its start. A tick is a second.
pub(super) const FAULT_SHOWS_WITHIN: u64 = 12;

/// What is wrong with a program and its settings.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum Flaw {
    Crashes {
        after: u64,
    },
    Trouble {
        word: &'static str,
        after: u64,
    },
    WrongAddress,
    DoesNotStart,
    /// Its repair backlog swings and grows.
    NeverInSync,
}

/// A program with its settings. Later ones have higher numbers.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) struct Build {
    pub(super) number: u64,
    pub(super) flaw: Option<Flaw>,
}

pub(super) struct Process {
    pub(super) start_id: u64,
    pub(super) build: Build,
    pub(super) started_at: u64,
    pub(super) is_after_crash: bool,
    /// The ticks that its repair takes, at one comparison each.
    backlog: u64,
    marks: RestartMarks,
}

/// Why a member starts.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Cause {
    Command,
    Crash,
    Operator,
}

pub(super) struct ModelMember {
    pub(super) name: String,
    pub(super) rack: String,
    pub(super) process: Option<Process>,
    /// When the process ends; `None` unless it is stopping.
    ends_at: Option<u64>,
    /// When and why the next process starts.
    pub(super) next_start: Option<(u64, Cause)>,
    /// How often a command has stopped it.
    pub(super) stops: u64,
}

pub(super) struct ModelCluster {
    pub(super) now: u64,
    pub(super) draws: Draws,
    pub(super) members: Vec<ModelMember>,
    /// The build on all machines.
    pub(super) installed: Build,
    /// True if some calls and answers are lost.
    pub(super) is_lossy: bool,
    /// The sound members that a command has stopped, in order, each with the build that it was to get.
    pub(super) stopped: Vec<(String, Build)>,
}

impl ModelCluster {
    pub(super) fn new(draws: Draws, racks: &str) -> ModelCluster {
        let installed = Build { number: 0, flaw: None };
        let mut cluster =
            ModelCluster { now: 0, draws, members: Vec::new(), installed, is_lossy: false, stopped: Vec::new() };
        racks.chars().enumerate().for_each(|(number, rack)| cluster.join(format!("n{number}"), rack.to_string()));
        cluster
    }

    pub(super) fn join(&mut self, name: String, rack: String) {
        let next_start = Some((self.now, Cause::Operator));
        self.members.push(ModelMember { name, rack, process: None, ends_at: None, next_start, stops: 0 });
    }

    /// Ends the process of a member. The next one starts some ticks later.
    pub(super) fn end_process(&mut self, index: usize, cause: Cause) {
        let member = &mut self.members[index];
        (member.process, member.ends_at) = (None, None);
        member.next_start = Some((self.now + self.draws.within(1..8), cause));
    }

    pub(super) fn tick(&mut self) {
        self.now += 1;
        for index in 0..self.members.len() {
            let (now, build, member) = (self.now, self.installed, &mut self.members[index]);
            let crashes =
                |it: &Process| matches!(it.build.flaw, Some(Flaw::Crashes { after }) if it.started_at + after <= now);
            if member.process.as_ref().is_some_and(crashes) {
                self.end_process(index, Cause::Crash);
            } else if member.ends_at.is_some_and(|at| at <= now) {
                self.end_process(index, Cause::Command);
            } else if let Some((_, cause)) = member.next_start.take_if(|(at, _)| *at <= now) {
                if build.flaw == Some(Flaw::DoesNotStart) {
                    self.end_process(index, Cause::Crash);
                    continue;
                }
                let (start_id, backlog) = (self.draws.within(0..1 << 32), self.draws.within(0..6).pow(3) / 2);
                let (is_after_crash, marks) = (cause == Cause::Crash, RestartMarks::new(cause == Cause::Command));
                member.process = Some(Process { start_id, build, started_at: now, is_after_crash, backlog, marks });
            }
        }
    }

    pub(super) fn member(&self, name: &str) -> Option<&ModelMember> {
        self.members.iter().find(|member| member.name == name)
    }

    pub(super) fn process(&self, name: &str) -> Option<&Process> {
        self.member(name)?.process.as_ref()
    }

    /// The members that a command has made unavailable.
    pub(super) fn taken_down(&self) -> Vec<&ModelMember> {
        let is_down =
            |it: &&ModelMember| it.ends_at.is_some() || it.next_start.is_some_and(|(_, cause)| cause == Cause::Command);
        self.members.iter().filter(is_down).collect()
    }

    pub(super) fn view(&self, me: &str) -> ClusterView {
        let nodes = self.members.iter().map(|member| RingNode::new(&member.name, &member.rack)).collect();
        let ring = Ring::lay_out(VNodeBits::new(4).expect("few"), nodes).expect("a ring");
        ClusterView::new(1, 1, NodeId::of_name(me), ring, vec![Keyspace::new("default", 3, ConflictPolicy::Lww)])
    }

    /// Returns `None` if a member is down.
    pub(super) fn check_all(&self) -> Option<Vec<CheckedMember>> {
        let check = |ModelMember { name, rack, process, .. }: &ModelMember| {
            let Process { start_id, build, marks, .. } = process.as_ref()?;
            let ((running, installed, program), installation) = (Default::default(), self.installed.number);
            let member = PlannedMember {
                name: name.clone(),
                rack: rack.clone(),
                start_id: *start_id,
                running,
                installed,
                program,
                installation,
            };
            Some(CheckedMember {
                member,
                is_due: marks.is_due(*build != self.installed),
                is_unfinished: marks.is_unfinished,
            })
        };
        self.members.iter().map(check).collect()
    }

    pub(super) fn call(&mut self, call: RestartCall, is_called: impl Fn(&str) -> bool) -> RestartState {
        let mut state = RestartState::default();
        for index in 0..self.members.len() {
            let node = self.members[index].name.clone();
            if !is_called(&node) {
                continue;
            }
            let [is_call_lost, is_answer_lost] = [(); 2].map(|()| self.is_lossy && self.draws.one_in(150));
            match (!is_call_lost).then(|| self.answer(index, call)).flatten().filter(|_| !is_answer_lost) {
                Some(readiness) => state.members.push(readiness),
                None => state.unanswered.push(Unanswered { node, why: Unanswered::UNREACHABLE.to_owned() }),
            }
        }
        state
    }

    pub(super) fn probe(&self, name: &str) -> ClientProbe {
        let works = self.process(name).is_some_and(|process| process.build.flaw != Some(Flaw::WrongAddress));
        let access = if works { ClientAccess::Served } else { ClientAccess::Fails };
        ClientProbe { address: name.to_owned(), access, error: String::new() }
    }

    fn answer(&mut self, index: usize, call: RestartCall) -> Option<RestartReadiness> {
        let missed =
            self.members.iter().find(|other| other.process.is_none()).map(|it| format!("does not reach {}", it.name));
        let member = &mut self.members[index];
        let process = member.process.as_mut()?;
        let (age, marks) = (self.now - process.started_at, &mut process.marks);
        let uptime = Duration::from_secs(age);
        match call {
            RestartCall::State | RestartCall::Check => {}
            RestartCall::Begin => marks.begin(),
            RestartCall::SetUnfinished { is_unfinished } => marks.is_unfinished = is_unfinished,
            RestartCall::Reserve => marks.reserve(uptime, self.installed.number),
            RestartCall::Release => marks.release(),
            RestartCall::Stop => {
                if marks.stop(uptime).ok()? {
                    (member.ends_at, member.stops) = (Some(self.now + self.draws.within(1..4)), member.stops + 1);
                    let is_sound = process.build.flaw.is_none();
                    self.stopped.extend(is_sound.then(|| (member.name.clone(), self.installed)));
                }
            }
        }
        let (trouble, repairs_left) = match process.build.flaw {
            Some(Flaw::Trouble { word, after }) if after <= age => (Some(word), 0),
            Some(Flaw::NeverInSync) => (None, 100 + age / 4 + age % 7),
            _ => (None, process.backlog.saturating_sub(age)),
        };
        let obstacles = [
            marks.is_stopping.then(|| IS_STOPPING.to_owned()),
            missed,
            trouble.filter(|word| word.starts_with("disk")).map(|word| format!("{HAS_TROUBLE}{word}")),
            (repairs_left != 0).then(|| IS_BEHIND.to_owned()),
        ];
        Some(RestartReadiness {
            name: member.name.clone(),
            start_id: process.start_id,
            obstacle: obstacles.into_iter().flatten().next(),
            repairs_left,
            is_backing_up: false,
            is_reserved: marks.reservation(uptime).is_some(),
            troubles: trouble.into_iter().map(str::to_owned).collect(),
            advertised: member.name.clone(),
            is_after_crash: process.is_after_crash,
            installation: marks.reservation(uptime),
        })
    }
}
