//! Decides whether the answer of a reader agrees with the model.

use std::collections::BTreeMap;

use bytes::Bytes;
use rondo_protocol::ring::{Token, TokenRange};
use rondo_storage::bulk::ExportedPage;
use rondo_storage::testing::objects_of;
use rondo_storage::{Lsn, ReadResult, Scan, Scanned, Wounds};

use super::World;
use crate::model::{Key, Value};

/// The answer of a reader for one key.
#[derive(Clone, Copy, Debug)]
pub(super) struct Seen {
    /// `None` if the reader has failed.
    pub(super) value: Option<Value>,
    pub(super) is_doubtful: bool,
}

/// The objects that a fill or a backup has copied from the runs.
#[derive(Default)]
pub(super) struct Copied {
    pub(super) objects: BTreeMap<Vec<u8>, Bytes>,
    /// The ranges in which the copy says that it is incomplete.
    pub(super) omitted: Vec<TokenRange>,
}

impl Copied {
    pub(super) fn add_page(&mut self, page: &ExportedPage) {
        self.objects.extend(objects_of(&page.records).expect("an exported page is damaged"));
        self.omitted.extend(page.has_omitted.then_some(TokenRange::ALL));
    }

    pub(super) fn of_backup(objects: BTreeMap<(Token, Vec<u8>), rondo_storage::Stored>, lost: &Wounds) -> Copied {
        let objects = objects.into_iter().map(|((_, routed), stored)| (routed, stored.object)).collect();
        Copied { objects, omitted: lost.iter().map(rondo_storage::Wound::tokens).collect() }
    }
}

impl World {
    pub(super) fn check(&self, reader: &str, key: usize, seen: Seen) {
        assert!(
            self.site.harm.has_any || seen.value.is_some() && !seen.is_doubtful,
            "{reader} meets damage that nobody made: key {key}"
        );
        let Some(value) = seen.value else { return };
        let is_buried = matches!(value, Value::Live(version) if version <= self.model.buried_upto);
        assert!(
            !(is_buried && self.model.keys[key].is_small),
            "{reader} shows a dropped keyspace: key {key} is {value:?}"
        );
        let allowed = || self.model.allowed(key).collect::<Vec<_>>();
        assert!(
            seen.is_doubtful || self.model.allows(key, value),
            "wrong {reader}: key {key} is {value:?}, not {:?}",
            allowed()
        );
    }

    /// Ends the uncertainty that a bulk change or a crash has left: the key must keep the value that a get returns now.
    pub(super) fn settle(&mut self, after: &str, index: usize) {
        let seen = self.look_up(index, false);
        let (model, key) = (&self.model, &self.model.keys[index]);
        // A filled record never hides a stored one.
        let may_be_absent = model.is_among(Value::Absent, &key.values) || self.life.repair.covers(key.token);
        let coming = key.coming.filter(|value| *value == Value::Absent || may_be_absent || key.is_forfeit);
        let mut values: Vec<Value> = key.values.iter().copied().chain(coming).collect();
        let mut is_forfeit = key.is_forfeit;
        if let Some(value) = seen.value.filter(|_| !seen.is_doubtful && model.pending_write(index).is_none()) {
            assert!(
                is_forfeit || model.is_among(value, &values),
                "wrong get after {after}: key {index} is {value:?}, not {values:?}"
            );
            (values, is_forfeit) = (vec![value], false);
        }
        let is_same = !key.is_forfeit && values.iter().all(|value| model.is_among(*value, &key.values));
        let key = &mut self.model.keys[index];
        key.coming = None;
        (key.values, key.is_forfeit, key.is_logged) = (values, is_forfeit, key.is_logged && is_same);
    }

    pub(super) fn seen(&self, key: usize, result: &ReadResult) -> Seen {
        let (object, is_doubtful) = match result {
            ReadResult::Object { object, is_doubtful, .. } => (Some(object), *is_doubtful),
            ReadResult::Absent { is_doubtful } => (None, *is_doubtful),
            ReadResult::Lost | ReadResult::Unreadable => return Seen { value: None, is_doubtful: true },
        };
        let is_doubtful = is_doubtful && self.life.repair.covers(self.model.keys[key].token);
        Seen { value: Some(self.model.value_of(object)), is_doubtful }
    }

