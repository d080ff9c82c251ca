//! Damages the files of a shard, one fault at a time, and reads everything back.
//!
//! ```text
//! template ──copy──► a directory ──one fault──► open ──► read all ──► write more ──► reopen ──► read all ──► outcome
//! ```
//! The shard runs in its own process, so that a crash or hang is an outcome too. The seed and the fault's number alone
//! determine the file, the kind of fault and its location.

mod fault;
mod files;
mod template;

use crate::Lab;
use crate::content::{Found, Record, SMALL_KEYS, dice};
use crate::process::{Client, ShardClient, ShardOptions, can_fail_reads, last_words, run};
use crate::report::{Outcome, Report, name};
use clap::ValueEnum;
use core::ops::Range;
use fault::Fault;
use files::{FileKind, Listing};
use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rondo_storage::Engine;
use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use template::{Past, Template};

/// The number of shards examined in parallel.
const WORKERS: usize = 2;
/// The number of versions written after the damage.
const WRITES_AFTER: u64 = 30;
/// Injects the faults with these numbers. If there is only one, prints its description and keeps its directory.
pub fn campaign(lab: &Lab, engine: Engine, faults: Range<u64>) -> Result<Report, String> {
    let directory = lab.new_directory()?;
    let pasts = Past::value_variants().iter().filter(|_| !faults.is_empty());
    let templates = pasts.map(|past| Template::build(*past, directory.path(), engine, lab.seed));
    let bench = Bench {
        lab,
        templates: templates.collect::<Result<_, _>>()?,
        can_fail_reads: can_fail_reads(),
        is_kept: faults.end - faults.start == 1,
        report: Mutex::new(Report::new::<FileKind, Fault>("damage", engine)),
    };
    if !bench.can_fail_reads {
        println!("SKIPPED reads that fail: strace is not here, or may not trace");
    }
    let (faults, bench) = (&faults, &bench);
    let work = |worker| {
        // Stop as soon as a planted bug is detected.
        let goes_on = |_: &u64| lab.plant.is_none() || bench.report().violations.is_empty();
        let mut mine = faults.clone().skip(worker).step_by(WORKERS).take_while(goes_on);
        mine.try_for_each(|number| bench.fault(number))
    };
    std::thread::scope(|scope| {
        let workers: Vec<_> = (0..WORKERS).map(|worker| scope.spawn(move || work(worker))).collect();
        workers.into_iter().try_for_each(|worker| worker.join().expect("no worker panics"))
    })?;
    Ok(bench.report().clone())
}

/// All applicable combinations of file kind and fault.
fn cells() -> Vec<(FileKind, Fault)> {
    let of = |file: &FileKind| Fault::value_variants().iter().map(|fault| (*file, *fault)).collect::<Vec<_>>();
    let can_happen = |(file, fault): &(FileKind, Fault)| match fault {
        Fault::SwappedPages => *file >= FileKind::LogSegment,
        // An unreadable store is not treated as damaged: the disk may be readable again at the next start.
        Fault::FailingReads => *file != FileKind::Run,
        _ => true,
    };
    FileKind::value_variants().iter().flat_map(of).filter(can_happen).collect()
}

/// State shared by all faults of a campaign.
struct Bench<'a> {
    lab: &'a Lab,
    templates: Vec<Template>,
    can_fail_reads: bool,
    is_kept: bool,
    report: Mutex<Report>,
}

