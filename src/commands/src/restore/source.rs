//! Resolves the name or the time that the user gave to the backups that a restore reads.

use chrono::{DateTime, Local};
use indicatif::HumanDuration;
use rondo_common::backups::{ChosenBackup, LATEST, backup_at, find_backup, newest_with_keyspace};
use rondo_common::exit::{Exit, Failure};
use rondo_storage::backup::{BackupError, Chain, Repository, millis_of};

use super::moment::parse_moment;
use crate::eprint_line;

/// The backups of a restore.
pub(super) struct RestoreSource {
    repository: Repository,
    /// The name of the cluster backup, or the ID of the node's backup.
    pub(super) name: String,
    /// One chain (a backup and its parents) for each node.
    pub(super) chains: Vec<Chain>,
}

impl RestoreSource {
    /// Finds the backup for `typed`: a name, `latest` or a time. For a time, the backup must be complete in `keyspace`,
    /// or in all keyspaces. Skips a member's backup if it is unusable, because other replicas may have its keys.
    pub(super) fn find(repository: Repository, typed: &str, keyspace: Option<&str>) -> Result<RestoreSource, Failure> {
        let is_name = typed == LATEST || millis_of(typed).is_some();
        let chosen = if is_name { by_name(&repository, typed)? } else { Some(by_time(&repository, typed, keyspace)?) };
        let (name, ids) = match chosen {
            Some(ChosenBackup { common, .. }) => (common.name, common.ids),
            None => (typed.to_owned(), vec![typed.to_owned()]),
        };
        let resolve = |id: &String| match Chain::resolve(&repository, id)? {
            chain if chain.newest().is_unfinished() => {
                Err(BackupError::unfit(format!("the backup {id} is unfinished; restore another backup")))
            }
            chain => Ok(chain),
        };
        let (mut chains, mut errors) = (Vec::new(), Vec::new());
        ids.iter().for_each(|id| resolve(id).map_or_else(|error| errors.push(error), |chain| chains.push(chain)));
        if chains.is_empty() {
            return Err(errors.swap_remove(0).into());
        }
        errors.iter().for_each(|error| {
            eprint_line(format!(
                "rondo: skipped one node's backup, which is unusable; other replicas may have its keys: {error}"
            ))
        });
        Ok(RestoreSource { repository, name, chains })
    }

    /// Extends `failure`, which says that this backup lacks `keyspace`, by the newest backup that has it.
    pub(super) fn suggest_backup_with(&self, keyspace: &str, failure: Failure) -> Failure {
        let remedy = match newest_with_keyspace(&self.repository, keyspace) {
            Ok(Some(name)) => format!("the newest backup that has it is {name}; give that name instead"),
            Ok(None) => format!("no readable backup in {} has it", self.repository.path().display()),
            Err(error) => format!("the other backups cannot be searched for it: {error}"),
        };
        Failure { message: format!("{}\n  {remedy}", failure.message), ..failure }
    }
}

fn by_name(repository: &Repository, name: &str) -> Result<Option<ChosenBackup>, Failure> {
    let chosen = find_backup(repository, name)?;
    if let Some(ChosenBackup { common, passed_over }) = chosen.as_ref().filter(|chosen| chosen.common.name != name) {
        eprint_line(format!("rondo: {name} is {}", common.name));
        if let Some(last) = passed_over.last() {
            let count = passed_over.len();
            eprint_line(format!("rondo: {count} later backups, up to {last}, are not used: they lack some members"));
        }
    }
    Ok(chosen)
}

fn by_time(repository: &Repository, typed: &str, keyspace: Option<&str>) -> Result<ChosenBackup, Failure> {
    let now = Local::now();
    let Some(time) = parse_moment(typed, &now) else {
        let text = format!(
            "there is no backup {typed:?} in {}, and it is not a time\n  give a name from `rondo backup list`, \
             `latest`, or a time such as yesterday, 36h, 14:00 or \"2026-11-25 14:00\"",
            repository.path().display()
        );
        return Err(Failure::new(Exit::BadInput, text));
    };
    let meaning = format!("{typed} is {}", time.format("%F %T %:z"));
    if now < time {
        return Err(Failure::new(Exit::BadInput, format!("{meaning}, which is in the future")));
    }
    eprint_line(format!("rondo: {meaning}"));
    let chosen = backup_at(repository, u64::try_from(time.timestamp_millis()).unwrap_or(0), keyspace)?;
    let name = &chosen.common.name;
    let began = millis_of(name).and_then(|millis| DateTime::from_timestamp_millis(millis.try_into().ok()?));
    let gap = began.and_then(|began| time.signed_duration_since(began).to_std().ok()).unwrap_or_default();
    eprint_line(format!("rondo: the newest complete backup by then is {name}, begun {} earlier", HumanDuration(gap)));
    if let Some(last) = chosen.passed_over.last() {
        let count = chosen.passed_over.len();
        eprint_line(format!(
            "rondo: {count} later backups, up to {last}, are not used: they are incomplete, unreadable or missing"
        ));
    }
    Ok(chosen)
}
