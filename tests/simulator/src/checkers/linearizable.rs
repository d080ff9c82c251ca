//! Checks that registers are linearizable: each operation takes effect at most once, between its first attempt and its
//! reply.
//!
//! Searches for an order of the operations that respects real time and in which each sees the state left by the
//! previous ones. The search tries each operation that may come next and remembers the visited states. An operation
//! with an unknown outcome may take effect at any time after its start, or never.

use core::time::Duration;
use std::collections::HashSet;

use rondo_protocol::causality::Ballot;
use rondo_protocol::now::Instant;
use rondo_protocol::wire::request::{Action, Condition};

use super::Violation;
use crate::registers::{Outcome, RegisterCall, RegisterOperation};

/// The maximum number of operations per key that the search can handle.
const OPERATIONS_MAX: usize = 512;
/// The maximum number of steps per search. A history that needs more is undecided.
const STEPS_MAX: usize = 400_000;

/// The state of a register at one point of the order.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct State {
    value: Option<i64>,
    version: Version,
    /// The operation whose TTL determines when the value expires.
    expires_by: Option<usize>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Version {
    /// A version that was returned to the client that wrote it.
    Known(Ballot),
    /// The unknown version written by the operation at this index; its client did not receive it.
    Of(usize),
}

/// Checks each register's history for linearizability. Returns the number of histories too long to decide.
///
/// A value must expire when its TTL has passed, within a tolerance of `clock_difference`. An expired value never
/// reappears.
pub fn check(history: &[RegisterOperation], clock_difference: Duration) -> Result<usize, Violation> {
    let mut undecided = 0;
    for key in 0..=history.iter().map(|told| told.key).max().unwrap_or_default() {
        let operations: Vec<RegisterOperation> =
            history.iter().filter(|told| told.key == key).flat_map(parts).collect();
        match Search::new(&operations, clock_difference).run() {
            Some(true) => {}
            None => undecided += 1,
            Some(false) => {
                let lines: Vec<String> = operations.iter().map(line).collect();
                let what = format!("no order explains the history of register {key}:\n  {}", lines.join("\n  "));
                return Err(Violation::new("linearizable", what));
            }
        }
    }
    Ok(undecided)
}

/// Converts an operation into the steps to linearize. A conflict may return a state later than the one it compared
/// with, so it also counts as a separate read.
fn parts(told: &RegisterOperation) -> Vec<RegisterOperation> {
    match told.outcome {
        _ if told.call == RegisterCall::Look => Vec::new(),
        Outcome::Nothing => Vec::new(),
        Outcome::Conflict(value, version) => {
            let read =
                RegisterOperation { call: RegisterCall::Get, outcome: Outcome::Holds(value, version), ..told.clone() };
            vec![told.clone(), read]
        }
        Outcome::Unknown if told.call == RegisterCall::Get => Vec::new(),
        Outcome::Holds(..) | Outcome::Changed(..) | Outcome::Edited(_) | Outcome::Found(_) | Outcome::Unknown => {
            vec![told.clone()]
        }
    }
}

fn line(told: &RegisterOperation) -> String {
    let millis = |at: Instant| at.0 as f64 / 1e6;
    let ended = told.ended.filter(|_| told.outcome != Outcome::Unknown).map_or(f64::INFINITY, millis);
    let ttl = told.ttl.map_or_else(String::new, |ttl| format!(" for {ttl:?}"));
    format!("{:9.2} to {ended:9.2} ms: {:?}{ttl} -> {:?}", millis(told.started), told.call, told.outcome)
}

/// A bit set of operation indexes.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
struct Places([u128; OPERATIONS_MAX / 128]);

impl Places {
    fn has(&self, place: usize) -> bool {
        self.0[place / 128] & (1 << (place % 128)) != 0
    }

    fn with(mut self, place: usize) -> Places {
        self.0[place / 128] |= 1 << (place % 128);
        self
    }
}

struct Search<'a> {
    operations: &'a [RegisterOperation],
    /// The versions that were returned to their writers.
    told: HashSet<Ballot>,
    clock_difference: Duration,
    been: HashSet<(Places, State)>,
}

