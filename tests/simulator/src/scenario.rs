//! Scenarios in text files: timed faults, client requests and the expected replies.
//!
//! ```text
//! # Lines that begin with # say what the scenario teaches.
//! nodes 3
//! shards 2
//! at 10ms   c1 put siblings/k0 apple via n1 w=all -> done
//! at 50ms   crash n1 n2
//! at 900ms  start n1 n2
//! at 2500ms c1 get siblings/k0 via n3 r=all -> apple
//! ```
//!
//! A step is a fault from [`crate::fault`] or a request of a named client. A write that ends in `seen` carries the
//! context of its client's last reply for the key; `sloppy` allows fallback nodes. Register requests look like
//! `c1 add registers/r0 5 via n1 -> 5` and `c1 get registers/r0 via n1 -> 5`. [`WatchStep`] has the steps of watchers.
//! The step `status` checks the verdict of `rondo status`; leave it a few seconds before the next step.
//! `paused n4` checks that the node reports a paused move and has fetched nothing; `moved`, that no move is under way.
//! `retimed` checks that no correction of the time is in force, and that no stored version is in the future.
//! `swept 10s` checks that three sweeps have begun after that time of the scenario.
//! `reached MergeOvertaken` checks that the run has taken that [rare branch](Probe), in a build that has probes.
//!
//! `load lww 600 50 via n1` puts the first 600 keys with values of 50 bytes. It and [`ProgressStep`] take as long as
//! they need, and delay the later steps.
//!
//! With the setting `retries`, the scenario awaits each get, put and delete. If a change of the epoch refuses one, it is
//! sent again, as by a real client.
//!
//! The expectation after the arrow is checked at the end: `done`, `refused`, `unknown`, `nothing` (not found), or the
//! names of the values found. Then all faults are healed and all checkers run, as after any run.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use rondo_protocol::limits::CLOCK_SKEW_MAX;
use rondo_protocol::now::Instant;
use rondo_protocol::probe::{self, Probe};
use rondo_protocol::wire::reply::Refusal;
use rondo_protocol::wire::request::{Action, Condition, Level};

use crate::checkers::progress::{ProgressStep, WRITER};
use crate::checkers::{Copy, Violation, status};
use crate::client::PlannedRequest;
use crate::fault::{self, Fault, Seat};
use crate::history::{History, Key, Kind, OpId, Outcome};
use crate::profile::{Profile, SmallLimits};
use crate::random::Permille;
use crate::registers;
use crate::simulation::{self, EPOCH_TRIES_MAX, EPOCH_TRY_GAP, Report};
use crate::store_cost::PageSize;
use crate::world::{WatchStep, World};

const CLIENTS_MAX: usize = 9;
/// The time to run after the last step before the replies are checked.
const PATIENCE: Duration = Duration::from_secs(25);
/// The puts of a load that are sent together.
const LOAD_BATCH: usize = 6;

#[derive(Clone, Debug)]
pub struct Scenario {
    profile: Profile,
    retries: bool,
    steps: Vec<(Instant, Step)>,
}

#[derive(Clone, Debug)]
enum Step {
    Fault(Fault),
    Ask(Ask),
    Register(RegisterAsk),
    Watch(WatchStep),
    Load(LoadKeys),
    Progress(ProgressStep),
    CheckStatus,
    CheckPaused { line: usize, node: Seat },
    CheckMoved { line: usize },
    CheckRetimed { line: usize },
    CheckSwept { line: usize, after: Instant },
    CheckReached { line: usize, probe: Probe },
}

/// A scenario step that puts the first keys of a keyspace.
#[derive(Clone, Debug)]
struct LoadKeys {
    line: usize,
    lww: bool,
    keys: usize,
    value_bytes: usize,
    via: Seat,
    level: Level,
    is_sloppy: bool,
    /// True if the keys whose replicas are all up are left out.
    is_only_hints: bool,
}

/// A scenario step that reads a register or adds to it.
#[derive(Clone, Debug)]
struct RegisterAsk {
    line: usize,
    client: usize,
    key: usize,
    more: Option<i64>,
    via: Seat,
    expected: Vec<String>,
}

#[derive(Clone, Debug)]
struct Ask {
    line: usize,
    client: usize,
    key: Key,
    kind: Kind,
    name: String,
    via: Seat,
    level: Level,
    is_sloppy: bool,
    seen: bool,
    timeout: Duration,
    expected: Vec<String>,
}

