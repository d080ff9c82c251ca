//! Checks claim Q2: the fault of one node fails no get, and no write that was not already sent to that node. Afterwards
//! nothing stays refused.
//!
//! The other seeds cannot check this. Their faults overlap, so any request may fail, and their clients do not follow the
//! rules of the real one. Here one node of three to seven has one fault, with programs that use the default levels.
//! Half of them ask the replicas of each key, and half only one healthy node, which forwards their writes.

mod faults;

use core::time::Duration;

use clap::ValueEnum;
use rondo_client::Error;
use rondo_protocol::limits::REQUEST_TIMEOUT_DEFAULT;

use crate::checkers::{Violation, liveness};
use crate::fault::{Fault, Seat};
use crate::objective::{Load, Pace, Sample, Subject};
use crate::profile::Profile;
use crate::random::{Permille, Random};
use crate::shard::SimShard;
use crate::simulation::{self, Report};
use crate::world::World;
use faults::CLOCK_STEP_MAX;
pub use faults::NodeFault;

const MILLI: Duration = Duration::from_millis(1);
const GETS: Permille = Permille(0);
const WRITES: Permille = Permille(1000);
/// The keys of each keyspace that are in sorted runs.
const COLD_KEYS: usize = 60;
/// The time in which programs connect, and the time for which they run before and after the fault.
const CONNECT_TIME: Duration = Duration::from_millis(100);
const BEFORE: Duration = Duration::from_millis(500);
const AFTER: Duration = Duration::from_millis(1500);
const IN_SYNC_WITHIN: Duration = Duration::from_secs(10);

/// The choices of one run.
#[derive(Clone, Copy, Debug)]
struct Setting {
    nodes: usize,
    fault: NodeFault,
    faulty: Seat,
    time: Duration,
    /// The node of the programs that use only one.
    healthy: Seat,
    /// Extra latency of all disks. Gets that take longer than the hedge delay keep the budget for hedges empty.
    disk_delay: Duration,
}

/// Plays `fault`, or one that the seed chooses. The report has a violation of the checker `availability` if the fault has
/// cost a program too much.
pub fn run(fault: Option<NodeFault>, seed: u64, readable: bool) -> Report {
    let random = &mut Random::from_seed(seed ^ 0x0a7a_11ab);
    let setting = Setting::draw(fault, random);
    let mut profile = Profile {
        racks: random.between(1, 3) as usize,
        vnode_bits: random.between(3, 6) as u8,
        has_costs: true,
        clock_jump: CLOCK_STEP_MAX,
        ..Profile::calm(setting.nodes, random.between(1, 2) as u16)
    };
    if random.happens(Permille(500)) {
        profile.sweep_interval = MILLI * 3000;
    }
    let mut world = World::new(profile, seed, readable);
    let verdict = simulation::guarded(|| prepare(&mut world).and_then(|()| play(&mut world, setting)));
    let verdict = verdict.map_err(|found| Violation::new(found.checker, format!("{}; {setting:?}", found.what)));
    let name = setting.fault.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default();
    simulation::report(world, verdict, vec![format!("plays single-fault {name}")])
}

impl Setting {
    fn draw(fault: Option<NodeFault>, random: &mut Random) -> Setting {
        let nodes = random.between(3, 7) as usize;
        let faulty = random.index(nodes);
        Setting {
            nodes,
            // The draw happens in either case, so that a seed repeats its run if it is told the fault.
            fault: fault.unwrap_or(*random.pick(NodeFault::value_variants())),
            faulty: Seat(faulty),
            // The longest outlasts a timeout.
            time: *random.pick(&[MILLI * 800, MILLI * 2500, MILLI * 7000]),
            healthy: Seat((faulty + 1 + random.index(nodes - 1)) % nodes),
            disk_delay: *random.pick(&[Duration::ZERO, Duration::ZERO, MILLI * 10]),
        }
    }
}

