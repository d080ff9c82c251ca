//! Keeps a restore from filling disks: refuses one that does not fit, and stops one that reaches a member's reserve.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use indicatif::HumanBytes;
use rondo_common::admin_api::space::{HeldKeyspace, ReportedDisk, SPACE};
use rondo_common::exit::{Exit, Failure};
use rondo_storage::DiskSpace;
use rondo_storage::backup::{BackupManifest, Chain};

use super::RestoreArguments;
use super::merged::Merged;
use super::selection::{SelectedKeys, Selection};
use super::slice::Slice;
use crate::connection::admin_client::call;
use crate::connection::http_client::AdminAddress;
use crate::eprint_line;
use crate::limits::{
    RESTORE_FREE_MIN_BYTES, RESTORE_SAMPLE_BYTES, RESTORE_SPACE_INTERVAL, RESTORE_SPACE_LAG,
    RESTORE_VALUE_OVERHEAD_BYTES,
};

/// Watches the free space of the members during a restore into a running cluster.
pub(super) struct SpaceGuard {
    admin: AdminAddress,
    /// For each watched member, the free bytes below which the restore stops.
    floors: BTreeMap<String, u64>,
    budget: Mutex<WriteBudget>,
}

#[derive(Default)]
struct WriteBudget {
    checked_at: Option<Instant>,
    allowed_bytes: u64,
    /// The admitted writes that the last report may not include.
    recent: Vec<(Instant, u64)>,
}

/// The disk space that a restore takes in one place.
struct RestoreNeed {
    place: String,
    needed_bytes: u64,
    free_bytes: u64,
    reserve_bytes: u64,
}

impl SpaceGuard {
    /// Prints the need of the member with the least space to spare. Returns `None` for a single key, and if the cluster
    /// does not report its space.
    ///
    /// # Errors
    /// The keys do not fit, and `--even-if-full` is not given.
    pub(super) fn begin(
        chains: &[Chain],
        selection: &Selection<'_>,
        arguments: &RestoreArguments,
    ) -> Result<Option<SpaceGuard>, Failure> {
        if matches!(selection.keys(), SelectedKeys::Key(_)) {
            return Ok(None);
        }
        let asked = arguments.find_admin().and_then(|admin| Ok((call(&admin, &SPACE, ())?.value.members, admin)));
        let Ok((mut members, admin)) = asked else {
            eprint_line("rondo: the free disk space is not checked, because no admin port has reported it");
            return Ok(None);
        };
        if let Selection::One { new_name, .. } = selection {
            members.iter_mut().for_each(|member| member.keyspaces.retain(|keyspace| keyspace.name == *new_name));
        }
        members.retain(|member| !member.keyspaces.is_empty());
        for member in members.iter().filter(|member| member.free_bytes.is_none()) {
            eprint_line(format!("rondo: the free disk space of {} is unknown", member.name));
        }
        if matches!(selection.keys(), SelectedKeys::All) {
            check_members(&members, chains, selection, arguments)?;
        }
        let floors = members.iter().filter_map(|member| Some((member.name.clone(), floor(member, arguments)?)));
        Ok(Some(SpaceGuard { admin, floors: floors.collect(), budget: Mutex::default() }))
    }

    /// Waits until `bytes` more may be written. The members' figures lag, so near a floor the restore slows down to
    /// what cannot cross it unseen.
    ///
    /// # Errors
    /// A member has reached its floor.
    pub(super) fn admit(&self, bytes: u64) -> Result<(), Failure> {
        let mut budget = self.budget.lock().unwrap_or_else(PoisonError::into_inner);
        let mut is_due = budget.checked_at.is_none_or(|at| RESTORE_SPACE_INTERVAL <= at.elapsed());
        loop {
            if is_due {
                budget.recent.retain(|(at, _)| at.elapsed() < RESTORE_SPACE_LAG);
                // A value is in the log and in a run at once.
                (budget.allowed_bytes, budget.checked_at) = (self.spare_bytes()? / 2, Some(Instant::now()));
            }
            let recent_bytes: u64 = budget.recent.iter().map(|(_, bytes)| bytes).sum();
            if budget.recent.is_empty() || recent_bytes + bytes <= budget.allowed_bytes {
                budget.recent.push((Instant::now(), bytes));
                return Ok(());
            }
            if is_due {
                std::thread::sleep(RESTORE_SPACE_LAG / 4);
            }
            is_due = true;
        }
    }