impl Scenario {
    /// Parses a scenario. The error names the line.
    pub fn parse(text: &str) -> Result<Scenario, String> {
        let mut scenario = Scenario { profile: Profile::calm(3, 1), retries: false, steps: Vec::new() };
        for (place, line) in text.lines().enumerate() {
            let words: Vec<&str> = line.split_whitespace().collect();
            let read = match words.as_slice() {
                [] => Ok(()),
                [first, ..] if first.starts_with('#') => Ok(()),
                ["at", at, rest @ ..] => scenario.read_step(place + 1, at, rest),
                setting => scenario.read_setting(setting),
            };
            read.map_err(|what| format!("line {}: {what}", place + 1))?;
        }
        scenario.steps.sort_by_key(|(at, _)| *at);
        Ok(scenario)
    }

    pub fn play(&self, seed: u64, readable: bool) -> Report {
        let mut profile = self.profile.clone();
        profile.workload.clients = CLIENTS_MAX;
        let mut world = World::new(profile, seed, readable);
        let verdict = simulation::guarded(|| self.act(&mut world));
        let script = self.steps.iter().map(|(at, step)| format!("at {}ms {step:?}", at.0 / 1_000_000)).collect();
        simulation::report(world, verdict, script)
    }

    fn act(&self, world: &mut World) -> Result<(), Violation> {
        world.begin();
        let (mut registers, mut repeated) = (Vec::new(), BTreeSet::new());
        for (at, step) in &self.steps {
            world.run(*at - world.now(), |_| false)?;
            match step {
                Step::Fault(fault) => world.plan_fault(*at, fault.clone()),
                Step::Watch(step) => world.perform_watch_step(step),
                Step::Load(load) => load.perform(world)?,
                Step::Progress(step) => step.check(world)?,
                Step::CheckStatus => status::check_now(world)?,
                Step::CheckRetimed { line } => check_retimed(world, *line)?,
                Step::CheckPaused { line, node } => check_paused(world, *line, *node)?,
                Step::CheckMoved { line } if world.cluster.latest_view().next.is_some() => {
                    return Err(broken(*line, "keys are still moving"));
                }
                Step::CheckReached { line, probe } if probe::ARE_RECORDED && !probe::is_reached(*probe) => {
                    return Err(broken(*line, &format!("{probe:?} was not reached")));
                }
                Step::CheckSwept { line, after } if world.horizons.iter().filter(|(at, _)| after < at).count() < 3 => {
                    return Err(broken(*line, "there were fewer than three sweeps"));
                }
                Step::CheckMoved { .. } | Step::CheckReached { .. } | Step::CheckSwept { .. } => {}
                Step::Ask(ask) if self.retries => repeated.extend(ask.send_with_retries(world)?),
                Step::Ask(ask) => ask.send(world),
                Step::Register(ask) => {
                    let change = ask.more.map(|more| (Condition::Always, Action::Add(more)));
                    registers.push((ask, world.ask_register(ask.client, ask.key, change, ask.via)));
                }
            }
        }
        world.run(PATIENCE, |_| false)?;
        self.check_answers(world, &repeated)?;
        registers.into_iter().try_for_each(|(ask, place)| ask.check(&world.registers.history[place].outcome))?;
        simulation::conclude(world)
    }

    fn check_answers(&self, world: &World, repeated: &BTreeSet<OpId>) -> Result<(), Violation> {
        // Each client sends its requests sequentially, so its n-th operation belongs to its n-th request line.
        let mut answered: BTreeMap<usize, Vec<OpId>> = BTreeMap::new();
        for (id, operation) in world.history.iter().filter(|(id, _)| !repeated.contains(id)) {
            answered.entry(operation.client).or_default().push(id);
        }
        let mut names: BTreeMap<OpId, &str> = BTreeMap::new();
        let mut asked: BTreeMap<usize, usize> = BTreeMap::new();
        for (_, step) in &self.steps {
            let Step::Ask(ask) = step else { continue };
            let turn = asked.entry(ask.client).or_default();
            let id = answered.get(&ask.client).and_then(|ids| ids.get(*turn)).copied();
            *turn += 1;
            let Some(id) = id else { return Err(broken(ask.line, "nobody was there to be asked")) };
            names.insert(id, &ask.name);
            ask.check(&world.history, id, &names)?;
        }
        Ok(())
    }

