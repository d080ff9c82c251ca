//! One run, from its seed to its verdict: safety under faults, then recovery, liveness and the final checks.

use core::cell::Cell;
use core::time::Duration;
use std::panic::{AssertUnwindSafe, catch_unwind};

use rondo_driver::limits::MOVE_LONG_REST_MAX;
use rondo_protocol::causality::Ballot;
use rondo_protocol::limits::SWEEP_INTERVAL;
use rondo_protocol::now::Instant;
use rondo_protocol::object::EncodedObject;
use rondo_protocol::probe::{Probe, is_reached};
use rondo_protocol::register::RegisterRecord;
use rondo_protocol::ring::ObjectKey;
use rondo_protocol::wire::reply::Refusal;
use rondo_protocol::wire::request::Level;

use crate::availability;
use crate::checkers::in_sync::{self, RegisterCopy};
use crate::checkers::{self, Copy, Violation, limits, linearizable, liveness, status, versions};
use crate::coverage::Coverage;
use crate::fault::{FaultKind, Seat};
use crate::history::{self, Key, Kind};
use crate::nemesis;
use crate::plan::Plan;
use crate::profile::Profile;
use crate::random::{Permille, Random};
use crate::registers::{self, Outcome, RegisterOperation};
use crate::shard::SimShard;
use crate::world::World;
use crate::{sites, size};

/// The longest time under faults. A run ends it earlier when its operations are done.
const FAULT_TIME_MAX: Duration = Duration::from_secs(40);
/// The time within which each request is answered or times out.
const SETTLE_TIME: Duration = Duration::from_secs(8);
/// The time within which each shard recounts its files.
const COUNTED_WITHIN: Duration = Duration::from_secs(1);
/// The time within which all repairs, fills and deliveries of hints end.
const HEAL_TIME_MAX: Duration = Duration::from_secs(60);
/// The time within which a replica is notified of a write that it has missed. No request runs longer.
const MISSED_TIME: Duration = Duration::from_secs(3);
/// The time within which a keyspace is dropped or created without faults, and requests for its keys are answered.
const KEYSPACE_TIME: Duration = Duration::from_millis(500);
/// The longest time for which the clients of registers continue after the others are done.
const REGISTER_TIME_MAX: Duration = Duration::from_secs(5);
/// Operations on registers after all faults.
const REGISTER_LAST_OPERATIONS: usize = 10;
/// The retries of a request that has met a new epoch, and the pause before each.
pub(crate) const EPOCH_TRIES_MAX: usize = 5;
pub(crate) const EPOCH_TRY_GAP: Duration = Duration::from_millis(50);
/// One of this many seeds also plays the fault of a single node.
const SINGLE_FAULT_EVERY: u64 = 5;
/// One of this many seeds also plays two sites.
const SITES_EVERY: u64 = 10;
/// One of this many seeds also plays background work on large stores.
const SIZE_EVERY: u64 = 10;
/// The share of seeds in which the ring changes without a pause, and the share of the others that have lags.
const CHURNS: Permille = Permille(400);
const LAGS: Permille = Permille(400);
/// The share of the seeds without churn that have long faults of machines and racks.
const OUTAGES: Permille = Permille(300);
/// Answered writes and reads that a single run must have.
const RUN_ANSWERS_MIN: u64 = 3;

/// The result of a run.
#[derive(Debug)]
pub struct Report {
    pub coverage: Coverage,
    /// The violated guarantee, if any.
    pub violation: Option<Violation>,
    /// A hash of all events.
    pub hash: u64,
    /// The last lines of the trace, if a readable one was requested.
    pub tail: Vec<String>,
    /// The lines of a scenario that repeats the run: see [`crate::replay`].
    pub script: Vec<String>,
    /// No later fault had an effect on the run.
    pub faults_until: Instant,
}

