//! Decides which backups have expired, and removes them.
//!
//! Backups made within the retention period are kept. The following are kept regardless of age: the newest cluster
//! backup that holds every key, the newest backups of each member, and the backups on which a kept incremental backup
//! builds. Backups that this process cannot read are kept too.
//!
//! A clock may be wrong, so the age of a backup is the sum of the intervals between all later backups, in the order in
//! which they were made. An interval that runs backwards counts as zero, so a backup that is named after a future date
//! expires like its neighbours. A schedule also limits each interval, so a clock that jumps ahead expires few backups.
//!
//! A listing may be wrong, for example while a server of the object storage restarts. A backup is therefore removed only
//! if two listings agree on it.

use std::collections::{BTreeMap, BTreeSet};

use rondo_protocol::topology::BackupSchedule;
use rondo_storage::backup::{
    BackupError, BackupManifest, Listed, Listing, Repository, common_name, millis_of, node_of,
};
use serde::Serialize;

use super::CommonBackup;
use crate::limits::BACKUP_KEEP_PARTS;

/// How long backups are kept. All fields are in milliseconds.
#[derive(Clone, Copy, Debug)]
pub struct Retention {
    /// The Unix time from which ages are counted.
    pub now: u64,
    pub keep: u64,
    /// The most that one interval between two backups adds to the age of the earlier ones.
    pub interval_max: u64,
}

impl Retention {
    /// The retention of `schedule`, after a backup that began at `now`.
    pub fn of_schedule(schedule: &BackupSchedule, now: u64) -> Retention {
        let keep = schedule.keep_seconds.saturating_mul(1000);
        let interval_max = schedule.every_seconds.saturating_mul(2000).max(keep / BACKUP_KEEP_PARTS);
        Retention { now, keep, interval_max }
    }

    pub fn cutoff(&self) -> u64 {
        self.now.saturating_sub(self.keep)
    }

    /// Returns the IDs of the backups that have not expired, by their age or by the time in their name.
    fn recent<'a>(&self, backups: &'a [Listed]) -> BTreeSet<&'a str> {
        let (mut later, mut age, mut recent) = (self.now, 0, BTreeSet::new());
        for listed in in_order(backups).into_iter().rev() {
            let time = millis_of(&listed.id).unwrap_or(self.now);
            age += later.saturating_sub(time).min(self.interval_max);
            later = later.min(time);
            if age <= self.keep || (self.cutoff()..=self.now).contains(&time) {
                recent.insert(&*listed.id);
            }
        }
        recent
    }
}

/// The outcome of pruning.
#[derive(Serialize, Debug, Default)]
pub struct Pruned {
    /// The names of the removed backups. Each incremental backup is listed before the backup that it is based on.
    pub removed: Vec<String>,
    pub bytes: u64,
    pub kept: usize,
    /// True if the repository contains a complete cluster backup, with no keys missing. False for a directory that
    /// receives the backups of only some members.
    pub has_good_backup: bool,
    /// Backups that are kept because they cannot be read, each with the reason.
    pub unjudged: Vec<String>,
}

/// Removes the expired backups that no other backup needs. Even if this is interrupted, no remaining incremental backup
/// loses its parent.
pub fn prune(repository: &Repository, retention: Retention, is_dry_run: bool) -> Result<Pruned, BackupError> {
    let mut listing = repository.list()?;
    let mut pruned = select(&listing, retention);
    if !pruned.removed.is_empty() {
        listing = repository.list()?;
        // Each selection has increments before their parents, so a common prefix breaks no chain in either listing.
        let again = select(&listing, retention).removed;
        pruned.removed.truncate(pruned.removed.iter().zip(&again).take_while(|(one, other)| one == other).count());
    }
    let removed: BTreeSet<&String> = pruned.removed.iter().collect();
    let expired = readable(&listing.backups).filter(|manifest| removed.contains(&manifest.id));
    pruned.bytes = expired.map(BackupManifest::bytes).sum();
    pruned.kept = listing.backups.iter().filter(|listed| !removed.contains(&listed.id)).count();
    if !is_dry_run {
        pruned.removed.iter().try_for_each(|name| repository.remove(name))?;
    }
    Ok(pruned)
}