    fn read_setting(&mut self, words: &[&str]) -> Result<(), String> {
        match words {
            ["nodes", count] => {
                let nodes = fault::number::<usize>(count)?;
                self.profile.shards = vec![self.profile.shards[0]; nodes];
                self.profile.racks = nodes;
            }
            ["status"] => self.profile.checks_status = true,
            ["racks", count] => self.profile.racks = fault::number(count)?,
            ["cold"] => self.profile.is_cold = true,
            ["joining", count] => self.profile.joining = fault::number(count)?,
            ["shards", count] => self.profile.shards.fill(fault::number(count)?),
            ["held", permille] => self.profile.network.held = Permille(fault::number(permille)?),
            ["kept", permille] => self.profile.disk.kept = Permille(fault::number(permille)?),
            ["garbled", permille] => self.profile.disk.garbled = Permille(fault::number(permille)?),
            ["sweeps", time] => self.profile.sweep_interval = fault::time(time)?,
            ["vnode-bits", bits] => self.profile.vnode_bits = fault::number(bits)?,
            ["pages", names, "names", bytes, "bytes"] => {
                self.profile.page = Some(PageSize { names: fault::number(names)?, bytes: fault::number(bytes)? });
                // The step `pull` covers the virtual nodes of this many keys.
                self.profile.workload.keys = 32;
            }
            ["fill-ceiling", rate] => self.profile.fill_bytes_a_second = fault::number(fault::unit(rate, "B/s")?)?,
            ["small-limits", count] => {
                self.profile.small_limits = Some(SmallLimits {
                    count_max: fault::number(count)?,
                    hint_bytes_max: 256 << 10,
                    pending_bytes_max: 64 << 10,
                    segment_bytes: 64 << 10,
                });
            }
            ["set", setting @ ..] => self.profile.set(setting)?,
            ["retries"] => self.retries = true,
            ["retimes"] => self.profile.retimes = true,
            ["rewind-clock"] => self.profile.rewinds_clocks = true,
            ["clock-jump", time] => self.profile.clock_jump = fault::time(time)?,
            ["disk", quickest, slowest] => self.profile.disk.latency = (fault::time(quickest)?, fault::time(slowest)?),
            _ => return Err(format!("not a setting: {}", words.join(" "))),
        }
        Ok(())
    }

    fn read_step(&mut self, line: usize, at: &str, words: &[&str]) -> Result<(), String> {
        let at = Instant(0) + fault::time(at)?;
        let client = words.first().and_then(|word| word.strip_prefix('c')).and_then(|digits| digits.parse().ok());
        let step = match client {
            Some(client) if words.iter().any(|word| word.starts_with("registers/")) => {
                Step::Register(RegisterAsk::parse(line, client, &words[1..])?)
            }
            Some(client) => Step::Ask(Ask::parse(line, client, &words[1..])?),
            None if matches!(words.first(), Some(&("watchers" | "feeds"))) => Step::Watch(WatchStep::parse(words)?),
            None if words.first() == Some(&"load") => Step::Load(LoadKeys::parse(line, &words[1..])?),
            None if words.first() == Some(&"progress") => Step::Progress(ProgressStep::parse(&words[1..])?),
            None if words == ["status"] => Step::CheckStatus,
            None if words == ["retimed"] => Step::CheckRetimed { line },
            None if words == ["moved"] => Step::CheckMoved { line },
            None if matches!(words, ["swept", _]) => {
                Step::CheckSwept { line, after: Instant(0) + fault::time(words[1])? }
            }
            None if matches!(words, ["reached", _]) => Step::CheckReached { line, probe: words[1].parse()? },
            None if matches!(words, ["paused", _]) => Step::CheckPaused { line, node: fault::seat(words[1])? },
            None => Step::Fault(Fault::parse(words)?),
        };
        self.steps.push((at, step));
        Ok(())
    }
}

fn check_paused(world: &World, line: usize, node: Seat) -> Result<(), Violation> {
    let cores = || world.nodes[node.0].shards().iter().map(|shard| shard.core());
    if cores().any(|core| 0 < core.stats().repair_objects) {
        return Err(broken(line, "the node has fetched objects"));
    }
    if cores().any(|core| !core.is_move_paused()) { Err(broken(line, "the move is not paused")) } else { Ok(()) }
}