/// Plays the mix of faults of a seed. Some seeds then also play the fault of a single node, two sites, or large stores.
pub fn run_seed(seed: u64, readable: bool) -> Report {
    let mut report = run(profile_of(seed), seed, readable);
    let further = match seed {
        _ if report.violation.is_some() => return report,
        _ if seed.is_multiple_of(SINGLE_FAULT_EVERY) => availability::run(None, seed, readable),
        _ if seed % SITES_EVERY == 1 => sites::run(seed, readable),
        _ if seed % SIZE_EVERY == 8 => size::run(seed, readable),
        _ => return report,
    };
    report.coverage.size.add(&further.coverage.size);
    report.coverage.probes.extend(&further.coverage.probes);
    if further.violation.is_some() { Report { coverage: report.coverage, ..further } } else { report }
}

pub fn profile_of(seed: u64) -> Profile {
    let mut random = Random::from_seed(seed);
    // A quarter of the runs have none, so that some clusters have only the few keys of the other clients.
    let redis_clients = [3, 2, 0, 4][seed as usize % 4];
    // In the other runs healing begins in the middle of the faults.
    let checks_status = seed % 5 == 2;
    // The other runs have none, because write-backs repair replicas and could hide mistakes of repair.
    let (has_watchers, has_feeds) = ([0, 3, 4].contains(&(seed % 9)), [1, 3, 7].contains(&(seed % 9)));
    let mut profile = Profile { redis_clients, checks_status, has_watchers, has_feeds, ..Profile::draw(&mut random) };
    profile.vary(&mut Random::from_seed(seed ^ 0x7a41_57e2));
    (profile.has_early_steps, profile.checks_replicas) = (true, true);
    let mut random = Random::from_seed(seed ^ 0x1a95_57e2);
    profile.has_lags = random.happens(LAGS);
    profile.workload.single_writes = *random.pick(&[Permille(0), Permille(100), Permille(300)]);
    // The loss of most keepers needs a ring at rest, and is too rare to give way.
    if random.happens(CHURNS) && !profile.steps.has(&[FaultKind::Recovered]) {
        profile.churn(&mut random);
    } else if random.happens(OUTAGES) && !profile.steps.has(&[FaultKind::Recovered]) {
        profile.add_outages(&mut random);
    } else if profile.rolls_back && random.happens(Permille(700)) {
        profile.outlive_deletes();
    }
    profile
}

/// Runs a mix, with everything else from the seed.
pub fn run(profile: Profile, seed: u64, readable: bool) -> Report {
    let mut random = Random::from_seed(seed ^ 0xfa_017);
    let steps = nemesis::draw(&profile, &mut random, Instant(0) + FAULT_TIME_MAX);
    play(&Plan { profile, steps }, seed, readable)
}

/// Plays a plan with random clients. The seed draws their requests, and all latencies.
pub fn play(plan: &Plan, seed: u64, readable: bool) -> Report {
    let mut world = World::new(plan.profile.clone(), seed, readable);
    for step in &plan.steps {
        world.plan_fault(step.at, step.fault.clone());
    }
    let verdict = guarded(|| act(&mut world));
    report(world, verdict, ["plays clients".to_owned()].into_iter().chain(plan.lines()).collect())
}

/// Turns a panic into a violation, so that a search continues and the run can be shrunk.
pub(crate) fn guarded(act: impl FnOnce() -> Result<(), Violation>) -> Result<(), Violation> {
    catch_unwind(AssertUnwindSafe(act)).unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str).or_else(|| panic.downcast_ref::<&str>().copied());
        Err(Violation::new("panic", text.unwrap_or_default()))
    })
}

