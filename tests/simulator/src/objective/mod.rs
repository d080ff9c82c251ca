//! Checks the latency objective: P99 below 10 ms and no failed request, during each [`Event`].
//!
//! Shards with the same index share their keys with no other shards. So 15 nodes of one shard stand for a cluster of
//! 15 nodes with 16 shards each, and 62,500 requests a second for its million. Cores and disks take time
//! ([`crate::costs`]), every get reads from the device, and programs follow the rules of the real client.

mod events;
mod figures;
mod load;
mod quota;

use core::time::Duration;

use rondo_protocol::limits::CURSOR_INTERVAL;
use rondo_protocol::now::Instant;
use rondo_storage::limits::SPARE_RATE_MIN;

use crate::checkers::Violation;
use crate::costs::Hardware;
use crate::fault::Fault;
use crate::profile::Profile;
use crate::random::Permille;
use crate::shard::SimShard;
use crate::simulation::{self, Report};
use crate::world::World;
pub use events::Event;
use events::FAULTY;
pub use figures::{Ending, Figures, Sample};
use load::TIMEOUT;
use load::{COLD_KEYS, new_key};
pub use load::{Load, Pace, Subject};

const MILLI: Duration = Duration::from_millis(1);
const P99_MAX: Duration = Duration::from_millis(10);
const GET_MAX: Duration = Duration::from_millis(200);
/// The time in which a program connects, and in which it learns the usual latency before an event.
const WARM_UP: Duration = Duration::from_millis(200);
/// The time in which nodes get in sync after their start, and after a load.
const IN_SYNC_WITHIN: Duration = Duration::from_secs(10);
/// The least share of the highest rate that an overloaded cluster answers in time, in percent.
const TIMELY_PERCENT_MIN: usize = 85;
/// The most device reads of a get in an overloaded cluster or with busy disks, on average.
const READS_PER_GET_MAX: f64 = 1.15;

/// The size of a run on 15 nodes. Runs on three nodes have one size.
#[derive(Clone, Copy, Debug)]
pub struct Scale {
    /// Requests a second.
    pub rate: u32,
    pub time: Duration,
}

impl Scale {
    /// The share of one shard index in a million requests a second.
    pub const FULL: Scale = Scale { rate: 62_500, time: Duration::from_secs(20) };
    /// Long enough for a hung node to be declared down, and short enough for every test run.
    pub const QUICK: Scale = Scale { rate: 4000, time: Duration::from_secs(3) };
}

struct Run {
    world: World,
    figures: Figures,
}

/// Plays `event`. The report has a violation of the checker `objective` if the figures miss their goal.
pub fn run(event: Event, scale: Scale, seed: u64) -> (Figures, Report) {
    let (nodes, joining) = event.nodes();
    let mut profile =
        Profile { joining, racks: 3, vnode_bits: 6, has_costs: true, ..Profile::calm(nodes, event.shards()) };
    profile.network.latency = (MILLI / 20, MILLI / 5);
    let mut run = Run { world: World::new(profile, seed, false), figures: Figures::default() };
    let verdict = run.prepare().and_then(|()| match event {
        Event::BulkLoad | Event::SickReplica => run.load_keys(event),
        Event::QuotaRestart | Event::QuotaPartition => run.flood_beyond_quota(event),
        Event::Overload => run.overload(Subject::Lww, Permille(0)),
        Event::PutOverload => run.overload(Subject::Lww, Permille(1000)),
        Event::RegisterOverload => run.overload(Subject::Registers, Permille(500)),
        Event::BusyDisks => run.read_busy_disks(),
        Event::WideFlood | Event::PutFlood => run.flood_widely(event),
        Event::Flood => run.serve_mix(event, Scale { rate: 2000, time: Duration::from_secs(1) }),
        _ => run.serve_mix(event, scale),
    });
    (run.figures, simulation::report(run.world, verdict, Vec::new()))
}

impl Run {
    /// Starts the cluster, and writes the cold keys to its sorted runs.
    fn prepare(&mut self) -> Result<(), Violation> {
        self.world.begin();
        self.world.run(MILLI * 500, |_| false)?;
        self.await_in_sync()?;
        let pace = Pace::Rate(10 * COLD_KEYS as u32);
        self.start(Load { writes_cold_keys: true, ..Load::new(pace, Permille(1000)) }, MILLI * 120);
        self.world.run(WARM_UP * 2, |_| false)?;
        self.world.plan_fault(self.world.now(), Fault::Checkpoint { nodes: self.world.cluster.members() });
        self.world.run(WARM_UP, |_| false)
    }

