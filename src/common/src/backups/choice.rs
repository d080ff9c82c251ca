//! Finds the cluster backup that a user has named, and decides which one is `latest`.
//!
//! `latest` is the last cluster backup that holds every key of all keyspaces. A later backup that lacks the parts of
//! some members was never good, and is passed over with a warning. Any other later backup may have been good, or has
//! newer data beside its damage. Restoring an older one would then lose writes, so the user has to choose.

use std::collections::BTreeSet;
use std::path::Path;

use rondo_storage::backup::{BackupError, HeadPart, Listing, Repository, millis_of, node_of};
use rondo_storage::planted::{StorageBug, is_planted};

use super::CommonBackup;

pub const LATEST: &str = "latest";

/// A cluster backup that was chosen by a name or a time.
pub struct ChosenBackup {
    pub common: CommonBackup,
    /// The names of the later, incomplete backups that `latest` or the time has passed over.
    pub passed_over: Vec<String>,
}

/// Finds the cluster backup called `name`, which may be the alias `latest`. Returns `None` if `name` is the ID of a
/// single node's backup, or is unknown.
///
/// # Errors
/// No backup qualifies as `latest`, or it is uncertain which one does.
pub fn find_backup(repository: &Repository, name: &str) -> Result<Option<ChosenBackup>, BackupError> {
    if repository.has(name)? {
        return Ok(None);
    }
    let listing = repository.list()?;
    if name == LATEST {
        return latest(&listing, repository.path()).map(Some);
    }
    let named = CommonBackup::among(&listing.backups).into_iter().find(|common| common.name == name);
    Ok(named.map(|common| ChosenBackup { common, passed_over: Vec::new() }))
}

/// The parts of the last cluster backup that were finished, but are not there. Pruning never removes them.
pub fn vanished(listing: &Listing) -> Vec<&str> {
    let commons = CommonBackup::among(&listing.backups);
    let last = commons.iter().rfind(|common| common.keyspace.is_none());
    let is_of_last = |part: &&HeadPart| last.is_none_or(|last| last.name == part.common || last.order < part.order);
    listing.unlisted().filter(is_of_last).map(|part| &*part.id).collect()
}

fn latest(listing: &Listing, place: &Path) -> Result<ChosenBackup, BackupError> {
    let place = place.display();
    let mut commons = CommonBackup::among(&listing.backups);
    commons.retain(|common| common.keyspace.is_none());
    let Some(index) = commons.iter().rposition(CommonBackup::holds_all_keys) else {
        let unread = listing.backups.iter().rev().find_map(|listed| listed.manifest.as_ref().err());
        let remedy = unread.map_or_else(|| "`rondo backup list` lists the backups".to_owned(), ToString::to_string);
        return Err(BackupError::unfit(format!("no backup of the whole cluster in {place} holds every key; {remedy}")));
    };
    let later = commons.split_off(index + 1);
    let common = commons.swap_remove(index);
    let doubt = fork(listing).or_else(|| unread_after(listing, &common, &later)).or_else(|| damaged(&later));
    if let Some(doubt) = doubt {
        return Err(BackupError::Undecided(format!(
            "cannot tell which backup in {place} is the latest: {doubt}. The last one that is known to hold every key \
             is {name}; to use it, or any other from `rondo backup list`, give its name instead of `latest`",
            name = common.name
        )));
    }
    Ok(ChosenBackup { common, passed_over: later.into_iter().map(|common| common.name).collect() })
}

/// Describes two data directories of one node that made backups at the same time, as long as the last one of the copy
/// is there.
pub(super) fn fork(listing: &Listing) -> Option<String> {
    listing.heads.iter().find_map(|copy| {
        let original = copy.original_among(&listing.heads)?.part.as_ref();
        let part = copy.part.as_ref().filter(|part| listing.find(&part.id).is_some())?;
        Some(format!(
            "two copies of the data directory of {} made backups there; the last one of the original is {}, and that of \
             the copy is {}",
            copy.node,
            original.map_or("unknown", |part| &part.common),
            part.common
        ))
    })
}

/// Describes a backup that is missing or unreadable, and may be later than `chosen`.
fn unread_after(listing: &Listing, chosen: &CommonBackup, later: &[CommonBackup]) -> Option<String> {
    for part in listing.heads.iter().filter_map(|head| head.part.as_ref()) {
        match listing.find(&part.id).map(|listed| &listed.manifest) {
            _ if part.common == chosen.name || part.order < chosen.order => {}
            None if is_planted(StorageBug::LatestTrustsListing) => {}
            None => return Some(format!("the later backup {} is missing", part.id)),
            Some(Err(error)) => return Some(format!("the later backup {} is unreadable: {error}", part.id)),
            Some(Ok(_)) => {}
        }
    }
    // The first unreadable backup of a member that `chosen` lacks is that member's part, unless another cluster backup
    // had begun. `chosen` holds every key without it.
    let mut absent: BTreeSet<&str> = chosen.coverage.absent.iter().map(String::as_str).collect();
    let (began, next_began) = (millis_of(&chosen.name), later.first().and_then(|next| millis_of(&next.name)));
    listing.backups.iter().filter(|listed| began <= millis_of(&listed.id)).find_map(|listed| {
        let error = listed.manifest.as_ref().err()?;
        let is_own_part = next_began.is_none_or(|next| listed.order() < next) && absent.remove(node_of(&listed.id)?);
        (!is_own_part).then(|| format!("the later backup {} is unreadable: {error}", listed.id))
    })
}

fn damaged(later: &[CommonBackup]) -> Option<String> {
    let damaged = later.iter().rfind(|common| common.has_losses || !common.broken.is_empty())?;
    Some(format!("the later backup {} is damaged, or some keys were unreadable when it was made", damaged.name))
}