/// Turns a finished world into its report.
pub fn report(mut world: World, verdict: Result<(), Violation>, script: Vec<String>) -> Report {
    for seat in world.cluster.seats() {
        world.count_before_the_end(seat);
    }
    for trouble in world.nodes.iter().flat_map(|node| &node.disks).map(crate::disk::SimDisk::trouble) {
        world.coverage.met_times(FaultKind::FailedWrite, trouble.writes_failed);
        world.coverage.met_times(FaultKind::FailedSync, trouble.syncs_failed);
        world.coverage.met_times(FaultKind::FullDisk, trouble.refused);
        world.coverage.met_times(FaultKind::HungDisk, trouble.hung);
        world.coverage.met_times(FaultKind::SlowDisk, trouble.slow);
    }
    world.coverage.probes = Probe::ALL.iter().filter(|probe| is_reached(**probe)).map(|probe| (*probe, 1)).collect();
    if world.profile.small_limits.is_some()
        && (is_reached(Probe::ObjectsAnswerFull) || is_reached(Probe::ChangeScanFull))
    {
        world.coverage.met(FaultKind::SmallLimits);
    }
    world.coverage.count_history(&world.history);
    world.coverage.moves.runs = u64::from(world.profile.moves_between_faults);
    world.coverage.dots = world.dots.count() as u64;
    for kind in world.profile.enabled() {
        *world.coverage.enabled.entry(kind).or_default() += 1;
    }
    Report {
        violation: verdict.err(),
        faults_until: world.healed_at.unwrap_or(world.now()),
        hash: world.trace.hash(),
        tail: world.trace.tail().map(str::to_owned).collect(),
        coverage: world.coverage,
        script,
    }
}

fn act(world: &mut World) -> Result<(), Violation> {
    world.begin();
    world.begin_clients();
    world.begin_registers();
    world.begin_lists();
    world.begin_redis_clients();
    world.begin_watchers();
    world.run(FAULT_TIME_MAX, |world| {
        let is_idle = world.clients.iter().all(crate::client::SimClient::is_idle);
        let are_done = world.registers.are_done() || REGISTER_TIME_MAX <= world.now() - Instant(0);
        world.workload.operations_left() == 0 && is_idle && are_done
    })?;
    let is_told = |told: &&RegisterOperation| !matches!(told.outcome, Outcome::Unknown | Outcome::Nothing);
    world.coverage.registers_told += world.registers.history.iter().filter(is_told).count() as u64;
    conclude(world)?;
    check_not_empty(world)
}

/// Ends all faults, and checks every guarantee.
pub fn conclude(world: &mut World) -> Result<(), Violation> {
    if world.profile.checks_status {
        status::check(world)?;
    }
    world.heal();
    // A clock that was ahead has issued future timestamps, which its peers accept once that time has come.
    // The cluster must recover from a step of hours without that.
    let settle = SETTLE_TIME + SETTLE_TIME.min(world.profile.clock_jump * 2);
    world.run(settle, |_| false)?;
    liveness::check(world)?;
    end_ring_change(world)?;
    scrub_all(world);
    check_in_sync(world)?;
    renew_keyspace(world)?;
    // The second time passes on what the first one has brought from fallbacks.
    compare_all(world)?;
    compare_all(world)?;
    check_registers(world)?;
    world.check_redis_clients()?;
    world.check_watchers()?;
    let is_swept = sweep(world)?;
    let (copies, healed_at) = (collect(world), world.now());
    read_all(world)?;
    world.run(SETTLE_TIME, |_| false)?;
    // A periodic checkpoint may just be ending.
    world.run(COUNTED_WITHIN, |world| world.shards().all(SimShard::is_drained))?;
    limits::check_copies(&copies)?;
    for shard in world.shards() {
        limits::check_quiet(shard)?;
    }
    if world.profile.retimes {
        return checkers::convergence::check(&world.evidence(&copies, is_swept, healed_at));
    }
    let expired = checkers::check(&world.evidence(&copies, is_swept, healed_at))?;
    world.coverage.expired += expired;
    Ok(())
}

