//! Groups the backups that the members of a cluster made for one order, under their common name.

use std::collections::BTreeMap;
use std::io::{self, Write};

use rondo_storage::backup::{BackupError, BackupManifest, Repository};
use serde_json::{Value, json};

use crate::jobs::cover::{Coverage, judge};

/// A backup of a whole cluster, or what of it lies in one directory.
pub(super) struct CommonBackup {
    /// When it was ordered.
    pub(super) name: String,
    pub(super) ids: Vec<String>,
    pub(super) coverage: Coverage,
}

impl CommonBackup {
    /// All that these belong to, the oldest first.
    pub(super) fn among<'a>(manifests: impl Iterator<Item = &'a BackupManifest>) -> Vec<CommonBackup> {
        let mut named: BTreeMap<&str, Vec<&BackupManifest>> = BTreeMap::new();
        for manifest in manifests {
            if let Some(name) = manifest.cover.as_ref().and_then(|cover| cover.common.as_deref()) {
                let parts = named.entry(name).or_default();
                // A member makes another one if the cluster was changed meanwhile: an increment, so the newest counts.
                parts.retain(|part| part.node != manifest.node || manifest.id < part.id);
                if parts.iter().all(|part| part.node != manifest.node) {
                    parts.push(manifest);
                }
            }
        }
        let common = |(name, manifests): (&str, Vec<&BackupManifest>)| CommonBackup {
            name: name.to_owned(),
            ids: manifests.iter().map(|manifest| manifest.id.clone()).collect(),
            coverage: judge(manifests),
        };
        named.into_iter().map(common).collect()
    }

    /// The one called so, if there is no backup of a single node of that name.
    pub(super) fn find(repository: &Repository, name: &str) -> Result<Option<CommonBackup>, BackupError> {
        if repository.backup_path(name).is_dir() {
            return Ok(None);
        }
        let manifests: Vec<_> =
            repository.list()?.backups.into_iter().filter_map(|listed| listed.manifest.ok()).collect();
        Ok(CommonBackup::among(manifests.iter()).into_iter().find(|common| common.name == name))
    }

    pub(super) fn to_json(&self) -> Value {
        json!({ "name": self.name, "backups": self.ids, "whole": self.coverage.is_whole(), "coverage": self.coverage })
    }

    pub(super) fn print(&self, out: &mut dyn Write) -> io::Result<()> {
        let CommonBackup { name, ids, coverage } = self;
        let state = if coverage.is_whole() == Some(true) { "every key is in it" } else { "NOT EVERY KEY is in it" };
        writeln!(out, "{name}: the whole cluster, {} nodes: {state}", ids.len())?;
        coverage.lines().iter().try_for_each(|line| writeln!(out, "  {line}"))
    }
}