    /// Returns the least space that a member has above its floor.
    fn spare_bytes(&self) -> Result<u64, Failure> {
        // A restore outlasts the restart of the node that it asks.
        let members = call(&self.admin, &SPACE, ()).map(|answer| answer.value.members).unwrap_or_default();
        let spare = |member @ ReportedDisk { name, free_bytes, .. }: &ReportedDisk| {
            let (free, floor) = free_bytes.zip(self.floors.get(name).copied())?;
            Some(free.checked_sub(floor).map(|spare| spare / sharing(member, &members).count() as u64).ok_or_else(
                || {
                    let text = format!(
                        "the restore has stopped, because {name} has {} of disk space left, and {} must stay free for \
                     puts. Add nodes, enlarge the disks or delete data, and repeat the command with --resume: it skips the keys that \
                     are restored",
                        HumanBytes(free),
                        HumanBytes(floor)
                    );
                    Failure::new(Exit::Refused, text)
                },
            ))
        };
        members.iter().filter_map(spare).try_fold(u64::MAX, |least, spare| Ok(least.min(spare?)))
    }
}

/// With `--even-if-full` a restore may use a quarter of the reserve, of which at most half is the limit for puts. A
/// member that has less at the start is not watched.
fn floor(member: &ReportedDisk, arguments: &RestoreArguments) -> Option<u64> {
    let (free, reserve) = member.free_bytes.zip(member.reserve_bytes)?;
    if arguments.even_if_full { Some(reserve / 4 * 3).filter(|floor| *floor <= free) } else { Some(reserve) }
}

fn check_members(
    members: &[ReportedDisk],
    chains: &[Chain],
    selection: &Selection<'_>,
    arguments: &RestoreArguments,
) -> Result<(), Failure> {
    // The size of the files is an upper bound that costs no read.
    let file_bytes: u64 = chains.iter().flat_map(Chain::links).map(BackupManifest::bytes).sum();
    let largest_share = |member: &ReportedDisk| member.keyspaces.iter().map(|held| held.share).fold(0.0, f64::max);
    let Some(bound) = tightest(members, |member| (largest_share(member) * file_bytes as f64) as u64) else {
        return Ok(());
    };
    if bound.fits() {
        return bound.conclude("at most about", arguments);
    }
    let sizes = sample(chains, selection, arguments.slice.unwrap_or(Slice::WHOLE))?;
    // Stored data counts as restored, so that an interrupted restore can be repeated. The size of compressed values is
    // unknown. The check during the restore covers both.
    let missing = |held: &HeldKeyspace| {
        let bytes = sizes.get(held.name.as_bytes()).filter(|_| !held.is_compressed).copied().unwrap_or(0.0);
        ((held.share * bytes.min(file_bytes as f64)) as u64).saturating_sub(held.stored_bytes)
    };
    let need = tightest(members, |member| member.keyspaces.iter().map(missing).sum());
    need.map_or(Ok(()), |need| need.conclude("about", arguments))
}

fn tightest(members: &[ReportedDisk], needed_bytes: impl Fn(&ReportedDisk) -> u64) -> Option<RestoreNeed> {
    let needs = members.iter().filter_map(|member| {
        let (free_bytes, reserve_bytes) = member.free_bytes.zip(member.reserve_bytes)?;
        let place = match sharing(member, members).count() {
            1 => member.name.clone(),
            count => format!("the file system of {}, which {count} members share,", member.name),
        };
        Some(RestoreNeed {
            place,
            needed_bytes: sharing(member, members).map(&needed_bytes).sum(),
            free_bytes,
            reserve_bytes,
        })
    });
    needs.min_by_key(RestoreNeed::spare_bytes)
}

