//! Checks, before a restore, that the cluster's keyspaces can store the backup's keys unchanged.
//!
//! A key cannot be stored unchanged in three cases. Its keyspace may be missing. Its TTL may exceed the keyspace's
//! maximum TTL. Or it may have several versions, while the keyspace keeps only one. The check reads the backed-up keys
//! only if the keyspace settings make one of these cases possible.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use rondo_common::config::keyspaces::policy_word;
use rondo_common::exit::{Exit, Failure};
use rondo_common::text::{counted, ttl_word};
use rondo_protocol::causality::Hlc;
use rondo_protocol::view::{ConflictPolicy, Keyspace};
use rondo_storage::backup::{BackupManifest, Chain, KeyspaceRule};

use super::merged::{Merged, Restored, now, records_in};
use super::selection::Selection;
use super::slice::Slice;
use crate::bar_of;
use crate::eprint_line;
use crate::limits::RESTORE_END_TOLERANCE;

/// The keyspaces of the cluster, by name.
pub(super) type Keyspaces = HashMap<Vec<u8>, Keyspace>;

/// Counts of the backed-up keys that a keyspace of the destination cluster cannot store unchanged, by reason.
#[derive(Default)]
struct Misfits {
    /// The number of keys whose keyspace does not exist in the cluster.
    homeless: u64,
    /// The number of backed-up values whose TTL exceeds the maximum TTL of the destination keyspace.
    too_long: u64,
    /// The number of backed-up keys with siblings, if the destination keyspace keeps only one value per key.
    versions: u64,
}

/// Checks that the cluster's keyspaces can store the backed-up keys unchanged, and reports a remedy for each keyspace
/// that cannot. Reads the backed-up keys only if the keyspace settings make such a mismatch possible.
///
/// # Errors
/// Some keys would have to be changed, and `is_fitted` (the `--fit` flag) is false. Nothing was written.
pub(super) fn check(
    keyspaces: &Keyspaces,
    chains: &[Chain],
    selection: &Selection<'_>,
    slice: Slice,
    is_fitted: bool,
) -> Result<(), Failure> {
    let rules = chains.iter().map(Chain::newest).flat_map(|manifest| {
        let is_in_it = move |rule: &&KeyspaceRule| manifest.keyspace.as_ref().is_none_or(|only| *only == rule.name);
        manifest.keyspaces.iter().filter(is_in_it)
    });
    let renamed = |rule: &KeyspaceRule| {
        let name = selection.destination(&rule.name)?.to_owned();
        Some((name.clone().into_bytes(), KeyspaceRule { name, policy: rule.policy.clone() }))
    };
    let rules: BTreeMap<Vec<u8>, KeyspaceRule> = rules.filter_map(renamed).collect();
    if !rules.values().any(|rule| may_misfit(keyspaces, rule)) {
        return Ok(());
    }
    let mut merged = Merged::open(chains, selection, selection.tokens(slice))?;
    let bar = bar_of(records_in(chains, slice), "comparing with the keyspaces {bar:40} {pos}/{len} records {eta} left");
    let mut found: BTreeMap<Vec<u8>, Misfits> = BTreeMap::new();
    while let Some(next) = merged.next()? {
        if let Ok(restored) = next {
            let name = restored.key.keyspace();
            found.entry(name.to_vec()).or_default().count(&restored, keyspaces.get(name));
        }
        bar.set_position(merged.position());
    }
    bar.finish_and_clear();
    // Ignore keyspaces that no backup manifest lists: they were dropped before the backups were made.
    let described =
        found.iter().filter_map(|(name, misfits)| Some((rules.get(&name[..])?, keyspaces.get(name), misfits)));
    let lines: Vec<String> =
        described.flat_map(|(rule, keyspace, misfits)| misfits.lines(rule, keyspace, chains)).collect();
    if is_fitted || lines.is_empty() {
        lines.iter().for_each(|line| eprint_line(format!("rondo: changed by --fit: {line}")));
        return Ok(());
    }
    let text = format!(
        "nothing was restored, because the backup does not fit the cluster's keyspace settings:\n  {}\nOr add \
         --fit to restore what they allow: shorter TTLs, only the latest version, no keys of missing keyspaces",
        lines.join("\n  ")
    );
    Err(Failure::new(Exit::Refused, text))
}