    /// The keys that `page` speaks of.
    pub(super) fn keys_in(&self, page: &Scanned) -> impl Iterator<Item = usize> + use<> {
        let Scan { ranges, keyspace, among, .. } = &page.scan;
        let (last, is_small) = (page.upto.unwrap_or(Token::MAX), keyspace.is_some() || among.is_some());
        let is_in = |key: &Key| {
            key.token <= last && (key.is_small || !is_small) && ranges.iter().any(|range| range.contains(key.token))
        };
        let bits = self.model.keys.iter().rev().fold(0_u32, |bits, key| bits << 1 | u32::from(is_in(key)));
        (0..self.model.keys.len()).filter(move |key| (bits >> key) & 1 == 1)
    }

    pub(super) fn seen_in(&self, page: &Scanned, key: usize) -> Seen {
        let Key { token, routed, .. } = &self.model.keys[key];
        let is_doubtful =
            self.life.repair.covers(*token) || page.wounds.iter().any(|wound| wound.tokens().contains(*token));
        let value = match page.entries.iter().find(|entry| entry.routed == routed) {
            _ if page.unreadable.iter().any(|(_, other)| other == routed) => return Seen { value: None, is_doubtful },
            None => Value::Absent,
            Some(entry) if page.scan.whole => self.model.value_of(entry.object.as_ref()),
            Some(entry) if entry.purge_at != 0 => Value::Tombstone(entry.purge_at),
            // A listing has only names, so any live value is right.
            Some(_) => {
                self.model.allowed(key).find(|value| matches!(value, Value::Live(_))).unwrap_or(Value::Live(u64::MAX))
            }
        };
        Seen { value: Some(value), is_doubtful }
    }

    pub(super) fn check_page(&self, page: &Scanned) {
        let reader = match &page.scan {
            Scan { keyspace: Some(_), .. } => "listing",
            Scan { since: Some(_), .. } => "scan by cursor",
            Scan { among: Some(_), .. } => "scan of a keyspace",
            Scan { .. } => "scan",
        };
        for key in self.keys_in(page) {
            let seen = self.seen_in(page, key);
            let is_logged = self.model.keys[key].is_logged || self.model.pending_write(key).is_some();
            let may_lack = page.scan.since.is_some_and(|since| !is_logged || self.model.last_write(key) <= since);
            if !(may_lack && seen.value == Some(Value::Absent)) {
                self.check(reader, key, seen);
            }
        }
    }

    pub(super) fn check_exported_page(&self, page: &ExportedPage) {
        let (vnode, is_small, mut copied) = ((page.tag / 2) as u8, page.tag % 2 == 1, Copied::default());
        copied.add_page(page);
        let is_covered = |key: &Key| {
            key.vnode == vnode && (key.is_small || !is_small) && page.next.is_none_or(|next| key.token < next)
        };
        self.check_copy("export", &copied, page.checkpoint, is_covered);
    }

    /// A copy must have each covered key, unless its token was written after the record `upto`.
    pub(super) fn check_copy(&self, reader: &str, copied: &Copied, upto: Lsn, is_covered: impl Fn(&Key) -> bool) {
        let keys = &self.model.keys;
        let later: Vec<Token> =
            (0..keys.len()).filter(|key| upto < self.model.last_write(*key)).map(|key| keys[key].token).collect();
        for (index, key) in keys.iter().enumerate().filter(|(_, key)| is_covered(key) && !later.contains(&key.token)) {
            let is_doubtful =
                self.life.repair.covers(key.token) || copied.omitted.iter().any(|range| range.contains(key.token));
            let value = Some(self.model.value_of(copied.objects.get(&key.routed[..])));
            self.check(reader, index, Seen { value, is_doubtful });
        }
    }
}