impl Bench<'_> {
    fn report(&self) -> MutexGuard<'_, Report> {
        self.report.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn fault(&self, number: u64) -> Result<(), String> {
        let cells = cells();
        let (kind, fault) = cells[(number % cells.len() as u64) as usize];
        if fault == Fault::FailingReads && !self.can_fail_reads {
            return Ok(());
        }
        let mut dice = dice(self.lab.seed, number);
        let having: Vec<&Template> = self.templates.iter().filter(|having| !having.files(kind).is_empty()).collect();
        let template =
            having.choose(&mut dice).ok_or_else(|| format!("no template has a file of the kind {kind:?}"))?;
        let mut directory = self.lab.new_directory()?;
        directory.disable_cleanup(self.is_kept);
        let data = directory.path().join("data");
        run("cp", [OsStr::new("-r"), template.shard.data.as_os_str(), data.as_os_str()])?;

        let file = *template.files(kind).choose(&mut dice).expect("it has one");
        let others: Vec<_> = template.listing.files.iter().filter(|(_, path)| path != file).collect();
        let (path, donor) = (data.join(file), data.join(&others.choose(&mut dice).expect("it has many files").1));
        let place = fault.inject(&path, &donor, &mut dice).map_err(|error| format!("{}: {error}", path.display()))?;
        let (log, plant) = (directory.path().join("log"), self.lab.plant);
        let unreadable = (fault == Fault::FailingReads).then_some(path);
        let shard = ShardOptions { data, log, plant, unreadable, ..template.shard.clone() };
        let records = template.records(file, fault);
        let examined = examine(&shard, records, &mut dice).and_then(|(is_torn, lost)| {
            // The wound that the template already had does not count as a loss.
            let lost = lost.len() - usize::from(template.past == Past::Wounded).min(lost.len());
            let is_healed = template.listing.set_aside < Listing::of(&shard.data)?.set_aside;
            Ok(match (lost, is_torn, is_healed) {
                (0, false, false) => (Outcome::NoEffect, 0),
                (0, false, true) => (Outcome::Healed, 0),
                (0, true, _) => (Outcome::TornTail, 0),
                (lost, _, _) => (Outcome::ReportedLoss, lost),
            })
        });

        let what = format!("{} in {}, {}, {place}", name(&fault), name(&template.past), file.display());
        let mut report = self.report();
        let (outcome, lost) = examined.unwrap_or_else(|violation| {
            let (engine, seed, said) = (shard.engine, self.lab.seed, last_words(&shard.log));
            let plant = self.lab.plant.map(|bug| format!(" --plant {}", name(&bug))).unwrap_or_default();
            let again = format!("rondo-faults damage --engine {engine} --seed {seed} --only {number}{plant}");
            report.violations.push(format!("{what}: {violation}\n{said}\n  again: {again}"));
            (Outcome::Violation, 0)
        });
        report.count(&kind, &fault, outcome, lost);
        report.writes += WRITES_AFTER;
        if self.is_kept {
            println!("{what}: {}, {lost} keys lost, left in {}", name(&outcome), shard.data.display());
        }
        Ok(())
    }
}

/// Opens the shard, reads all keys, writes more, reopens it and reads all keys again. Returns whether the tail of the
/// log was cut off (a record other than the first matched) and the lost keys.
fn examine(
    shard: &ShardOptions,
    mut records: Vec<Record>,
    dice: &mut SmallRng,
) -> Result<(bool, BTreeSet<u32>), String> {
    let (process, mut client) = shard.open()?;
    let (which, mut lost) = look(&mut client, &mut records)?;
    let mut record = records.swap_remove(which);
    for _ in 0..WRITES_AFTER {
        let version = record.next(dice.random_range(0..SMALL_KEYS));
        client.write(&[version])?;
        record.acknowledged(&[version]);
    }
    client.checkpoint()?;
    // Killing strace would leave the shard alive.
    if shard.unreadable.is_some() || dice.random() {
        client.close(process)?
    } else {
        drop(process)
    }
    let (process, mut client) = shard.open()?;
    lost.extend(look(&mut client, &mut [record])?.1);
    client.close(process)?;
    Ok((which > 0, lost))
}

/// Reads all keys. Returns the index of the first record that matches the readable keys, and the unreadable keys.
fn look(client: &mut ShardClient, records: &mut [Record]) -> Result<(usize, BTreeSet<u32>), String> {
    let (mut readable, mut lost, mut wrong) = (Vec::new(), BTreeSet::new(), None);
    for (key, found) in (0..).zip(client.read(0..SMALL_KEYS)?) {
        match found {
            Found::Unreadable => drop(lost.insert(key)),
            found => readable.push((key, found)),
        }
    }
    for (which, record) in records.iter_mut().enumerate() {
        match readable.iter().find_map(|(key, found)| record.check(*key, found, true).err()) {
            None => return Ok((which, lost)),
            Some(what) => drop(wrong.get_or_insert(what)),
        }
    }
    Err(wrong.unwrap_or_default())
}