fn may_misfit(keyspaces: &Keyspaces, rule: &KeyspaceRule) -> bool {
    keyspaces.get(rule.name.as_bytes()).is_none_or(|keyspace| {
        let is_one_of_many = rule.policy == policy_word(ConflictPolicy::Siblings) && keeps_one(keyspace);
        keyspace.ttl_max.is_some() || is_one_of_many
    })
}

impl Misfits {
    fn count(&mut self, restored: &Restored, keyspace: Option<&Keyspace>) {
        let Some(keyspace) = keyspace else {
            self.homeless += u64::from(!restored.values.is_empty());
            return;
        };
        if let Some(most) = keyspace.ttl_max {
            let most = most.saturating_add(RESTORE_END_TOLERANCE);
            self.too_long += restored.values.iter().filter(|(_, expiry)| most < left(*expiry, now())).count() as u64;
        }
        self.versions += u64::from(restored.values.len() > 1 && keeps_one(keyspace));
    }

    /// Returns messages that explain why the keyspace cannot store the backed-up keys unchanged. There is one message
    /// per reason, and each includes the remedy.
    fn lines(&self, rule: &KeyspaceRule, keyspace: Option<&Keyspace>, chains: &[Chain]) -> Vec<String> {
        let (Misfits { homeless, too_long, versions }, KeyspaceRule { name, policy }) = (self, rule);
        let mut lines = Vec::new();
        if 0 < *homeless {
            lines.push(format!(
                "keyspace {name} does not exist, but the backup has {} in it; create it with: {}",
                counted(homeless, "key"),
                creation(name, policy, chains.iter().map(Chain::newest))
            ));
        }
        if 0 < *too_long {
            let most = ttl_word(keyspace.and_then(|keyspace| keyspace.ttl_max));
            lines.push(format!(
                "keyspace {name} limits the TTL to {most} (the backup's values above it: {too_long}); run `rondo \
                 keyspace alter {name} --ttl-max never`, and set it back to {most} after the restore"
            ));
        }
        if 0 < *versions {
            let (keys, have) = (counted(versions, "key"), if *versions == 1 { "has" } else { "have" });
            lines.push(format!(
                "keyspace {name} keeps one version of a key in this cluster, but {keys} in the backup {have} \
                 several; restore into a cluster where its policy is {policy}"
            ));
        }
        lines
    }
}

/// The command that recreates a keyspace with the settings that the backups record.
pub(super) fn creation<'a>(
    name: &str,
    policy: &str,
    mut manifests: impl Iterator<Item = &'a BackupManifest>,
) -> String {
    let mut words = format!("rondo keyspace create {name} --policy {policy}");
    let known =
        manifests.find_map(|manifest| manifest.cover.as_ref()?.keyspaces.iter().find(|known| known.name == name));
    if let Some(known) = known {
        words += &format!(" --replicas {}", known.replicas);
        let ttls = [("ttl", known.ttl_millis), ("ttl-max", known.ttl_max_millis)];
        for (flag, millis) in ttls.into_iter().filter_map(|(flag, millis)| Some((flag, millis?))) {
            words += &format!(" --{flag} {}", ttl_word(Some(Duration::from_millis(millis))));
        }
    }
    words
}

fn keeps_one(keyspace: &Keyspace) -> bool {
    keyspace.policy != ConflictPolicy::Siblings
}

/// Returns the remaining TTL of a value. Returns [`Duration::MAX`] if it never expires, which is how client requests
/// express that too.
pub(super) fn left(expiry: Option<Hlc>, now: Hlc) -> Duration {
    expiry.map_or(Duration::MAX, |expiry| Duration::from_millis(expiry.millis().saturating_sub(now.millis())))
}