/// Checks that replicas repair themselves, and report "in sync" only when that is true.
fn check_in_sync(world: &mut World) -> Result<(), Violation> {
    world.run(MISSED_TIME, |_| false)?;
    wait_for_all(world, "in sync", SimShard::is_in_sync)?;
    let copies = collect(world);
    in_sync::check(&world.evidence(&copies, false, world.now()))?;
    if world.registers.are_done() {
        for key in 0..world.profile.registers.keys {
            let copies = register_copies(world, key);
            in_sync::check_register(key, &world.registers.history, &copies)?;
        }
    }
    Ok(())
}

/// Runs until the keys are on their new replicas, leaving nodes have handed over their data, and copied directories
/// have their votes. Returns false if that takes too long.
fn await_ring(world: &mut World) -> Result<bool, Violation> {
    let is_over = |world: &World| {
        let latest = world.cluster.latest();
        let is_told = |shard: &SimShard| shard.core().epoch() == latest.epoch;
        let is_settled = latest.next.is_none() && latest.members.iter().all(|member| 0 < member.weight);
        is_settled && world.are_copies_recorded() && world.shards().all(is_told)
    };
    // A step that was suspended for a full disk waits for three sweeps, even if the disk has space again.
    world.run(MOVE_LONG_REST_MAX, |world| !world.cluster.latest().is_suspended())?;
    // Each step of a move has this time.
    for later in (1..world.cluster.latest().steps_left()).rev() {
        world.run(HEAL_TIME_MAX, |world| world.cluster.latest().steps_left() <= later)?;
        if later < world.cluster.latest().steps_left() {
            break;
        }
    }
    world.run(HEAL_TIME_MAX, is_over)?;
    Ok(is_over(world))
}

/// Checks that the ring comes to rest. Only an aborted replacement may need the operator for that.
fn end_ring_change(world: &mut World) -> Result<(), Violation> {
    if await_ring(world)? {
        return Ok(());
    }
    if world.has_abort_left_keys_without_weight() {
        world.rebalance(None);
        world.run(HEAL_TIME_MAX, |world| world.cluster.latest().next.is_some())?;
        if await_ring(world)? {
            return Ok(());
        }
    }
    let shards = world.shards();
    let epochs: Vec<_> = shards.map(|shard| (shard.place, shard.core().epoch(), shard.core().incomplete())).collect();
    let latest = world.cluster.latest();
    Err(Violation::new("topology", format!("the ring still changes, long after all faults: {latest:?}; {epochs:?}")))
}

/// Drops a keyspace, and checks that a new one of the same name has none of its keys.
fn renew_keyspace(world: &mut World) -> Result<(), Violation> {
    if !world.profile.steps.has(&[FaultKind::NewKeyspace]) {
        return Ok(());
    }
    for (is_there, writes) in [(true, true), (false, false), (true, false)] {
        let until = world.now() + HEAL_TIME_MAX;
        while world.has_passing() != is_there {
            if until < world.now() {
                return Err(Violation::new("liveness", "a keyspace does not go or come, long after all faults"));
            }
            world.renew_keyspace();
            world.run(KEYSPACE_TIME, |world| world.has_passing() == is_there)?;
        }
        world.run(KEYSPACE_TIME, |_| false)?;
        world.visit_all(writes);
        world.run(KEYSPACE_TIME, |_| false)?;
    }
    Ok(())
}

/// Scrubs all nodes, so that they find all corrupt records.
fn scrub_all(world: &mut World) {
    let registers = (0..world.profile.registers.keys).map(registers::object_key);
    let keys: Vec<_> = world.history.keys().into_iter().map(Key::object_key).chain(registers).collect();
    for of in world.cluster.seats().flat_map(|seat| world.lives(seat)).collect::<Vec<_>>() {
        world.act(of, "scrub", |shard, now, output| shard.scrub(now, &keys, output));
    }
}

/// Makes all replicas compare their data, as `rondo repair` does, and deliver their hints.
fn compare_all(world: &mut World) -> Result<(), Violation> {
    world.cluster.seats().for_each(|seat| world.compare(seat));
    let is_healed = |shard: &SimShard| {
        let stats = shard.core().stats();
        stats.vnodes_wounded + stats.pairs_behind + stats.pairs_asked + stats.hint_bytes == 0
    };
    wait_for_all(world, "healed", is_healed)
}

