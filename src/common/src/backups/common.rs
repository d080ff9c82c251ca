//! Groups the backups of individual members into cluster backups. The member backups of one cluster backup share a
//! name.

use std::collections::BTreeMap;
use std::io::{self, Write};

use rondo_storage::backup::{BackupManifest, Listed};
use serde_json::{Value, json};

use crate::backups::coverage::{Coverage, judge};

/// A backup of the whole cluster, made up of one backup per member. Only the member backups found in one repository (a
/// directory or bucket) are listed.
pub struct CommonBackup {
    /// The name of the cluster backup: the time at which it was requested. Each member's backup records this name.
    pub name: String,
    /// The keyspace, if the backup is limited to one.
    pub keyspace: Option<String>,
    pub ids: Vec<String>,
    /// The IDs of the member backups that cannot be restored in full; a subset of `ids`.
    pub(super) broken: Vec<String>,
    /// True if a member could not read some of its data when it made its backup.
    pub(super) has_losses: bool,
    /// The highest [order](BackupManifest::order) of the member backups.
    pub(super) order: u64,
    /// Describes which keys may be missing from the cluster backup, counting only its intact member backups.
    pub coverage: Coverage,
}

impl CommonBackup {
    /// Groups the members' `backups` into the cluster backups that they belong to, and returns those oldest first.
    pub fn among(backups: &[Listed]) -> Vec<CommonBackup> {
        let mut named: BTreeMap<&str, BTreeMap<&str, (&Listed, &BackupManifest)>> = BTreeMap::new();
        let mut backups: Vec<&Listed> = backups.iter().collect();
        backups.sort_by_key(|listed| listed.order());
        for (listed, manifest) in
            backups.into_iter().filter_map(|listed| Some((listed, listed.manifest.as_ref().ok()?)))
        {
            if let Some(name) = manifest.cover.as_ref().and_then(|cover| cover.common.as_deref()) {
                // Keep only each member's newest backup with this name. A member has several if the topology changed
                // during the cluster backup, so that it had to add an incremental one.
                named.entry(name).or_default().insert(&manifest.node, (listed, manifest));
            }
        }
        let mut commons: Vec<CommonBackup> = named
            .into_iter()
            .map(|(name, parts)| CommonBackup::of(name, &Vec::from_iter(parts.into_values())))
            .collect();
        commons.sort_by_key(|common| common.order);
        commons
    }

    /// Presents a node's backup as a cluster backup with one part. `None` if it is unreadable, or a part of another.
    pub(super) fn of_one_node(listed: &Listed) -> Option<CommonBackup> {
        let manifest = listed.manifest.as_ref().ok()?;
        let is_alone = manifest.cover.as_ref().is_none_or(|cover| cover.common.is_none());
        is_alone.then(|| CommonBackup::of(&listed.id, &[(listed, manifest)]))
    }

    fn of(name: &str, parts: &[(&Listed, &BackupManifest)]) -> CommonBackup {
        let listed = || parts.iter().map(|(listed, _)| *listed);
        CommonBackup {
            name: name.to_owned(),
            keyspace: parts.iter().find_map(|(_, manifest)| manifest.keyspace.clone()),
            ids: listed().map(|part| part.id.clone()).collect(),
            broken: listed().filter(|part| part.usable().is_none()).map(|part| part.id.clone()).collect(),
            has_losses: parts.iter().any(|(_, manifest)| !manifest.losses().is_empty()),
            order: listed().map(Listed::order).max().unwrap_or(0),
            coverage: judge(listed().filter_map(Listed::usable)),
        }
    }

    /// True if this cluster backup is undamaged and complete: every member's backup is intact, and no keys are missing.
    pub fn is_whole(&self) -> bool {
        self.broken.is_empty() && self.holds_all_keys()
    }

    /// True if this cluster backup contains every key, even without its damaged member backups.
    pub fn holds_all_keys(&self) -> bool {
        self.holds_keys_of(None)
    }

    /// Like [`CommonBackup::holds_all_keys`], but if a `keyspace` is given, keys of the others may be missing.
    pub(super) fn holds_keys_of(&self, keyspace: Option<&str>) -> bool {
        let Coverage { unknown, gaps, .. } = &self.coverage;
        let has_gap = gaps.iter().any(|gap| keyspace.is_none_or(|only| only == gap.keyspace));
        self.broken.len() < self.ids.len() && unknown.is_empty() && !has_gap
    }

    pub fn to_json(&self) -> Value {
        let whole = self.coverage.is_whole().map(|_| self.is_whole());
        json!({ "name": self.name, "backups": self.ids, "broken": self.broken, "whole": whole, "coverage": self.coverage })
    }

    pub fn print(&self, out: &mut dyn Write) -> io::Result<()> {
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
