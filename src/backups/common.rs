//! Groups the backups of individual members into cluster backups. The member backups of one cluster backup share a
//! name.

use std::collections::BTreeMap;
use std::io::{self, Write};

use rondo_storage::backup::{BackupError, BackupManifest, Listed, Repository};
use serde_json::{Value, json};

use crate::jobs::coverage::{Coverage, judge};

/// An alias that users can give instead of a backup's name. It selects the newest cluster backup that includes all
/// keyspaces and misses no keys.
const LATEST: &str = "latest";

/// A backup of the whole cluster, made up of one backup per member. Only the member backups found in one repository (a
/// directory or bucket) are listed.
pub(crate) struct CommonBackup {
    /// The name of the cluster backup: the time at which it was requested. Each member's backup records this name.
    pub(crate) name: String,
    /// The keyspace, if the backup is limited to one.
    pub(crate) keyspace: Option<String>,
    pub(crate) ids: Vec<String>,
    /// The IDs of the member backups that cannot be restored in full; a subset of `ids`.
    broken: Vec<String>,
    /// Describes which keys may be missing from the cluster backup, counting only its intact member backups.
    pub(crate) coverage: Coverage,
}

impl CommonBackup {
    /// Groups the members' `backups` into the cluster backups that they belong to, and returns those oldest first.
    pub(crate) fn among(backups: &[Listed]) -> Vec<CommonBackup> {
        let mut named: BTreeMap<&str, BTreeMap<&str, (&Listed, &BackupManifest)>> = BTreeMap::new();
        for (listed, manifest) in backups.iter().filter_map(|listed| Some((listed, listed.manifest.as_ref().ok()?))) {
            if let Some(name) = manifest.cover.as_ref().and_then(|cover| cover.common.as_deref()) {
                // Keep only each member's newest backup with this name. A member has several if the topology changed
                // during the cluster backup, so that it had to add an incremental one.
                named.entry(name).or_default().insert(&manifest.node, (listed, manifest));
            }
        }
        let common = |(name, parts): (&str, BTreeMap<&str, (&Listed, &BackupManifest)>)| {
            let listed = || parts.values().map(|(listed, _)| *listed);
            CommonBackup {
                name: name.to_owned(),
                keyspace: parts.values().find_map(|(_, manifest)| manifest.keyspace.clone()),
                ids: listed().map(|part| part.id.clone()).collect(),
                broken: listed().filter(|part| part.usable().is_none()).map(|part| part.id.clone()).collect(),
                coverage: judge(listed().filter_map(Listed::usable)),
            }
        };
        named.into_iter().map(common).collect()
    }

    /// Finds the cluster backup called `name`, which may be the alias `latest`. Returns `None` if `name` is the ID of a
    /// single node's backup, or is unknown. Fails if no backup qualifies as `latest`.
    pub(crate) fn find(repository: &Repository, name: &str) -> Result<Option<CommonBackup>, BackupError> {
        if repository.has(name)? {
            return Ok(None);
        }
        let mut all = CommonBackup::among(&repository.list()?.backups).into_iter();
        if name != LATEST {
            return Ok(all.find(|common| common.name == name));
        }
        let latest = all.rfind(|common| common.keyspace.is_none() && common.holds_all_keys());
        let place = repository.path().display();
        let remedy = "`rondo backup list` lists the backups; encrypted backups need --cluster-key-file";
        let none =
            || BackupError::unfit(format!("no backup of the whole cluster in {place} holds every key; {remedy}"));
        latest.map(Some).ok_or_else(none)
    }

    /// True if this cluster backup is undamaged and complete: every member's backup is intact, and no keys are missing.
    pub(crate) fn is_whole(&self) -> bool {
        self.broken.is_empty() && self.holds_all_keys()
    }

    /// True if this cluster backup contains every key, even without its damaged member backups.
    pub(crate) fn holds_all_keys(&self) -> bool {
        self.broken.len() < self.ids.len() && self.coverage.is_whole() == Some(true)
    }

    pub(crate) fn to_json(&self) -> Value {
        let whole = self.coverage.is_whole().map(|_| self.is_whole());
        json!({ "name": self.name, "backups": self.ids, "broken": self.broken, "whole": whole, "coverage": self.coverage })
    }

    pub(crate) fn print(&self, out: &mut dyn Write) -> io::Result<()> {
        let state = match (self.is_whole(), self.holds_all_keys()) {
            (true, _) => "every key is in it",
            (false, true) => "DAMAGED, but the intact parts are enough for a restore",
            (false, false) if self.coverage.is_whole().is_none() => {
                "completeness UNKNOWN: an older rondo version made this backup; make a new one"
            }
            (false, false) => "INCOMPLETE: keys may be missing from this backup",
        };
        writeln!(out, "{}: the whole cluster, {} nodes: {state}", self.name, self.ids.len())?;
        self.broken.iter().try_for_each(|id| writeln!(out, "  {id} cannot be restored in full"))?;
        self.coverage.lines().iter().try_for_each(|line| writeln!(out, "  {line}"))
    }
}