/// Runs until `is_so` holds for every shard.
fn wait_for_all(world: &mut World, what: &str, is_so: fn(&SimShard) -> bool) -> Result<(), Violation> {
    world.run(HEAL_TIME_MAX, |world| world.shards().all(is_so))?;
    let Some(shard) = world.shards().find(|shard| !is_so(shard)) else { return Ok(()) };
    let (place, stats) = (shard.place, shard.core().stats());
    let wounds: Vec<_> = world.shards().flat_map(|shard| shard.driver.store().wounds().iter().take(1)).collect();
    Err(Violation::new("liveness", format!("{place:?} is not {what}, long after all faults: {wounds:?}; {stats:?}")))
}

/// Runs until all tombstones are purged. Returns false if the profile has too few sweeps for that.
fn sweep(world: &mut World) -> Result<bool, Violation> {
    // The count of dead objects includes retimed tombstones until their files are merged.
    if SWEEP_INTERVAL <= world.profile.sweep_interval || world.profile.retimes {
        return Ok(false);
    }
    let has_dead = |shard: &SimShard| 0 < shard.driver.dead_objects();
    // Files are counted periodically, so objects that were just flushed are missing from the count for a moment.
    let none_since = Cell::new(None);
    world.run(HEAL_TIME_MAX, |world| {
        let has_some = world.shards().any(has_dead);
        none_since.set((!has_some).then(|| none_since.get().unwrap_or(world.now())));
        none_since.get().is_some_and(|since| COUNTED_WITHIN <= world.now() - since)
    })?;
    match world.shards().find(|shard| has_dead(shard)) {
        None => Ok(true),
        Some(shard) => {
            let (place, sweeps, now) = (shard.place, shard.core().view().sweeps, world.now());
            let settled: Vec<bool> = world.shards().map(|shard| shard.core().is_settled()).collect();
            let what =
                format!("{place:?} keeps what is deleted, long after all faults: {sweeps:?} at {now:?}, {settled:?}");
            Err(Violation::new("deleted", what))
        }
    }
}

/// Reads every key from all its replicas, through some node.
fn read_all(world: &mut World) -> Result<(), Violation> {
    for key in world.history.keys() {
        let seat = *world.random.pick(&world.cluster.members());
        must(world, seat, key, Kind::Get)?;
    }
    Ok(())
}

/// Checks that a healthy cluster answers every client of registers, and that the history is linearizable.
fn check_registers(world: &mut World) -> Result<(), Violation> {
    if world.registers.are_done() {
        check_register_copies(world)?;
    }
    world.registers.end_with(REGISTER_LAST_OPERATIONS);
    world.begin_registers();
    world.run(SETTLE_TIME, |world| world.registers.are_done())?;
    if !world.registers.are_done() {
        let last = world.registers.history.iter().rev().find(|told| told.ended.is_none());
        return Err(Violation::new("liveness", format!("{last:?} is not answered, long after all faults")));
    }
    world.coverage.register_operations += world.registers.history.len() as u64;
    // The loss of most replicas may lose the values that they had agreed on.
    // A retimed register changes its version without a write.
    if world.has_lost_majority || world.profile.retimes {
        return Ok(());
    }
    versions::check(&world.registers.history)?;
    let undecided = linearizable::check(&world.registers.history, world.profile.clock_difference())?;
    world.coverage.registers_checked += 1;
    world.coverage.registers_undecided += undecided as u64;
    Ok(())
}