fn check_retimed(world: &mut World, line: usize) -> Result<(), Violation> {
    let latest = world.nodes[0].now(world.now()).wall.plus(CLOCK_SKEW_MAX);
    let is_future = |copy: &Copy| copy.object.as_ref().is_some_and(|object| latest < object.latest());
    match simulation::collect(world).into_iter().find(is_future) {
        Some(copy) => Err(broken(line, &format!("{} has {} from the future", copy.node, copy.key))),
        None if world.cluster.latest_view().corrections.is_some() => {
            Err(broken(line, "a correction is still in force"))
        }
        None => Ok(()),
    }
}

impl LoadKeys {
    fn parse(line: usize, words: &[&str]) -> Result<LoadKeys, String> {
        let [keyspace @ ("lww" | "siblings"), keys, bytes, "via", via, rest @ ..] = words else {
            return Err("load wants: KEYSPACE KEYS BYTES via NODE".into());
        };
        let (level, is_sloppy) = match rest {
            [] => (Level::Default, false),
            ["sloppy" | "hints"] => (Level::Default, true),
            ["w=one"] => (Level::One, false),
            _ => return Err(format!("not understood: {}", rest.join(" "))),
        };
        let (keys, value_bytes) = (fault::number(keys)?, fault::number(bytes)?);
        let (lww, via, is_only_hints) = (*keyspace == "lww", fault::seat(via)?, rest == ["hints"]);
        Ok(LoadKeys { line, lww, keys, value_bytes, via, level, is_sloppy, is_only_hints })
    }

    fn perform(&self, world: &mut World) -> Result<(), Violation> {
        let LoadKeys { lww, value_bytes, level, is_sloppy, .. } = *self;
        let is_hint = |key: &Key| world.cluster.replicas(*key).iter().any(|seat| world.nodes[seat.0].is_down());
        let keys = (0..self.keys).map(|number| Key { lww, number }).filter(|key| !self.is_only_hints || is_hint(key));
        let puts: Vec<_> = keys.map(|key| (key, Kind::Put { value_bytes })).collect();
        if puts.is_empty() {
            return Err(broken(self.line, "there is no key to put"));
        }
        let (timeout, target) = (Duration::from_secs(5), (self.via, 0));
        let before = world.history.iter().count();
        for items in puts.chunks(LOAD_BATCH).map(<[_]>::to_vec) {
            world.ask(WRITER, PlannedRequest { items, level, is_sloppy, timeout, ttl: None, informed: false, target });
            world.run(timeout * 2, |world| world.clients[WRITER].is_idle())?;
        }
        let done = world.history.iter().skip(before).filter(|(_, put)| put.client == WRITER && put.is_done()).count();
        if done == puts.len() { Ok(()) } else { Err(broken(self.line, &format!("only {done} puts have succeeded"))) }
    }
}

impl RegisterAsk {
    fn parse(line: usize, client: usize, words: &[&str]) -> Result<RegisterAsk, String> {
        let (words, expected) = split_at_arrow(words);
        let (more, key, via) = match words {
            ["get", key, "via", via] => (None, key, via),
            ["add", key, more, "via", via] => (Some(fault::number(more)?), key, via),
            other => return Err(format!("not a request on a register: {}", other.join(" "))),
        };
        let number = key.strip_prefix("registers/r").ok_or_else(|| format!("not a register: {key}"))?;
        Ok(RegisterAsk { line, client, key: fault::number(number)?, more, via: fault::seat(via)?, expected })
    }

    fn check(&self, outcome: &registers::Outcome) -> Result<(), Violation> {
        let told = match outcome {
            registers::Outcome::Changed(_, Some(sum)) | registers::Outcome::Holds(Some(sum), _) => sum.to_string(),
            registers::Outcome::Holds(None, _) => "nothing".to_owned(),
            registers::Outcome::Edited(_)
            | registers::Outcome::Changed(_, None)
            | registers::Outcome::Conflict(..)
            | registers::Outcome::Found(_) => "a conflict".to_owned(),
            registers::Outcome::Unknown => "unknown".to_owned(),
            registers::Outcome::Nothing => "refused".to_owned(),
        };
        compare(self.line, &self.expected, vec![told])
    }
}