fn select(listing: &Listing, retention: Retention) -> Pruned {
    let (backups, cutoff) = (&listing.backups, common_name(retention.cutoff()));
    let kept = with_parents(backups, needed(backups, &retention.recent(backups)));
    let by_id: BTreeMap<&str, &BackupManifest> = readable(backups).map(|manifest| (&*manifest.id, manifest)).collect();
    let mut expired: Vec<&str> = backups.iter().map(|listed| &*listed.id).filter(|id| !kept.contains(id)).collect();
    // Remove each incremental backup before its parent. Sort by the number of ancestors, because the timestamps in the
    // names are out of order if a clock was set back.
    let depth = |id: &&str| {
        std::iter::successors(by_id.get(*id), |child| by_id.get(child.parent.as_deref()?)).take(backups.len()).count()
    };
    expired.sort_by_cached_key(|id| std::cmp::Reverse(depth(id)));
    // Treat an unfinished backup as abandoned only if its node has made a later one. Otherwise it may still be in
    // progress.
    let is_abandoned = |name: &&String| {
        let node = node_of(name.trim_end_matches(".partial"));
        **name < cutoff && backups.iter().any(|later| **name < later.id && node_of(&later.id) == node)
    };
    let abandoned = listing.partial.iter().filter(is_abandoned).filter(|name| !kept.contains(name.as_str())).cloned();
    let unjudged = backups.iter().filter(|listed| is_unjudged(listed));
    Pruned {
        removed: expired.into_iter().map(str::to_owned).chain(abandoned).collect(),
        has_good_backup: CommonBackup::among(backups).iter().any(CommonBackup::holds_all_keys),
        unjudged: unjudged
            .filter_map(|listed| Some(format!("{}: {}", listed.id, listed.manifest.as_ref().err()?)))
            .collect(),
        ..Pruned::default()
    }
}

/// Returns the IDs of the backups that pruning must keep. The parents of incremental backups must be kept too; the
/// caller adds those.
fn needed<'a>(backups: &'a [Listed], recent: &BTreeSet<&str>) -> Vec<&'a str> {
    let commons = CommonBackup::among(backups);
    let is_recent = |name: &String| recent.contains(name.as_str());
    let recent = commons.iter().filter(|common| common.ids.iter().any(is_recent));
    let newest_by_keyspace = |is_fit: fn(&CommonBackup) -> bool| {
        let fit = commons.iter().filter(move |common| is_fit(common));
        fit.map(|common| (&common.keyspace, common)).collect::<BTreeMap<_, _>>().into_values()
    };
    let newest = newest_by_keyspace(CommonBackup::is_whole).chain(newest_by_keyspace(CommonBackup::holds_all_keys));
    let parts: BTreeSet<&String> = recent.chain(newest).flat_map(|common| &common.ids).collect();
    let stays = |listed: &&Listed| is_recent(&listed.id) || parts.contains(&listed.id) || is_unjudged(listed);
    backups.iter().filter(stays).map(|listed| &*listed.id).chain(newest_of_members(backups)).collect()
}

/// Returns the IDs of each member's newest backups, which pruning keeps. There are up to three per member: the newest,
/// the newest usable one, and the newest usable one without data loss. Single-keyspace backups are considered
/// separately, with up to three per member and keyspace.
fn newest_of_members(backups: &[Listed]) -> Vec<&str> {
    let cover = readable(backups).max_by_key(|manifest| manifest.order()).and_then(|manifest| manifest.cover.as_ref());
    let is_member = |node: &str| cover.is_none_or(|cover| cover.members.iter().any(|member| member.name == node));
    let mut newest = BTreeMap::new();
    for listed in in_order(backups) {
        let Some(manifest) = listed.manifest.as_ref().ok().filter(|manifest| is_member(&manifest.node)) else {
            continue;
        };
        let grade = listed.usable().map(|manifest| manifest.losses().is_empty());
        for grade in [None, Some(false), Some(true)].into_iter().filter(|lower| *lower <= grade) {
            newest.insert((&manifest.node, &manifest.keyspace, grade), &*listed.id);
        }
    }
    newest.into_values().collect()
}

/// Returns the IDs in `open` and those of their ancestors, including ancestors that are not among `backups`.
fn with_parents<'a>(backups: &'a [Listed], mut open: Vec<&'a str>) -> BTreeSet<&'a str> {
    let mut kept = BTreeSet::new();
    while let Some(id) = open.pop() {
        let index = backups.partition_point(|listed| listed.id.as_str() < id);
        match backups.get(index).filter(|listed| listed.id == id).map(|listed| &listed.manifest) {
            _ if !kept.insert(id) => {}
            Some(Ok(manifest)) => open.extend(manifest.parent.as_deref()),
            // This backup's parent is unknown, because its manifest is unreadable or was not listed. Keep all earlier
            // backups of the same node, since any of them could be the parent.
            Some(Err(_)) | None => open.extend(
                backups[..index].iter().map(|listed| &*listed.id).filter(|other| node_of(other) == node_of(id)),
            ),
        }
    }
    kept
}

/// The backups in the order in which they were made.
fn in_order(backups: &[Listed]) -> Vec<&Listed> {
    let mut sorted: Vec<&Listed> = backups.iter().collect();
    sorted.sort_by_key(|listed| listed.order());
    sorted
}

fn readable(backups: &[Listed]) -> impl Iterator<Item = &BackupManifest> {
    backups.iter().filter_map(|listed| listed.manifest.as_ref().ok())
}

