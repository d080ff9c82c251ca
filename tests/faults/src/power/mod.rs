//! Power cuts on a real file system, for a single shard, a node, or three nodes in the same millisecond.
//!
//! ```text
//! start, write ──► random moment ──cut all──► kill -9 ──► power back ──► start ──► read every key ──► next round
//! ```
//! Several rounds use the same disks. Every other set of disks is encrypted. There each round begins with a new cluster
//! key, so that the start re-wraps the keys of all files.

pub mod disk;
mod node;

use crate::Lab;
use crate::content::{self, Record, Version};
use crate::process::{Client, ShardClient, ShardOptions, last_words};
use crate::report::{Outcome, Report, name};
use clap::ValueEnum;
use core::sync::atomic::{AtomicBool, Ordering};
use core::time::Duration;
use disk::{Disk, Plug};
use node::NodeClient;
use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rondo_client::Login;
use rondo_storage::Engine;
use rondo_test_common::launcher::Process;
use rustix::process::Signal;
use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The number of rounds after which the disks are replaced.
const ROUNDS_PER_DISK: u64 = 6;
/// The number of keys in an experiment.
const KEYS: u32 = 320;
/// The number of concurrent writers to a node. Each has its own keys.
const WRITERS: u32 = 8;

/// The target of a power cut.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum Victim {
    /// A process with a single shard: quick.
    Shard,
    /// A single real node.
    Node,
    /// Three real nodes at once.
    Cluster,
}

/// The phase in which the power is cut.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
enum Moment {
    Load,
    Starting,
    Stopping,
    /// During a start with the other engine, which builds its own index.
    OtherEngine,
    /// During a start with a different number of shards.
    OtherShards,
}

impl Victim {
    /// Picks a random phase, `Load` more than half of the time. `OtherShards` does not apply to a single shard.
    fn moment(self, dice: &mut SmallRng) -> Moment {
        let moments = &Moment::value_variants()[..if self == Victim::Shard { 4 } else { 5 }];
        if dice.random() { Moment::Load } else { *moments.choose(dice).expect("there are some") }
    }
}

/// Runs the given number of cuts for each victim. Stops at the first violation.
pub fn campaign(lab: &Lab, engine: Engine, victims: &[(Victim, u64)]) -> Result<Report, String> {
    let mut report = Report::new::<Victim, Moment>("power cuts", engine);
    for &(victim, cuts) in victims {
        let (mut dice, mut site) = (content::dice(lab.seed, victim as u64), None);
        for round in 0..cuts {
            if round % ROUNDS_PER_DISK == 0 {
                // Offset by victim and engine, so that a short campaign has encrypted disks too.
                let number = round / ROUNDS_PER_DISK + victim as u64 + engine as u64;
                site = Some(Site::build(lab, engine, victim, number % 2 == 1)?);
            }
            let site = site.as_mut().expect("the first round has built it");
            let moment = victim.moment(&mut dice);
            let violations = site.round(moment, &mut dice)?;
            report.writes += core::mem::take(&mut site.record().acknowledgements);
            if !violations.is_empty() {
                report.count(&victim, &moment, Outcome::Violation, 0);
                let said: Vec<String> = site.disks.iter().map(|disk| last_words(&disk.beside("log"))).collect();
                let place = format!("{} cut at {}", name(&victim), name(&moment));
                report.violations = violations.iter().map(|violation| format!("{place}: {violation}")).collect();
                report.violations[0] += &format!("\n{}", said.join("\n"));
                return Ok(report);
            }
            report.count(&victim, &moment, Outcome::NoEffect, 0);
        }
    }
    Ok(report)
}

/// A set of disks and the configuration of the processes that run on them.
struct Site<'a> {
    lab: &'a Lab,
    victim: Victim,
    engine: Engine,
    shards: u16,
    disks: Vec<Disk>,
    record: Mutex<Record>,
    /// The cluster keys, newest first. Empty if the disks are not encrypted.
    keys: Vec<String>,
    /// The login for an encrypted cluster, which rejects anonymous clients.
    login: Option<Login>,
}