    /// Runs nine gets to one put during `event`.
    fn serve_mix(&mut self, event: Event, scale: Scale) -> Result<(), Violation> {
        let load =
            Load { is_plain: event == Event::SlowDiskPlainClient, ..Load::new(Pace::Rate(scale.rate), Permille(100)) };
        let program = self.start(load, WARM_UP + scale.time);
        if event == Event::Flood {
            self.start(Load { pace: Pace::Depth(3000), puts: Permille(0), ..load }, WARM_UP + scale.time);
        }
        self.world.run(WARM_UP * 2, |_| false)?;
        self.measure(program, event, scale.time)?;
        let Figures { failed, get_p99, get_max, put_p99, .. } = self.figures;
        self.require(failed == 0, "requests have failed")?;
        self.require(get_p99 < P99_MAX, "the P99 of gets is 10 ms or more")?;
        self.require(put_p99 < P99_MAX || event == Event::Stalls, "the P99 of puts is 10 ms or more")?;
        let read = self.world.hardware.iter().map(|hardware| hardware.background_bytes).min().unwrap_or_default();
        let has_progressed = SPARE_RATE_MIN * scale.time.as_secs() <= read as u64;
        self.require(has_progressed || event != Event::Backup, "a backup is slower than the lowest spare rate")?;
        self.require(get_max < GET_MAX, "a get has waited for 200 ms")
    }

    /// Runs nine gets to one put, and then sixteen programs that flood.
    fn flood_widely(&mut self, event: Event) -> Result<(), Violation> {
        let (load, time) = (Load::new(Pace::Rate(6000), Permille(100)), MILLI * 500);
        let program = self.start(load, WARM_UP * 3 + time);
        self.world.run(WARM_UP, |_| false)?;
        let puts = Permille(if event == Event::PutFlood { 1000 } else { 0 });
        for _ in 0..16 {
            self.start(Load { pace: Pace::Depth(192), puts, ..load }, WARM_UP * 2 + time);
        }
        self.world.run(WARM_UP * 3, |_| false)?;
        self.measure(program, event, time)?;
        self.require(self.figures.failed == 0, "requests have failed")?;
        self.require(self.figures.get_p99.max(self.figures.put_p99) < P99_MAX, "a P99 is 10 ms or more")
    }

    /// Writes new keys with a replica that is slower than the others.
    fn load_keys(&mut self, event: Event) -> Result<(), Violation> {
        let pace = if event == Event::BulkLoad { Pace::Depth(512) } else { Pace::Rate(10_000) };
        let time = MILLI * 1500;
        let program = self.start(Load::new(pace, Permille(1000)), time);
        self.world.run(WARM_UP, |_| false)?;
        self.measure(program, event, time)?;
        self.require(self.figures.failed == 0, "puts have failed")?;
        let missed: u64 = self.world.shards().map(|shard| shard.core().stats().copies_missed).sum();
        self.require(missed == 0 || event == Event::SickReplica, &format!("healthy replicas missed {missed} copies"))?;
        self.world.hardware.fill(Hardware::default());
        self.world.run(WARM_UP, |_| false)?;
        self.await_in_sync()?;
        let samples = self.world.samples(program).into_iter().enumerate();
        let written = samples.filter(|(_, sample)| matches!(sample.ending, Ending::Done(_)));
        let faulty = &mut self.world.nodes[FAULTY.0].shards_mut()[0];
        let lacking = written.filter(|(number, _)| faulty.copy_of(&new_key(*number)).is_none()).count();
        self.require(lacking == 0, &format!("{FAULTY} is said to be in sync and lacks {lacking} keys"))
    }

    /// Takes the cold keys out of memory without further puts, and waits until repair cursors cover them.
    fn cool(&mut self) -> Result<(), Violation> {
        // The memtable of a checkpoint is emptied by later puts, or by the next checkpoint.
        self.start(Load::new(Pace::Rate(100), Permille(1000)), MILLI * 50);
        self.world.run(WARM_UP * 2, |_| false)?;
        self.world.plan_fault(self.world.now(), Fault::Checkpoint { nodes: self.world.cluster.members() });
        self.world.run(2 * CURSOR_INTERVAL, |_| false)
    }