/// True if this process cannot tell whether the backup is intact. That applies if it is encrypted with another key,
/// belongs to another cluster or version, or is currently unreadable.
fn is_unjudged(listed: &Listed) -> bool {
    listed.manifest.as_ref().is_err_and(|error| !matches!(error, BackupError::Damaged { .. }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backups::samples::backup;
    use rondo_storage::backup::backup_id;

    /// The part of `node` in the backup of the members a, b and c at `time`. Each key has one replica.
    fn part(node: &str, time: u64, parent: Option<u64>) -> Listed {
        let (id, parent) = (backup_id(time, node), parent.map(|time| backup_id(time, node)));
        let mut manifest = BackupManifest { id: id.clone(), parent, ..backup(node, 1, "a b c", 1) };
        manifest.cover.as_mut().expect("it has one").common = Some(common_name(time));
        Listed { id, manifest: Ok(manifest), problem: None }
    }

    fn since(cutoff: u64) -> Retention {
        Retention { now: 9, keep: 9 - cutoff, interval_max: u64::MAX }
    }

    fn removed(mut backups: Vec<Listed>, cutoff: u64) -> Vec<String> {
        backups.sort_by(|one, other| one.id.cmp(&other.id));
        let removed = select(&Listing { backups, ..Listing::default() }, since(cutoff)).removed;
        removed.iter().map(|id| id["19700101T000000.00".len()..].replace("Z-", "")).collect()
    }

    #[test]
    fn a_chain_stays_while_any_of_its_increments_does_and_goes_from_its_end() {
        let chains = || {
            [(1, None), (2, Some(1)), (3, None), (4, Some(3)), (5, Some(4))]
                .map(|(time, parent)| part("a", time, parent))
        };
        assert_eq!(removed(chains().into(), 2), [""; 0]);
        assert_eq!(removed(chains().into(), 3), ["2a", "1a"]);
        assert_eq!(removed(chains().into(), 9), ["2a", "1a"], "the newest stays, however old");
    }

    #[test]
    fn the_last_backup_that_holds_every_key_stays() {
        let parts =
            [("a", 1), ("b", 1), ("c", 1), ("a", 2), ("b", 2), ("c", 2), ("a", 3), ("a", 4), ("b", 4), ("c", 4)];
        let mut backups: Vec<Listed> = parts.map(|(node, time)| part(node, time, None)).into();
        backups[9].problem = Some("its file is missing".to_owned());
        assert_eq!(removed(backups, 9), ["1a", "1b", "1c", "3a"]);
    }

    #[test]
    fn what_cannot_be_read_stays_with_its_possible_parents_and_a_former_member_does_not() {
        let foreign = Listed { manifest: Err(BackupError::unfit("of another key".to_owned())), ..part("a", 2, None) };
        let backups = vec![part("a", 1, None), foreign, part("a", 3, None), part("d", 3, None), part("a", 4, None)];
        assert_eq!(removed(backups, 9), ["3a", "3d"]);
    }

    #[test]
    fn a_parent_that_is_listed_without_its_manifest_stays_with_its_ancestors() {
        let backups = vec![part("a", 1, None), part("a", 3, Some(2))];
        let listing = Listing { backups, partial: vec![backup_id(2, "a")], ..Listing::default() };
        assert_eq!(select(&listing, since(9)).removed, [""; 0]);
    }

    #[test]
    fn a_clock_that_was_ahead_expires_few_backups_and_its_own_backup_expires_in_turn() {
        let expired = |times: &[u64]| -> Vec<u64> {
            let in_turn = |(order, time): (u64, &u64)| {
                let mut listed = part("a", *time, None);
                listed.manifest.iter_mut().flat_map(|made| &mut made.cover).for_each(|cover| cover.order = Some(order));
                listed
            };
            let mut backups: Vec<Listed> = (0..).zip(times).map(in_turn).collect();
            backups.sort_by(|one, other| one.id.cmp(&other.id));
            let retention = Retention { now: times[times.len() - 1], keep: 40, interval_max: 20 };
            let removed = select(&Listing { backups, ..Listing::default() }, retention).removed;
            removed.iter().filter_map(|id| millis_of(id)).collect()
        };
        assert_eq!(expired(&[100, 110, 120, 130, 9000]), [100]);
        assert_eq!(expired(&[110, 120, 130, 9000, 150]), [0; 0]);
        assert_eq!(expired(&[9000, 150, 160, 170, 180, 190, 200]), [150, 9000]);
    }

    #[test]
    fn no_choice_of_parents_and_cutoff_breaks_a_chain_at_any_moment() {
        // Each of five backups is full or has any other as its parent, as clocks that were set back allow.
        for choice in 0..6_u64.pow(5) {
            let parent_of = |time: u64| Some(choice / 6_u64.pow(time as u32 - 1) % 6).filter(|parent| 0 < *parent);
            if (1..=5).any(|time| std::iter::successors(Some(time), |time| parent_of(*time)).nth(5).is_some()) {
                continue;
            }
            let mut left: BTreeSet<u64> = (1..=5).collect();
            for name in removed(left.iter().map(|time| part("a", *time, parent_of(*time))).collect(), 1 + choice % 7) {
                let time = name[..1].parse().expect("a digit");
                assert!(left.remove(&time) && time < (1 + choice % 7).min(5), "choice {choice}");
                assert!(left.iter().all(|other| parent_of(*other) != Some(time)), "choice {choice}");
            }
        }
    }
}