impl Search<'_> {
    fn new(operations: &[RegisterOperation], clock_difference: Duration) -> Search<'_> {
        let told = operations.iter().filter_map(|told| match told.outcome {
            Outcome::Changed(version, _) => Some(version),
            _ => None,
        });
        let told = told.chain([Ballot::default()]).collect();
        Search { operations, told, clock_difference, been: HashSet::new() }
    }

    /// Whether a valid order exists. `None` if the search exceeds its limits.
    fn run(mut self) -> Option<bool> {
        if OPERATIONS_MAX < self.operations.len() {
            return None;
        }
        let places = 0..self.operations.len();
        let must = |place: &usize| self.operations[*place].outcome != Outcome::Unknown;
        let nothing = State { value: None, version: Version::Known(Ballot::default()), expires_by: None };
        let mut open = vec![(Places::default(), nothing)];
        while let Some((done, state)) = open.pop() {
            if STEPS_MAX < self.been.len() {
                return None;
            }
            let left = places.clone().filter(|place| !done.has(*place));
            let Some(first_end) = left.clone().filter(must).filter_map(|place| self.operations[place].ended).min()
            else {
                return Some(true);
            };
            let may_be_next = left.filter(|place| self.operations[*place].started <= first_end);
            // `open` is a stack, so operations with a known outcome, pushed last, are tried first.
            let (sure, unsure): (Vec<usize>, Vec<usize>) = may_be_next.partition(must);
            for place in unsure.into_iter().chain(sure.into_iter().rev()) {
                for state in self.met_by(place, state).into_iter().flatten() {
                    if let Some(state) = self.apply(place, state)
                        && self.been.insert((done.with(place), state))
                    {
                        open.push((done.with(place), state));
                    }
                }
            }
        }
        Some(false)
    }

    /// The states that the operation may observe after `state`: the same state if the value may not have expired yet,
    /// and an empty register if it may have.
    fn met_by(&self, place: usize, state: State) -> [Option<State>; 2] {
        let Some(writer) = state.expires_by else { return [Some(state), None] };
        let (met, written) = (&self.operations[place], &self.operations[writer]);
        let ttl = written.ttl.unwrap_or_default();
        // An operation with an unknown outcome may take effect at any later time.
        let ended = |told: &RegisterOperation| told.ended.filter(|_| told.outcome != Outcome::Unknown);
        let may_be_there = ended(written).is_none_or(|end| met.started <= end + ttl + self.clock_difference);
        let may_be_gone = ended(met).is_none_or(|end| written.started + ttl <= end + self.clock_difference);
        let gone = State { value: None, version: Version::Known(Ballot::default()), expires_by: None };
        [Some(state).filter(|_| may_be_there), Some(gone).filter(|_| may_be_gone)]
    }

    /// The state after applying the operation. `None` if that contradicts the reply that its client received.
    fn apply(&self, place: usize, state: State) -> Option<State> {
        let RegisterOperation { call, outcome, ttl, .. } = &self.operations[place];
        let (condition, action, known) = match (call, outcome) {
            (RegisterCall::Get, Outcome::Holds(value, version)) => {
                let is_shown = *value == state.value && self.is_version(state, *version).unwrap_or(true);
                return is_shown.then_some(state);
            }
            (RegisterCall::Get | RegisterCall::Look, _) => return None,
            (RegisterCall::Change(condition, action, known), _) => (condition, action, known),
        };
        let holds = match condition {
            Condition::Always => Some(true),
            Condition::Absent => Some(state.value.is_none()),
            Condition::Unchanged => self.is_version(state, *known),
            Condition::Value(value) => Some(state.value.is_some_and(|held| held.to_string().as_bytes() == &value[..])),
        };
        let value = match action {
            Action::Put(value) => core::str::from_utf8(value).ok()?.parse().ok(),
            Action::Delete => None,
            Action::Add(more) => Some(state.value.unwrap_or(0) + more),
        };
        // An empty register has the default version.
        let of = |version| if value.is_some() { version } else { Version::Known(Ballot::default()) };
        let expires_by = match action {
            Action::Add(_) if state.value.is_some() => state.expires_by,
            Action::Put(_) | Action::Add(_) => ttl.map(|_| place),
            Action::Delete => None,
        };
        match outcome {
            Outcome::Changed(version, sum) => {
                let is_right = holds != Some(false) && (sum.is_none() || *sum == value);
                is_right.then_some(State { value, version: of(Version::Known(*version)), expires_by })
            }
            Outcome::Edited(sum) => {
                let is_right = holds != Some(false) && (sum.is_none() || *sum == value);
                is_right.then_some(State { value, version: of(Version::Of(place)), expires_by })
            }
            Outcome::Conflict(..) => (holds != Some(true)).then_some(state),
            Outcome::Found(value) => (holds != Some(true) && *value == state.value).then_some(state),
            Outcome::Unknown => {
                (holds != Some(false)).then_some(State { value, version: of(Version::Of(place)), expires_by })
            }
            Outcome::Holds(..) | Outcome::Nothing => None,
        }
    }

    /// Whether the register has this version. `None` if that is unknown.
    fn is_version(&self, state: State, version: Ballot) -> Option<bool> {
        match state.version {
            Version::Known(told) => Some(told == version),
            Version::Of(_) if self.told.contains(&version) => Some(false),
            Version::Of(_) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rondo_protocol::causality::{ActorId, Dot, Hlc};

    fn version(number: u64) -> Ballot {
        Ballot { epoch: 1, dot: Dot { hlc: Hlc(number), actor: ActorId::default() } }
    }

    fn told(started: u64, ended: u64, call: RegisterCall, outcome: Outcome) -> RegisterOperation {
        RegisterOperation { key: 0, call, ttl: None, started: Instant(started), ended: Some(Instant(ended)), outcome }
    }

    fn put(value: &'static str) -> RegisterCall {
        RegisterCall::Change(Condition::Always, Action::Put(value.into()), version(0))
    }

    fn add(more: i64) -> RegisterCall {
        RegisterCall::Change(Condition::Always, Action::Add(more), version(0))
    }

    fn holds(value: i64, of: u64) -> Outcome {
        Outcome::Holds(Some(value), version(of))
    }

    fn check(operations: &[RegisterOperation]) -> Result<usize, Violation> {
        super::check(operations, Duration::from_nanos(2))
    }

    fn check_all(operations: &[RegisterOperation]) -> bool {
        check(operations).expect_err("not one").what.contains("no order")
    }

    #[test]
    fn what_overlaps_may_have_come_in_either_order() {
        let history = [
            told(0, 10, put("5"), Outcome::Changed(version(1), None)),
            told(0, 10, add(2), Outcome::Changed(version(2), Some(2))),
            told(11, 12, RegisterCall::Get, holds(5, 1)),
        ];
        assert_eq!(check(&history), Ok(0));
    }

    #[test]
    fn a_read_that_misses_a_write_before_it_is_found() {
        assert!(check_all(&[
            told(0, 10, put("5"), Outcome::Changed(version(1), None)),
            told(11, 12, RegisterCall::Get, Outcome::Holds(None, Ballot::default())),
        ]));
    }

    #[test]
    fn what_was_read_and_is_gone_again_is_found() {
        assert!(check_all(&[
            told(0, 10, put("5"), Outcome::Unknown),
            told(11, 12, RegisterCall::Get, holds(5, 1)),
            told(13, 14, RegisterCall::Get, Outcome::Holds(None, Ballot::default())),
        ]));
    }

    #[test]
    fn a_value_goes_when_its_time_is_over_and_does_not_come_back() {
        // It expires between 30 and 40; clocks differ by 2.
        let put = RegisterOperation {
            ttl: Some(Duration::from_nanos(30)),
            ..told(0, 10, put("5"), Outcome::Changed(version(1), None))
        };
        let (there, gone) = (holds(5, 1), Outcome::Holds(None, Ballot::default()));
        for (reads, is_right) in [
            (vec![(11, 27, &there), (41, 42, &there), (43, 44, &gone)], true),
            (vec![(11, 27, &gone)], false),
            (vec![(11, 28, &gone)], true),
            (vec![(30, 31, &gone), (32, 33, &there)], false),
            (vec![(43, 44, &there)], false),
        ] {
            let reads =
                reads.into_iter().map(|(started, ended, held)| told(started, ended, RegisterCall::Get, held.clone()));
            let history: Vec<RegisterOperation> = core::iter::once(put.clone()).chain(reads).collect();
            assert_eq!(check(&history).is_ok(), is_right, "{history:?}");
        }
    }

    #[test]
    fn an_unknown_addition_happens_at_any_time_and_once() {
        let reads = |second| {
            let unknown = told(0, 1, add(5), Outcome::Unknown);
            [unknown, told(10, 12, RegisterCall::Get, holds(5, 9)), told(13, 14, RegisterCall::Get, holds(second, 9))]
        };
        assert_eq!(check(&reads(5)), Ok(0));
        assert!(check_all(&reads(10)));
    }

    #[test]
    fn a_comparison_that_fails_must_have_had_a_reason() {
        let compare = |outcome| {
            let call = RegisterCall::Change(Condition::Unchanged, Action::Delete, version(1));
            [told(0, 1, put("5"), Outcome::Changed(version(1), None)), told(2, 3, call, outcome)]
        };
        assert_eq!(check(&compare(Outcome::Changed(version(2), None))), Ok(0));
        assert!(check_all(&compare(Outcome::Conflict(Some(5), version(1)))));
    }
}