    /// Finds the highest rate, sends twice as many requests, and then half as many.
    fn overload(&mut self, subject: Subject, puts: Permille) -> Result<(), Violation> {
        self.cool()?;
        let (probe, time) = (MILLI * 200, MILLI * 500);
        let load = Load { timeout: MILLI * 200, subject, ..Load::new(Pace::Depth(96), puts) };
        let program = self.start(load, probe);
        self.world.run(WARM_UP * 2 + probe, |_| false)?;
        let highest = Figures::of(&self.world.samples(program), |_| false).done as f64 / probe.as_secs_f64();
        // Each of eight programs may fill its connections, so the queue at the nodes exceeds the timeout.
        let load = Load { pace: Pace::Rate((2.0 * highest / 8.0) as u32), ..load };
        let programs: Vec<usize> = (0..8).map(|_| self.start(load, time * 2)).collect();
        self.world.run(WARM_UP + time, |_| false)?;
        let (from, before) = (self.world.now(), self.reads_and_gets());
        self.world.run(time + load.timeout, |_| false)?;
        let samples = programs.into_iter().flat_map(|program| self.world.samples(program));
        self.figures = Figures::of(&samples.filter(|sample| from <= sample.begun).collect::<Vec<_>>(), |_| false);
        let percent = (100.0 * self.figures.done as f64 / time.as_secs_f64() / highest) as usize;
        self.require(TIMELY_PERCENT_MIN <= percent, &format!("timely replies are {percent} % of the highest rate"))?;
        if puts == Permille(0) {
            self.require_one_read(before)?;
        }
        let program = self.start(Load { pace: Pace::Rate((highest / 2.0) as u32), ..load }, probe);
        self.world.run(WARM_UP + probe + load.timeout, |_| false)?;
        let after = Figures::of(&self.world.samples(program), |_| false);
        let has_recovered = after.failed == 0 && after.get_p99.max(after.put_p99) < 2 * P99_MAX;
        self.require(has_recovered, &format!("half a second after the overload: {after:?}"))
    }

    /// Sends gets while all disks are equally late.
    fn read_busy_disks(&mut self) -> Result<(), Violation> {
        self.cool()?;
        let time = Duration::from_secs(1);
        let program = self.start(Load::new(Pace::Rate(6000), Permille(0)), time);
        self.world.run(WARM_UP, |_| false)?;
        let before = self.reads_and_gets();
        self.measure(program, Event::BusyDisks, time)?;
        self.require(self.figures.failed == 0, "gets have failed")?;
        self.require_one_read(before)
    }

    /// Checks that a get has taken about one device read since [`Run::reads_and_gets`] returned `before`.
    fn require_one_read(&self, before: (u64, u64)) -> Result<(), Violation> {
        let after = self.reads_and_gets();
        let reads_per_get = (after.0 - before.0) as f64 / (after.1 - before.1) as f64;
        let is_one_read = (1.0 / READS_PER_GET_MAX..=READS_PER_GET_MAX).contains(&reads_per_get);
        self.require(is_one_read, &format!("a get takes {reads_per_get:.2} device reads"))
    }

    /// The device reads of all shards so far, and the requests that they have answered successfully.
    fn reads_and_gets(&self) -> (u64, u64) {
        let reads = self.world.shards().map(|shard| shard.driver.store().stats().device_reads_total).sum();
        (reads, self.world.shards().map(|shard| shard.core().stats().replies_done).sum())
    }

    /// Starts a program that connects now, and sends for `time` after [`WARM_UP`].
    fn start(&mut self, load: Load, time: Duration) -> usize {
        let from = self.world.now() + WARM_UP;
        self.world.start_program(load, from, from + time)
    }

    /// Lets `event` happen for `time`, and takes the figures of the requests that `program` begins from now on.
    fn measure(&mut self, program: usize, event: Event, time: Duration) -> Result<(), Violation> {
        let from = self.world.now();
        self.inject(event, time)?;
        self.world.run(TIMEOUT, |_| false)?;
        let noticed: Option<Instant> = event.unnoticed_for().map(|time| from + time);
        let is_lost = |put: &Sample| put.node == Some(FAULTY) && noticed.is_some_and(|noticed| put.begun < noticed);
        let mut samples = self.world.samples(program);
        samples.retain(|sample| from <= sample.begun);
        self.figures = Figures::of(&samples, is_lost);
        self.require(1000 < self.figures.done, "next to nothing was answered")
    }

    fn await_in_sync(&mut self) -> Result<(), Violation> {
        let is_in_sync = |world: &World| world.shards().all(SimShard::is_in_sync);
        self.world.run(IN_SYNC_WITHIN, is_in_sync)?;
        self.require(is_in_sync(&self.world), "the nodes are not in sync after 10 s")
    }

    fn require(&self, holds: bool, otherwise: &str) -> Result<(), Violation> {
        if holds { Ok(()) } else { Err(Violation::new("objective", format!("{otherwise}: {:?}", self.figures))) }
    }
}