/// Replicas that have compared what they hold have the same record of each register.
fn check_register_copies(world: &mut World) -> Result<(), Violation> {
    for key in 0..world.profile.registers.keys {
        let copies = register_copies(world, key);
        // One without a value may have been swept, and not have left every store yet.
        let accepted = |copy: &RegisterCopy| if copy.may_be_removed { Ballot::default() } else { copy.accepted };
        let accepted: Vec<Ballot> = copies.iter().map(accepted).collect();
        if accepted.iter().any(|ballot| *ballot != accepted[0]) {
            let what = format!("after healing replicas hold {accepted:?} of register {key}");
            return Err(Violation::new("convergence", what));
        }
    }
    Ok(())
}

/// What each replica holds of a register.
fn register_copies(world: &mut World, key: usize) -> Vec<RegisterCopy> {
    let key = registers::object_key(key);
    let mut copies = Vec::new();
    for node in world.cluster.replicas_of(&key) {
        let (is_in_sync, object) = held(world, node, &key);
        let RegisterRecord { accepted, written, .. } = object.as_ref().and_then(RegisterRecord::of).unwrap_or_default();
        let may_be_removed = object.is_some_and(|object| object.purge_at().is_some());
        copies.push(RegisterCopy { node, is_in_sync, accepted, written, may_be_removed });
    }
    copies
}

/// What a node has of a key, and whether it says that it is in sync.
pub(crate) fn held(world: &mut World, node: Seat, key: &ObjectKey) -> (bool, Option<EncodedObject>) {
    let place = usize::from(world.cluster.owning_shard(node, key).0);
    let shard = world.nodes[node.0].shards_mut().get_mut(place);
    shard.map_or((false, None), |shard| (shard.is_in_sync(), shard.copy_of(key)))
}

fn must(world: &mut World, seat: Seat, key: Key, kind: Kind) -> Result<(), Violation> {
    let mut id = liveness::ask(world, seat, key, kind, Level::All)?;
    let is_outdated = |world: &World, id| match world.history.operation(id).outcome {
        // The epoch of a last sweep has not reached all shards, so clients retry.
        history::Outcome::Refused(Some(Refusal::EpochTooOld)) => true,
        // This read has met a damaged record of its key, which is being repaired.
        history::Outcome::Refused(Some(Refusal::NotEnoughReplicas)) => {
            let is_repairing = |node: Seat| {
                let is_wounded =
                    world.nodes[node.0].shards().iter().any(|shard| shard.is_wounded_at(&key.object_key()));
                is_wounded && world.losses.has_hit(node, key)
            };
            world.cluster.replicas(key).into_iter().any(is_repairing)
        }
        _ => false,
    };
    for _ in 0..EPOCH_TRIES_MAX {
        if id.is_some_and(|id| is_outdated(world, id)) {
            world.run(EPOCH_TRY_GAP, |_| false)?;
            id = liveness::ask(world, seat, key, kind, Level::All)?;
        }
    }
    let outcome = id.map(|id| &world.history.operation(id).outcome);
    match id.is_some_and(|id| world.history.operation(id).is_done()) {
        true => Ok(()),
        false => Err(Violation::new(
            "liveness",
            format!("{kind:?} of {key} at {seat} by all, in a whole cluster: {outcome:?}"),
        )),
    }
}

pub(crate) fn collect(world: &mut World) -> Vec<Copy> {
    let mut copies = Vec::new();
    for key in world.history.keys() {
        let (object_key, replicas) = (key.object_key(), world.cluster.replicas(key));
        for node in world.cluster.seats() {
            let (is_in_sync, object) = held(world, node, &object_key);
            copies.push(Copy { node, is_replica: replicas.contains(&node), is_in_sync, key, object });
        }
    }
    copies
}

fn check_not_empty(world: &World) -> Result<(), Violation> {
    let mut coverage = Coverage::default();
    coverage.count_history(&world.history);
    match coverage.writes_acknowledged >= RUN_ANSWERS_MIN && coverage.reads_answered >= RUN_ANSWERS_MIN {
        true => Ok(()),
        false => Err(Violation::new("coverage", format!("the run answered next to nothing: {coverage:?}"))),
    }
}