impl Ask {
    fn parse(line: usize, client: usize, words: &[&str]) -> Result<Ask, String> {
        if !(1..CLIENTS_MAX).contains(&client) {
            return Err(format!("clients are c1 to c{}", CLIENTS_MAX - 1));
        }
        let (words, expected) = split_at_arrow(words);
        let (kind, key, name, rest) = match words {
            ["get", key, rest @ ..] => (Kind::Get, key, "", rest),
            ["put", key, name, rest @ ..] => (Kind::Put { value_bytes: 32 }, key, *name, rest),
            ["delete", key, rest @ ..] => (Kind::Delete, key, "", rest),
            other => return Err(format!("not a request: {}", other.join(" "))),
        };
        let ["via", via, rest @ ..] = rest else { return Err("a request goes `via` a node".into()) };
        let mut ask = Ask {
            line,
            client,
            key: parse_key(key)?,
            kind,
            name: name.to_owned(),
            via: fault::seat(via)?,
            level: Level::Default,
            is_sloppy: false,
            seen: false,
            timeout: Duration::from_secs(1),
            expected,
        };
        for word in rest {
            match word.split_once('=') {
                Some(("r" | "w", level)) => ask.level = level.parse()?,
                Some(("timeout", time)) => ask.timeout = fault::time(time)?,
                _ if *word == "seen" => ask.seen = true,
                _ if *word == "sloppy" => ask.is_sloppy = true,
                _ => return Err(format!("not understood: {word}")),
            }
        }
        Ok(ask)
    }

    fn send(&self, world: &mut World) {
        let shard = world.cluster.owning_shard(self.via, &self.key.object_key()).0;
        let items = vec![(self.key, self.kind)];
        let Ask { level, timeout, is_sloppy, seen: informed, .. } = *self;
        let target = (self.via, shard);
        world.ask(self.client, PlannedRequest { items, level, is_sloppy, timeout, ttl: None, informed, target });
    }

    /// Returns the operations that were refused and sent again.
    fn send_with_retries(&self, world: &mut World) -> Result<Vec<OpId>, Violation> {
        let mut repeated = Vec::new();
        loop {
            let before = world.history.iter().count();
            self.send(world);
            world.run(self.timeout, |world| world.clients[self.client].is_idle())?;
            let refused = world.history.iter().skip(before).find(|(_, operation)| {
                operation.client == self.client
                    && matches!(operation.outcome, Outcome::Refused(Some(Refusal::EpochTooOld)))
            });
            match refused {
                Some((id, _)) if repeated.len() < EPOCH_TRIES_MAX => repeated.push(id),
                Some(_) | None => return Ok(repeated),
            }
            world.run(EPOCH_TRY_GAP, |_| false)?;
        }
    }

    fn check(&self, history: &History, id: OpId, names: &BTreeMap<OpId, &str>) -> Result<(), Violation> {
        let told = match &history.operation(id).outcome {
            Outcome::Pending => vec!["pending".into()],
            Outcome::Written { .. } => vec!["done".into()],
            Outcome::Refused(_) => vec!["refused".into()],
            Outcome::Unknown => vec!["unknown".into()],
            Outcome::Read { writers, .. } if writers.is_empty() => vec!["nothing".into()],
            Outcome::Read { writers, .. } => {
                writers.iter().map(|writer| names.get(writer).map_or("?", |name| name).to_owned()).collect()
            }
        };
        compare(self.line, &self.expected, told)
    }
}

/// Splits a line into the request and the expected reply, which is empty if any reply is acceptable.
fn split_at_arrow<'a>(words: &'a [&'a str]) -> (&'a [&'a str], Vec<String>) {
    let arrow = words.iter().position(|word| *word == "->").unwrap_or(words.len());
    (&words[..arrow], words[arrow..].iter().skip(1).map(|word| (*word).to_owned()).collect())
}

fn compare(line: usize, expected: &[String], mut told: Vec<String>) -> Result<(), Violation> {
    let mut expected = expected.to_vec();
    told.sort();
    expected.sort();
    match expected.is_empty() || told == expected {
        true => Ok(()),
        false => Err(broken(line, &format!("expected {expected:?} and got {told:?}"))),
    }
}

fn broken(line: usize, what: &str) -> Violation {
    Violation::new("scenario", format!("line {line}: {what}"))
}

fn parse_key(word: &str) -> Result<Key, String> {
    let wrong = || format!("not a key: {word} (write lww/k0 or siblings/k0)");
    let (keyspace, name) = word.split_once('/').ok_or_else(wrong)?;
    let number = name.strip_prefix('k').and_then(|digits| digits.parse().ok()).ok_or_else(wrong)?;
    match keyspace {
        "lww" => Ok(Key { lww: true, number }),
        "siblings" => Ok(Key { lww: false, number }),
        _ => Err(wrong()),
    }
}
