//! Restores backups by writing their keys to a running cluster, as a client does. Several workers put groups of keys
//! concurrently.
//!
//! ```text
//! read ──group──► get ──► put what is missing ──► get again what is uncertain
//! ```
//! For each group of keys from the backup, a worker reads the keys from the cluster and puts the missing values. If a
//! put has an unknown outcome, the worker reads that key again before it retries. A successful put is therefore not
//! repeated, and an interrupted restore can safely run again. That run counts a key whose siblings were interrupted
//! among those with other values.

use std::collections::HashSet;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use rondo_client::blocking::Client;
use rondo_client::{Error, Get, Operation, Options};
use rondo_common::backups::coverage::judge;
use rondo_common::exit::{Exit, Failure, Outcome};
use rondo_protocol::causality::Hlc;
use rondo_protocol::view::{ConflictPolicy, Keyspace};
use rondo_protocol::wire::reply::Refusal;
use rondo_storage::backup::Chain;

use super::fit::{Keyspaces, check, left};
use super::groups::Groups;
use super::merged::{Merged, Restored, now};
use super::progress::RestoreProgress;
use super::selection::Selection;
use super::slice::Slice;
use super::source::RestoreSource;
use super::space::{SpaceGuard, disk_bytes};
use super::tally::{Tally, report};
use super::{Existing, RestoreArguments};
use crate::bar_of;
use crate::eprint_line;
use crate::limits::{RESTORE_END_TOLERANCE, RESTORE_GROUPS_AT_ONCE};
use crate::transfer::bulk::{Round, write_all};
use crate::transfer::fence_counter;
use crate::transfer::retry::Retrier;

/// Restores the backups by writing their keys to a running cluster, and prints the result.
pub(super) fn restore(
    client: Client,
    source: &RestoreSource,
    selection: &Selection<'_>,
    arguments: &RestoreArguments,
) -> Outcome {
    let RestoreArguments { existing, fit, ref target, .. } = *arguments;
    let (chains, existing) = (&source.chains[..], existing.unwrap_or(Existing::Skip));
    let routing = client.refresh().map_err(|error| Failure::of_read(&error))?;
    let named = |keyspace: &Keyspace| (keyspace.name.clone().into_bytes(), keyspace.clone());
    let keyspaces: Keyspaces = routing.keyspaces().iter().map(named).collect();
    let progress = RestoreProgress::begin(&client, source, arguments)?;
    let slice = Slice { from: progress.next(), ..arguments.slice.unwrap_or(Slice::WHOLE) };
    check(&keyspaces, chains, selection, slice, fit)?;
    let space = SpaceGuard::begin(chains, selection, arguments)?;
    let mut coverage = judge(chains.iter().map(Chain::newest));
    coverage.gaps.retain(|gap| selection.destination(&gap.keyspace).is_some());
    coverage.lines().iter().for_each(|line| eprint_line(format!("rondo: {line}")));
    let merged = Merged::open(chains, selection, slice)?;
    let bar = bar_of(merged.records, "{bar:40} {pos}/{len} records {per_sec} {eta} left");
    let groups = Mutex::new(Groups::new(merged, bar.clone(), progress));
    let worker = Worker { client, keyspaces, groups, space, existing, timeout: target.timeout };
    let ended = std::thread::scope(|scope| {
        let workers: Vec<_> = (0..RESTORE_GROUPS_AT_ONCE).map(|_| scope.spawn(|| worker.work())).collect();
        let panicked =
            |_| Err(Failure::new(Exit::Failed, "internal error: a restore thread panicked; the restore is incomplete"));
        workers.into_iter().try_for_each(|worker| worker.join().unwrap_or_else(panicked))
    });
    bar.finish_and_clear();
    let mut groups = worker.groups();
    if ended.is_ok() && groups.tally.refused == 0 {
        groups.progress.remove();
    } else {
        groups.progress.save();
    }
    ended?;
    report(&groups.tally, &coverage, &source.name, selection.keys(), arguments)
}

/// A restore worker, which writes groups of backed-up keys to the cluster. Several workers run concurrently.
struct Worker {
    client: Client,
    keyspaces: Keyspaces,
    groups: Mutex<Groups>,
    space: Option<SpaceGuard>,
    existing: Existing,
    timeout: Duration,
}

