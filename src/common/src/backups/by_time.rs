//! Chooses a backup by a time, and finds the newest backup of a keyspace.
//!
//! The time of a backup is the one in its name. Its order cannot serve: after one clock was ahead, all later orders
//! are in the future.

use rondo_storage::backup::{BackupError, Listed, Listing, Repository, millis_of};

use super::choice::fork;
use super::{ChosenBackup, CommonBackup};

/// Finds the newest backup that began at or before `unix_millis`, and holds every key of `keyspace`, or of all
/// keyspaces. The result also names the later backups up to that time, which are incomplete, unreadable or missing.
///
/// # Errors
/// No backup qualifies, or two copies of a node have made backups.
pub fn backup_at(
    repository: &Repository,
    unix_millis: u64,
    keyspace: Option<&str>,
) -> Result<ChosenBackup, BackupError> {
    let (listing, place) = (repository.list()?, repository.path().display());
    if let Some(doubt) = fork(&listing) {
        let remedy = "give a name from `rondo backup list` instead of a time";
        return Err(BackupError::Undecided(format!("cannot choose a backup in {place}: {doubt}; {remedy}")));
    }
    let is_in_time = |name: &str| millis_of(name).is_some_and(|began| began <= unix_millis);
    let (mut earlier, later): (Vec<_>, Vec<_>) =
        candidates(&listing, keyspace).into_iter().partition(|backup| is_in_time(&backup.name));
    let unreadable = || listing.backups.iter().filter(|listed| listed.manifest.is_err() && is_in_time(&listed.id));
    let Some(index) = earlier.iter().rposition(|backup| backup.holds_keys_of(keyspace)) else {
        let oldest = later.iter().find(|backup| backup.holds_keys_of(keyspace));
        let error = unreadable().next_back().and_then(|listed| listed.manifest.as_ref().err());
        let parts = [
            Some(format!("no complete backup in {place} began at or before that time")),
            oldest.map(|oldest| format!("the oldest complete one is {}", oldest.name)),
            earlier.last().map(|last| format!("{} may lack keys; to use it anyway, give its name", last.name)),
            Some(error.map_or_else(|| "`rondo backup list` lists the backups".to_owned(), ToString::to_string)),
        ];
        return Err(BackupError::unfit(parts.into_iter().flatten().collect::<Vec<_>>().join("; ")));
    };
    let incomplete = earlier.split_off(index + 1).into_iter().map(|backup| backup.name);
    let common = earlier.swap_remove(index);
    let missing = listing.unlisted().map(|part| part.common.clone()).filter(|name| is_in_time(name));
    let mut passed_over: Vec<String> =
        incomplete.chain(missing).chain(unreadable().map(|listed| listed.id.clone())).collect();
    passed_over.retain(|name| common.name < *name);
    passed_over.sort();
    passed_over.dedup();
    Ok(ChosenBackup { common, passed_over })
}

/// Returns the name of the newest backup that has `keyspace`. An incomplete one counts only if no complete one has it.
pub fn newest_with_keyspace(repository: &Repository, keyspace: &str) -> Result<Option<String>, BackupError> {
    let listing = repository.list()?;
    let has_it = |id: &String| {
        let manifest = listing.find(id).and_then(Listed::usable);
        manifest.is_some_and(|manifest| manifest.keyspaces.iter().any(|rule| rule.name == keyspace))
    };
    let having = candidates(&listing, Some(keyspace)).into_iter().filter(|backup| backup.ids.iter().any(has_it));
    // Of equal elements, `max_by_key` returns the last.
    Ok(having.max_by_key(|backup| backup.holds_keys_of(Some(keyspace))).map(|backup| backup.name))
}

/// Lists the backups that are of all keyspaces or of `keyspace`, oldest first. The backup of a single node is among
/// them, because it is complete if that node is the whole cluster.
fn candidates(listing: &Listing, keyspace: Option<&str>) -> Vec<CommonBackup> {
    let mut backups = CommonBackup::among(&listing.backups);
    backups.extend(listing.backups.iter().filter_map(CommonBackup::of_one_node));
    backups.retain(|backup| backup.keyspace.is_none() || backup.keyspace.as_deref() == keyspace);
    backups.sort_by(|one, other| one.name.cmp(&other.name));
    backups
}
