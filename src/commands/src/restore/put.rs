//! Restores backups by writing their keys to a running cluster, as a client does. This file performs the steps of
//! [`RestoreMachine`] on several threads, and decides nothing about a key.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use indicatif::ProgressBar;
use rondo_client::Options;
use rondo_client::blocking::Client;
use rondo_common::backups::coverage::judge;
use rondo_common::exit::{Exit, Failure, Outcome};
use rondo_protocol::view::Keyspace;
use rondo_storage::backup::{Chain, Losses};

use super::fit::{Keyspaces, check};
use super::machine::{GroupEnd, GroupMachine, GroupStep, RestoreMachine, RestoreStep};
use super::merged::{Merged, now, records_in};
use super::progress::RestoreFile;
use super::selection::Selection;
use super::slice::Slice;
use super::source::RestoreSource;
use super::space::SpaceGuard;
use super::tally::{Tally, report};
use super::{Existing, RestoreArguments};
use crate::bar_of;
use crate::eprint_line;
use crate::limits::RESTORE_GROUPS_AT_ONCE;
use crate::transfer::fence_counter;

/// Restores the backups by writing their keys to a running cluster, and prints the result.
pub(super) fn restore(
    client: Client,
    source: &RestoreSource,
    selection: &Selection<'_>,
    arguments: &RestoreArguments,
) -> Outcome {
    let RestoreArguments { existing, fit, ref target, .. } = *arguments;
    let (chains, slice) = (&source.chains[..], arguments.slice.unwrap_or(Slice::WHOLE));
    let routing = client.refresh().map_err(|error| Failure::of_read(&error))?;
    let named = |keyspace: &Keyspace| (keyspace.name.clone().into_bytes(), keyspace.clone());
    let keyspaces: Keyspaces = routing.keyspaces().iter().map(named).collect();
    let (file, progress) = RestoreFile::open(routing.cluster_id(), source, selection, arguments)?;
    check(&keyspaces, chains, selection, slice, fit)?;
    let space = SpaceGuard::begin(chains, selection, arguments)?;
    let mut coverage = judge(chains.iter().map(Chain::newest));
    coverage.gaps.retain(|gap| selection.destination(&gap.keyspace).is_some());
    coverage.lines().iter().for_each(|line| eprint_line(format!("rondo: {line}")));
    let machine = RestoreMachine::new(keyspaces, existing.unwrap_or(Existing::Skip), selection.tokens(slice), progress);
    let bar = bar_of(records_in(chains, slice), "{bar:40} {pos}/{len} records {per_sec} {eta} left");
    let shared = Mutex::new(Shared { machine, merged: None, lost: Losses::default(), file });
    let workers = Workers { client, chains, selection, shared, space, bar, timeout: target.timeout };
    let has_panicked = std::thread::scope(|scope| {
        let threads: Vec<_> = (0..RESTORE_GROUPS_AT_ONCE).map(|_| scope.spawn(|| workers.work())).collect();
        0 < threads.into_iter().filter_map(|thread| thread.join().err()).count()
    });
    workers.bar.finish_and_clear();
    if has_panicked {
        return Err(Failure::new(Exit::Failed, "internal error: a restore thread panicked; the restore is incomplete"));
    }
    let Shared { machine, lost, file, .. } = workers.shared.into_inner().unwrap_or_else(PoisonError::into_inner);
    let (tally, progress) = machine.finish();
    progress.map_or_else(|| file.remove(), |progress| file.save(&progress));
    report(&Tally { lost, ..tally? }, &coverage, &source.name, selection.keys(), arguments)
}

/// The context of the threads. Each writes one group at a time.
struct Workers<'a> {
    client: Client,
    chains: &'a [Chain],
    selection: &'a Selection<'a>,
    shared: Mutex<Shared>,
    space: Option<SpaceGuard>,
    bar: ProgressBar,
    timeout: Duration,
}

/// The file is under the machine's lock, so that no save replaces a later one.
struct Shared {
    machine: RestoreMachine,
    merged: Option<Merged>,
    lost: Losses,
    file: RestoreFile,
}

impl Workers<'_> {
    fn work(&self) {
        while let Some(group) = self.next_group() {
            let end = self.write(group);
            let Shared { machine, file, .. } = &mut *self.shared();
            machine.on_group_end(end, now()).into_iter().for_each(|progress| file.save(progress));
        }
    }

    fn next_group(&self) -> Option<Box<GroupMachine>> {
        let shared = &mut *self.shared();
        loop {
            let done = match shared.machine.next_step() {
                RestoreStep::Open(tokens) => {
                    Merged::open(self.chains, self.selection, tokens).map(|merged| shared.merged = Some(merged))
                }
                RestoreStep::Read => self.read(shared),
                RestoreStep::Write(group) => return Some(group),
                RestoreStep::Done => return None,
            };
            done.unwrap_or_else(|failure| shared.machine.on_failure(failure));
        }
    }

    fn read(&self, Shared { machine, merged, lost, .. }: &mut Shared) -> Result<(), Failure> {
        let merged = merged.as_mut().expect("the machine opens a range before it reads");
        let (before, read) = (merged.position(), merged.next()?);
        self.bar.inc(merged.position() - before);
        if read.is_none() {
            lost.add(&merged.losses());
        }
        machine.on_read(read, merged.resume_token());
        Ok(())
    }

    fn write(&self, mut group: Box<GroupMachine>) -> Result<GroupEnd, Failure> {
        self.space.iter().try_for_each(|space| space.admit(group.disk_bytes()))?;
        let options = Options::new().keyspace(&group.keyspace().name).timeout(self.timeout);
        let mut step = group.proceed();
        loop {
            step = match step {
                GroupStep::RaiseCounter(count) => {
                    let raised = fence_counter::raise(&self.client, group.keyspace(), &options, count);
                    group.on_raised(raised)
                }
                GroupStep::Send(operations) => group.on_answers(self.client.batch(operations, &options), now()),
                GroupStep::Announce(keys) => {
                    let Shared { machine, file, .. } = &mut *self.shared();
                    file.save(machine.on_announced(&keys));
                    group.proceed()
                }
                GroupStep::Pause(pause) => {
                    std::thread::sleep(pause);
                    group.proceed()
                }
                GroupStep::End(end) => return end,
            };
        }
    }

    fn shared(&self) -> MutexGuard<'_, Shared> {
        self.shared.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