/// The action needed to restore one key.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Action {
    /// Restore the key by running these puts in order.
    Put(Vec<Operation>),
    Nothing,
    /// The cluster already has a different value for the key, and that value is kept.
    LeaveAlone,
    /// All of the key's values have expired since they were read from the backup.
    Expired,
}

/// Decides how to restore a key. `found` is the key's current state in the cluster.
///
/// A key counts as already restored if its values and its expiry time match the backup. If this restore has already
/// tried to write the key (`put_before`), only the values are compared. That earlier write may have stored a slightly
/// later expiry time.
///
/// A key with only some of the siblings may be a conflict that was resolved since. It is completed only if this restore
/// has begun it, or is told to overwrite.
fn action_for(restored: &Restored, found: &Get, keyspace: &Keyspace, existing: Existing, put_before: bool) -> Action {
    let now = now();
    let alive: Vec<_> = restored.values.iter().filter(|(_, expiry)| expiry.is_none_or(|expiry| now < expiry)).collect();
    let Some(latest) = alive.len().checked_sub(1) else { return Action::Expired };
    let wanted = match keyspace.policy {
        // Restore only the latest value, because these conflict policies keep one value per key.
        ConflictPolicy::Lww | ConflictPolicy::Register => &alive[latest..],
        ConflictPolicy::Siblings => &alive[..],
    };
    // Set an explicit TTL even for values that never expire. Otherwise the keyspace's default TTL would apply.
    let ttl = |expiry: Option<Hlc>| left(expiry, now).min(keyspace.ttl_max.unwrap_or(Duration::MAX));
    let put = |(value, expiry): &(Bytes, Option<Hlc>)| {
        let put = Operation::put(Bytes::copy_from_slice(restored.key.key()), value.clone()).ttl(ttl(*expiry));
        // For a register, make the put conditional on the version just read. This avoids overwriting another client's
        // concurrent change.
        if keyspace.policy == ConflictPolicy::Register { put.seen(found.context.clone()) } else { put }
    };
    let has_others = found.values.iter().any(|value| !wanted.iter().any(|(known, _)| known == value));
    let missing: Vec<_> = wanted.iter().filter(|(value, _)| !found.values.contains(value)).collect();
    let first_end = wanted.iter().map(|(_, expiry)| ttl(*expiry)).min().unwrap_or(Duration::MAX);
    let has_other_end = missing.is_empty() && !put_before && !is_same_end(first_end, found.expires_at);
    match existing {
        _ if !has_others && !has_other_end && missing.is_empty() => Action::Nothing,
        Existing::Skip if !found.values.is_empty() && !put_before => Action::LeaveAlone,
        _ if !has_others && !has_other_end => Action::Put(missing.into_iter().map(|value| put(value)).collect()),
        Existing::Skip => Action::LeaveAlone,
        Existing::Overwrite => {
            // Only the first put carries the causal context, so it replaces all existing values. The remaining puts add
            // their values as siblings.
            let mut puts: Vec<Operation> = wanted.iter().map(|value| put(value)).collect();
            puts[0] = puts[0].clone().seen(found.context.clone());
            Action::Put(puts)
        }
    }
}

/// True if a value with the remaining TTL `left` would expire at about `expires_at`, allowing for clock skew.
fn is_same_end(left: Duration, expires_at: Option<SystemTime>) -> bool {
    let found = expires_at.map_or(Duration::MAX, |at| at.duration_since(SystemTime::now()).unwrap_or_default());
    left.abs_diff(found) <= RESTORE_END_TOLERANCE
}

impl Worker {
    fn groups(&self) -> MutexGuard<'_, Groups> {
        self.groups.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Writes groups of backed-up keys to the cluster until none are left. A fatal error in one worker stops all
    /// workers.
    fn work(&self) -> Result<(), Failure> {
        loop {
            let group = self.groups().next();
            let done = group.and_then(|(keys, mut end)| {
                let is_last = keys.is_empty();
                if !is_last {
                    end.count(self.restore(keys)?);
                }
                Ok((is_last, end))
            });
            let mut groups = self.groups();
            groups.is_over |= done.is_err();
            let (is_last, end) = done?;
            groups.finish(end);
            if is_last {
                return Ok(());
            }
        }
    }