/// The members on the file system of `member`, including itself.
fn sharing<'a>(member: &'a ReportedDisk, members: &'a [ReportedDisk]) -> impl Iterator<Item = &'a ReportedDisk> {
    let ReportedDisk { name, file_system, .. } = member;
    members
        .iter()
        .filter(move |other| other.name == *name || file_system.is_some() && other.file_system == *file_system)
}

/// Estimates the bytes of one copy of each keyspace in the whole ring, from the first keys of `slice`. Tokens are
/// hashes, so any range of them is a fair sample.
fn sample(chains: &[Chain], selection: &Selection<'_>, slice: Slice) -> Result<BTreeMap<Vec<u8>, f64>, Failure> {
    let mut merged = Merged::open(chains, selection, selection.tokens(slice))?;
    let mut sampled = slice.tokens();
    let (mut sizes, mut read_bytes) = (BTreeMap::<Vec<u8>, f64>::new(), 0);
    while let Some(next) = merged.next()? {
        let Ok(restored) = next else { continue };
        let bytes = restored.disk_bytes();
        *sizes.entry(restored.key.keyspace().to_vec()).or_default() += bytes as f64;
        read_bytes += bytes.max(RESTORE_VALUE_OVERHEAD_BYTES);
        if RESTORE_SAMPLE_BYTES <= read_bytes {
            sampled.last = restored.key.token();
            break;
        }
    }
    let scale = u128::MAX as f64 / (sampled.last.0 - sampled.first.0).max(1) as f64;
    sizes.values_mut().for_each(|bytes| *bytes *= scale);
    Ok(sizes)
}

/// Prints the need of the data directory `data`, and fails if it does not fit.
pub(super) fn check_directory(chain: &Chain, data: &Path, arguments: &RestoreArguments) -> Result<(), Failure> {
    // A file system without sizes, such as ramfs, reports zeros.
    let Some(found) = rustix::fs::statvfs(data).ok().filter(|found| 0 < found.f_blocks) else { return Ok(()) };
    let [free_bytes, total_bytes] = [found.f_bavail, found.f_blocks].map(|count| count.saturating_mul(found.f_frsize));
    let reserve_bytes = DiskSpace { free_bytes, total_bytes }.growth_reserve(RESTORE_FREE_MIN_BYTES);
    // Another number of shards needs a second copy until it is complete.
    let is_resharded = arguments.shards.is_some_and(|shards| usize::from(shards) != chain.newest().shards.len());
    let needed_bytes = chain.links().iter().map(BackupManifest::bytes).sum::<u64>() * (1 + u64::from(is_resharded));
    RestoreNeed { place: data.display().to_string(), needed_bytes, free_bytes, reserve_bytes }
        .conclude("about", arguments)
}

impl RestoreNeed {
    fn spare_bytes(&self) -> i128 {
        i128::from(self.free_bytes) - i128::from(self.reserve_bytes) - i128::from(self.needed_bytes)
    }

    fn fits(&self) -> bool {
        0 <= self.spare_bytes()
    }

    /// Prints the figures, or returns them as the reason to refuse the restore.
    fn conclude(&self, precision: &str, arguments: &RestoreArguments) -> Result<(), Failure> {
        let [needed, free, reserve] = [self.needed_bytes, self.free_bytes, self.reserve_bytes].map(HumanBytes);
        let figures = format!(
            "{} needs {precision} {needed} of disk space; {free} are free, and {reserve} must stay free",
            self.place
        );
        if self.fits() || arguments.even_if_full {
            eprint_line(format!("rondo: {figures}"));
            return Ok(());
        }
        let text = format!("no key was restored, because {figures}. Provide more space, or add --even-if-full");
        Err(Failure::new(Exit::Refused, text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_on_one_file_system_need_its_space_together() {
        for (file_systems, fits) in [([None, None], true), ([Some("a"), Some("b")], true), ([Some("a"); 2], false)] {
            let members = [0, 1].map(|index| ReportedDisk {
                name: format!("n{index}"),
                free_bytes: Some(100),
                reserve_bytes: Some(10),
                file_system: file_systems[index].map(str::to_owned),
                keyspaces: Vec::new(),
            });
            assert_eq!(tightest(&members, |_| 60).map(|need| need.fits()), Some(fits));
        }
    }
}
