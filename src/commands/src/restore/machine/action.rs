//! Decides what a restore does with one key, from its values in the backup and in the cluster.

use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use rondo_client::{Get, Operation};
use rondo_protocol::causality::Hlc;
use rondo_protocol::view::{ConflictPolicy, Keyspace};

use crate::limits::RESTORE_END_TOLERANCE;
use crate::restore::Existing;
use crate::restore::fit::left;
use crate::restore::merged::Restored;

pub(super) struct KeyRules {
    pub(super) keyspace: Keyspace,
    pub(super) existing: Existing,
    /// True if an interrupted run may have written keys with the keyspace's maximum TTL.
    pub(super) is_resumed: bool,
}

/// What the restore knows about its own earlier writes of a key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum EarlierPut {
    None,
    /// An interrupted run has begun to write the siblings.
    Begun,
    /// This run has sent a put, and the key has changed since. That put may have stored a slightly later expiry time.
    Sent,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Action {
    /// Restore the key by running these puts in order.
    Put(Vec<Operation>),
    Nothing,
    /// The cluster already has a different value for the key, and that value is kept.
    LeaveAlone,
    /// Like `LeaveAlone`, but the cluster has exactly the oldest siblings. Either a client has resolved the conflict,
    /// or a restore was interrupted.
    Partial,
    /// All of the key's values have expired since they were read from the backup.
    Expired,
}

impl KeyRules {
    /// A key counts as already restored if its values and its expiry time match the backup.
    ///
    /// A key with only some of the siblings is completed only if the restore has begun it, or is told to overwrite.
    pub(super) fn action_for(&self, restored: &Restored, found: &Get, earlier: EarlierPut, now: Hlc) -> Action {
        let keyspace = &self.keyspace;
        let is_alive = |(_, expiry): &&(Bytes, Option<Hlc>)| expiry.is_none_or(|expiry| now < expiry);
        let alive: Vec<_> = restored.values.iter().filter(is_alive).collect();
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
            // For a register, make the put conditional on the version just read. This avoids overwriting another
            // client's concurrent change.
            if keyspace.policy == ConflictPolicy::Register { put.seen(found.context.clone()) } else { put }
        };
        let has_others = found.values.iter().any(|value| !wanted.iter().any(|(known, _)| known == value));
        // Siblings may be equal, so each found value stands for one of them.
        let mut unmatched: Vec<&Bytes> = found.values.iter().collect();
        let mut take = |value: &Bytes| unmatched.iter().position(|it| *it == value).map(|at| unmatched.swap_remove(at));
        let missing: Vec<usize> = (0..wanted.len()).filter(|index| take(&wanted[*index].0).is_none()).collect();
        let first_end = wanted.iter().map(|(_, expiry)| ttl(*expiry)).min().unwrap_or(Duration::MAX);
        let has_other_end =
            missing.is_empty() && earlier != EarlierPut::Sent && !self.is_same_end(first_end, found, now);
        let put_missing = || Action::Put(missing.iter().map(|index| put(wanted[*index])).collect());
        // The siblings are written from the oldest on.
        let has_first = missing.first().is_some_and(|index| 0 < *index);
        match self.existing {
            _ if !has_others && !has_other_end && missing.is_empty() => Action::Nothing,
            _ if found.values.is_empty() => put_missing(),
            Existing::Skip if earlier != EarlierPut::None && (has_first || !has_others && !has_other_end) => {
                put_missing()
            }
            Existing::Skip if has_first && !has_others && missing[0] + missing.len() == wanted.len() => Action::Partial,
            Existing::Skip => Action::LeaveAlone,
            Existing::Overwrite if !has_others && !has_other_end => put_missing(),
            Existing::Overwrite => {
                // Only the first put carries the causal context, so it replaces all existing values. The remaining puts
                // add their values as siblings.
                let mut puts: Vec<Operation> = wanted.iter().map(|value| put(value)).collect();
                puts[0] = puts[0].clone().seen(found.context.clone());
                Action::Put(puts)
            }
        }
    }

    /// True if a value with the remaining TTL `wanted` would expire at about the time of `found`.
    fn is_same_end(&self, wanted: Duration, found: &Get, now: Hlc) -> bool {
        let expiry = found.expires_at.map(|at| Hlc::from_unix(at.duration_since(UNIX_EPOCH).unwrap_or_default()));
        let was_capped = self.is_resumed && self.keyspace.ttl_max == Some(wanted) && left(expiry, now) <= wanted;
        was_capped || wanted.abs_diff(left(expiry, now)) <= RESTORE_END_TOLERANCE
    }
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;
    use crate::restore::merged::now;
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
        let rules = KeyRules { keyspace: keyspace.clone(), existing, is_resumed: false };
        match rules.action_for(&restored, &found, EarlierPut::None, now()) {
            Action::Nothing => "already".to_owned(),
            Action::LeaveAlone => "left alone".to_owned(),
            Action::Partial => "partial".to_owned(),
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
        assert_eq!(check(Siblings, &["a", "b"], &["a"], Skip), "partial");
        assert_eq!(check(Siblings, &["a", "a"], &["a"], Overwrite), "a");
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