impl Site<'_> {
    fn build(lab: &Lab, engine: Engine, victim: Victim, is_encrypted: bool) -> Result<Site<'_>, String> {
        let disks = (0..if victim == Victim::Cluster { 3 } else { 1 }).map(|_| Disk::create(lab));
        let disks = disks.collect::<Result<_, _>>()?;
        let (keys, login) = (if is_encrypted { vec!["0".repeat(64)] } else { Vec::new() }, None);
        Ok(Site { lab, victim, engine, shards: 1, disks, record: Mutex::default(), keys, login })
    }

    /// The path of the cluster key file, next to the first disk.
    fn key_file(&self) -> Option<PathBuf> {
        (!self.keys.is_empty()).then(|| self.disks[0].beside("cluster.key"))
    }

    /// Adds a new cluster key and keeps the previous one. Older keys are dropped: the last start has replaced them in
    /// all files.
    fn renew_key(&mut self, dice: &mut SmallRng) -> Result<(), String> {
        let Some(file) = self.key_file() else { return Ok(()) };
        self.keys.insert(0, format!("{:032x}{:032x}", dice.random::<u128>(), dice.random::<u128>()));
        self.keys.truncate(2);
        let mut options = OpenOptions::new();
        let file = options.write(true).create(true).truncate(true).mode(0o600).open(file);
        file.and_then(|mut file| file.write_all(self.keys.join("\n").as_bytes())).map_err(|error| error.to_string())
    }

    fn record(&self) -> MutexGuard<'_, Record> {
        self.record.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Cuts the power once, restarts and checks every key. Returns the violations.
    fn round(&mut self, moment: Moment, dice: &mut SmallRng) -> Result<Vec<String>, String> {
        match moment {
            Moment::OtherEngine => {
                let other = Engine::ALL.into_iter().find(|engine| *engine != self.engine);
                self.engine = other.expect("there are several engines");
            }
            Moment::OtherShards => self.shards = 3 - self.shards,
            Moment::Load | Moment::Starting | Moment::Stopping => {}
        }
        self.renew_key(dice)?;
        let is_loaded = matches!(moment, Moment::Load | Moment::Stopping);
        let (plug, mut processes) = (Plug::grasp(&self.disks)?, self.launch()?);
        let mut clients = match if is_loaded { self.connect(&mut processes) } else { Ok(Vec::new()) } {
            Ok(clients) => clients,
            Err(violation) => return Ok(vec![violation]),
        };
        let (writers, is_cut, this) = (clients.len() as u32, &AtomicBool::new(false), &*self);
        let has_failed = std::thread::scope(|scope| {
            for (client, writer) in clients.iter_mut().zip(0..) {
                let keys = (0..KEYS).filter(|key| key % writers == writer).collect();
                let dice = content::dice(dice.random(), writer.into());
                scope.spawn(move || this.load(&mut **client, keys, is_cut, dice));
            }
            let mut pause = |millis| std::thread::sleep(Duration::from_millis(dice.random_range::<u64, _>(millis)));
            pause(if is_loaded { 100..1500 } else { 1..400 });
            if moment == Moment::Stopping {
                for process in &processes {
                    // It may have ended by itself already.
                    let _ = process.signal(Signal::TERM);
                }
                pause(0..100);
            }
            is_cut.store(true, Ordering::SeqCst);
            let has_failed = processes.iter_mut().filter_map(Process::status).any(|status| !status.success());
            let cut = plug.pull();
            // Killing the processes makes their clients fail and exit.
            drop(processes);
            cut.map(|()| has_failed)
        })?;
        if has_failed {
            return Ok(vec!["it ended by itself".to_owned()]);
        }
        self.disks.iter().try_for_each(Disk::restore)?;
        let mut processes = self.launch()?;
        let found = self.connect(&mut processes).and_then(|mut clients| clients[0].read(0..KEYS));
        let (mut record, is_settled) = (self.record(), self.victim != Victim::Cluster);
        Ok(match found {
            Ok(found) => {
                let checked = (0..).zip(&found).map(|(key, found)| record.check(key, found, is_settled));
                checked.filter_map(Result::err).collect()
            }
            Err(violation) => vec![violation],
        })
    }

    /// Writes until the power is cut. Later acknowledgements are ignored: a sync that overlaps ext4's shutdown may
    /// report success without reaching the disk, and after a real cut no client would receive that reply.
    fn load(&self, client: &mut dyn Client, mut keys: Vec<u32>, is_cut: &AtomicBool, mut dice: SmallRng) {
        while !is_cut.load(Ordering::SeqCst) && !keys.is_empty() {
            // A shard takes several versions at once.
            let count = if self.victim == Victim::Shard { dice.random_range(1..=12) } else { 1 };
            let some = (0..count).map(|_| *keys.choose(&mut dice).expect("some are left"));
            let batch: Vec<Version> = some.map(|key| self.record().next(key)).collect();
            match client.write(&batch) {
                Ok(()) if is_cut.load(Ordering::SeqCst) => {}
                Ok(()) => self.record().acknowledged(&batch),
                // The outcome of these writes is unknown, so their keys are not written again in this round.
                Err(_) => keys.retain(|key| batch.iter().all(|version| version.key != *key)),
            }
        }
    }

    fn launch(&self) -> Result<Vec<Process>, String> {
        let (engine, count, plant, keys) = (self.engine, self.disks.len(), self.lab.plant, self.key_file());
        let launch = |(index, disk): (usize, &Disk)| match self.victim {
            Victim::Shard => {
                let (data, log) = (disk.path().join("data"), disk.beside("log"));
                let cluster_key_file = keys.clone();
                let segment_bytes = 8 << 20;
                ShardOptions { data, engine, segment_bytes, cluster_key_file, plant, log, unreadable: None }.launch()
            }
            Victim::Node | Victim::Cluster => {
                node::launch(&self.lab.node(), disk, (index, count), engine, self.shards, keys.as_deref())
            }
        };
        self.disks.iter().enumerate().map(launch).collect()
    }

    /// Waits until all is open.
    fn connect(&mut self, processes: &mut [Process]) -> Result<Vec<Box<dyn Client>>, String> {
        if self.victim == Victim::Shard {
            return Ok(vec![Box::new(ShardClient::connect(&mut processes[0])?)]);
        }
        if self.victim == Victim::Cluster {
            node::found(&self.lab.node(), &self.disks[0])?;
        }
        if self.login.is_none() && !self.keys.is_empty() {
            self.login = Some(node::create_user(&self.lab.node(), &self.disks[0])?);
        }
        let login = self.login.clone().unwrap_or_else(Login::anonymous);
        let client = NodeClient::connect(processes.len(), &login)?;
        Ok((0..WRITERS).map(|_| Box::new(client.clone()) as Box<dyn Client>).collect())
    }
}