    fn restore(&self, keys: Vec<Restored>) -> Result<Tally, Failure> {
        self.space.iter().try_for_each(|space| space.admit(keys.iter().map(disk_bytes).sum()))?;
        let name = keys[0].key.keyspace();
        let Some(keyspace) = self.keyspaces.get(name) else {
            // The keyspace was dropped before the backup, so count its keys as deleted. If a backup manifest listed it,
            // the check before the restore would have reported it as missing.
            return Ok(Tally { deleted: keys.len() as u64, ..Tally::default() });
        };
        let options = Options::new().keyspace(name).timeout(self.timeout);
        let (mut work, mut failed) =
            (Work { keyspace, options, put_before: HashSet::new(), tally: Tally::default() }, Tally::default());
        let write = |keys, round: &mut Round<Restored>| {
            self.restore_once(&mut work, keys, round);
            Ok(())
        };
        write_all(Retrier::WRITES, keys, write, |restored, error| give_up(&restored, &error, &mut failed))?;
        work.tally.add(failed);
        Ok(work.tally)
    }

    /// Makes one attempt to restore the remaining keys of a group: reads them from the cluster, and puts the missing
    /// values.
    fn restore_once(&self, work: &mut Work<'_>, mut keys: Vec<Restored>, round: &mut Round<Restored>) {
        let (keyspace, options) = (work.keyspace, &work.options);
        let count_of = |restored: &Restored| {
            let is_counter = fence_counter::is_counter(keyspace, restored.key.key());
            restored.values.last().filter(|_| is_counter).and_then(|(digits, _)| fence_counter::number_of(digits))
        };
        if let Some((index, count)) = keys.iter().enumerate().find_map(|(index, key)| Some((index, count_of(key)?))) {
            let counter = keys.swap_remove(index);
            match fence_counter::raise(&self.client, keyspace, options, count) {
                Ok(()) => work.tally.restored += 1,
                Err(error) => round.fail(counter, error),
            }
        }
        let send = |operations| self.client.batch(operations, options);
        let mut puts = Vec::new();
        for (restored, found) in round.get(keys, |restored| Bytes::copy_from_slice(restored.key.key()), send) {
            let put_before = work.put_before.contains(restored.key.routed());
            match action_for(&restored, &found, keyspace, self.existing, put_before) {
                // Count the key as restored: an earlier attempt wrote it, and only the reply was lost.
                Action::Nothing if put_before => work.tally.restored += 1,
                Action::Nothing => work.tally.already += 1,
                Action::LeaveAlone => work.tally.left_alone += 1,
                Action::Expired => work.tally.add(Tally { deleted: 1, expired: 1, ..Tally::default() }),
                Action::Put(operations) => {
                    work.put_before.insert(restored.key.routed().clone());
                    puts.push((restored, operations.into_iter()));
                }
            }
        }
        work.tally.restored += round.put(puts, send);
    }
}

/// The state of the restore of one group of keys.
struct Work<'a> {
    keyspace: &'a Keyspace,
    options: Options,
    /// The keys that an earlier attempt of this restore has already tried to write.
    put_before: HashSet<Bytes>,
    tally: Tally,
}