/// Starts the cluster, and writes the cold keys of each keyspace to its sorted runs.
fn prepare(world: &mut World) -> Result<(), Violation> {
    world.begin();
    world.run(MILLI * 500, |_| false)?;
    world.run(IN_SYNC_WITHIN, |world| world.shards().all(SimShard::is_in_sync))?;
    for subject in [Subject::Lww, Subject::Siblings, Subject::Registers] {
        let load = Load { writes_cold_keys: true, ..load(subject, WRITES, Pace::Rate(20 * COLD_KEYS as u32)) };
        start(world, load, MILLI * 50);
    }
    world.run(CONNECT_TIME * 3, |_| false)?;
    world.plan_fault(world.now(), Fault::Checkpoint { nodes: world.cluster.members() });
    world.run(CONNECT_TIME * 2, |_| false)
}

fn play(world: &mut World, setting: Setting) -> Result<(), Violation> {
    for hardware in &mut world.hardware {
        hardware.disk_delay = setting.disk_delay;
    }
    let mut programs = Vec::new();
    for load in loads(setting) {
        programs.push((load, start(world, load, BEFORE + setting.time + AFTER)));
    }
    world.run(BEFORE, |_| false)?;
    if !setting.fault.loses_writes() {
        // Some of so many writes are on their way at each moment of the fault's beginning.
        let burst = Load { via: Some(setting.healthy), ..load(Subject::Lww, WRITES, Pace::Rate(2000)) };
        programs.push((burst, start(world, burst, MILLI * 150)));
    }
    world.run(CONNECT_TIME, |_| false)?;
    setting.fault.inflict(world, setting.faulty, setting.time);
    world.run(setting.time + AFTER + REQUEST_TIMEOUT_DEFAULT + MILLI * 500, |_| false)?;
    for (load, program) in programs {
        check_program(setting, load, &world.failures(program))?;
    }
    liveness::check(world)
}

/// Readers and writers of each kind, for both kinds of client.
fn loads(setting: Setting) -> Vec<Load> {
    let kinds = [
        (Subject::Lww, GETS),
        (Subject::Registers, GETS),
        (Subject::Lww, WRITES),
        (Subject::Deletes, WRITES),
        (Subject::Siblings, WRITES),
        (Subject::Registers, WRITES),
    ];
    let mut loads = Vec::new();
    for via in [None, Some(setting.healthy)] {
        for (subject, puts) in kinds {
            let writes_cold_keys = subject == Subject::Siblings;
            loads.push(Load { via, writes_cold_keys, ..load(subject, puts, Pace::OneByOne(MILLI * 200)) });
        }
    }
    loads.push(Load { via: Some(setting.healthy), ..load(Subject::Lww, GETS, Pace::Rate(100)) });
    loads
}

fn load(subject: Subject, puts: Permille, pace: Pace) -> Load {
    Load { subject, cold_keys: COLD_KEYS, timeout: REQUEST_TIMEOUT_DEFAULT, ..Load::new(pace, puts) }
}

/// Starts a program that connects now, and sends for `time` after [`CONNECT_TIME`].
fn start(world: &mut World, load: Load, time: Duration) -> usize {
    let from = world.now() + CONNECT_TIME;
    world.start_program(load, from, from + time)
}

/// A program that sends one write at a time may lose one: the one that the faulty node had, whose outcome is unknown. A
/// change of a register is repeated instead.
fn check_program(setting: Setting, load: Load, failures: &[(Sample, Option<Error>)]) -> Result<(), Violation> {
    let is_lost_with_node = |(sample, error): &(Sample, Option<Error>)| match load.via {
        Some(_) => matches!(error, Some(Error::Unknown { .. })),
        None => sample.held_by.or(sample.node) == Some(setting.faulty),
    };
    let may_lose_one = setting.fault.loses_writes() && load.puts == WRITES && load.subject != Subject::Registers;
    match failures {
        [] => Ok(()),
        [failure] if may_lose_one && is_lost_with_node(failure) => Ok(()),
        _ => {
            let (count, first) = (failures.len(), &failures[..failures.len().min(3)]);
            let what = format!("{count} requests for {:?} via {:?} have failed: {first:?}", load.subject, load.via);
            Err(Violation::new("availability", what))
        }
    }
}