/// Counts a key that is not retried as refused. Aborts the restore if the key's keyspace has been dropped.
fn give_up(restored: &Restored, error: &Error, tally: &mut Tally) -> Result<(), Failure> {
    if let Error::Refused { refusal: Refusal::UnknownKeyspace, .. } = error {
        let name = restored.key.keyspace().escape_ascii();
        let text = "it was dropped during the restore; create it, then restore again";
        return Err(Failure::new(Exit::Refused, format!("the cluster has no keyspace {name}: {text}")));
    }
    tally.refused += 1;
    tally.name(format!("{}: {error}", restored.key.key().escape_ascii()));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use rondo_protocol::ring::ObjectKey;

    /// A value and its optional TTL in seconds.
    type Value = (&'static str, Option<u64>);

    fn check_ends(keyspace: &Keyspace, wanted: &[Value], found: &[Value], existing: Existing) -> String {
        let in_seconds = |seconds: u64| Hlc::from_millis(now().millis() + seconds * 1000);
        let key = ObjectKey::new(b"default", b"k").expect("valid");
        let value = |(value, end): &Value| (Bytes::from_static(value.as_bytes()), end.map(in_seconds));
        let restored = Restored { key, values: wanted.iter().map(value).collect(), has_expired_value: false };
        let found = Get {
            values: found.iter().map(|(value, _)| Bytes::from_static(value.as_bytes())).collect(),
            context: rondo_client::Context::from_bytes(&b"seen"[..]),
            expires_at: found
                .iter()
                .filter_map(|(_, end)| *end)
                .min()
                .map(|end| SystemTime::now() + Duration::from_secs(end)),
            receipt: rondo_protocol::wire::reply::Receipt::default(),
        };
        match action_for(&restored, &found, keyspace, existing, false) {
            Action::Nothing => "already".to_owned(),
            Action::LeaveAlone => "left alone".to_owned(),
            Action::Expired => "expired".to_owned(),
            Action::Put(operations) => {
                let word = |operation: &Operation| match operation {
                    Operation::Put { value, context, ttl, .. } => {
                        let ttl = ttl.expect("a put that says nothing gets the keyspace's default");
                        let end = (ttl != Duration::MAX).then(|| format!("/{}", ttl.as_secs_f64().round()));
                        let seen = if context.is_empty() { "" } else { "!" };
                        format!("{}{seen}{}", value.escape_ascii(), end.unwrap_or_default())
                    }
                    Operation::Get { .. } | Operation::Delete { .. } | Operation::Change { .. } => panic!("only puts"),
                };
                operations.iter().map(word).collect::<Vec<_>>().join(" ")
            }
        }
    }

    fn check(policy: ConflictPolicy, wanted: &[&'static str], found: &[&'static str], existing: Existing) -> String {
        let stays = |values: &[&'static str]| values.iter().map(|value| (*value, None)).collect::<Vec<Value>>();
        check_ends(&Keyspace::new("default", 1, policy), &stays(wanted), &stays(found), existing)
    }

    #[test]
    fn a_key_is_put_where_there_is_none_and_left_alone_where_there_is_another() {
        use ConflictPolicy::{Lww, Register, Siblings};
        use Existing::{Overwrite, Skip};
        for existing in [Skip, Overwrite] {
            assert_eq!(check(Lww, &["a"], &[], existing), "a");
            assert_eq!(check(Lww, &["a"], &["a"], existing), "already");
            assert_eq!(check(Siblings, &["a", "b"], &[], existing), "a b");
            assert_eq!(check(Siblings, &["a", "b"], &["b", "a"], existing), "already");
            assert_eq!(check(Register, &["a"], &[], existing), "a!", "somebody may write it meanwhile");
        }
        assert_eq!(check(Siblings, &["a", "b"], &["b"], Skip), "left alone", "the conflict may have been resolved");
        assert_eq!(check(Siblings, &["a", "b"], &["b"], Overwrite), "a");
        assert_eq!(check(Lww, &["a"], &["z"], Skip), "left alone");
        assert_eq!(check(Lww, &["a"], &["z"], Overwrite), "a!");
        assert_eq!(check(Lww, &["old", "new"], &[], Skip), "new", "only the last write counts");
        assert_eq!(check(Siblings, &["a", "b"], &["b", "z"], Skip), "left alone");
        assert_eq!(check(Siblings, &["a", "b"], &["b", "z"], Overwrite), "a! b");
    }

    #[test]
    fn a_value_keeps_its_end_whatever_the_keyspace_gives_to_others() {
        use Existing::{Overwrite, Skip};
        let mut keyspace = Keyspace::new("default", 1, ConflictPolicy::Siblings);
        keyspace.ttl = Some(Duration::from_secs(3));
        let ends = [("a", None), ("b", Some(90)), ("c", Some(0))];
        assert_eq!(check_ends(&keyspace, &ends, &[], Skip), "a b/90", "c has expired");
        assert_eq!(check_ends(&keyspace, &[("c", Some(0))], &[], Skip), "expired");
        assert_eq!(check_ends(&keyspace, &[("a", Some(90))], &[("a", Some(90))], Overwrite), "already");
        assert_eq!(check_ends(&keyspace, &[("a", None)], &[("a", Some(3))], Skip), "left alone");
        assert_eq!(check_ends(&keyspace, &[("a", None)], &[("a", Some(3))], Overwrite), "a!");
        keyspace.ttl_max = Some(Duration::from_secs(60));
        assert_eq!(check_ends(&keyspace, &ends, &[], Skip), "a/60 b/60", "as long as it may");
    }
}
