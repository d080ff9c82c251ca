//! The model: the values that each key may have.

use std::collections::VecDeque;
use std::sync::LazyLock;

use bytes::Bytes;
use rondo_protocol::ring::{Token, TokenRange};
use rondo_storage::Lsn;
use rondo_storage::testing::purged_at;

use crate::dice::Dice;
use crate::history::{Setup, VNODES};

/// The name of the keyspace with a third of the keys. It is the one that gets listed and dropped.
pub(crate) const SMALL: &str = "b";
/// The name of the other keyspace, which is the one that gets compressed.
pub(crate) const LARGE: &str = "a";
/// The keys of a virtual node are among its first `2^USED_BITS` tokens.
const USED_BITS: u32 = 112;
/// The first byte of live objects. It is no version of an encoded object, so they have no purge time.
const LIVE: u8 = 0xEE;
/// The bytes that follow the version in a live object. Only a dictionary compresses them.
static FILLER: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let mut dice = Dice(0);
    (0..1 << 16).map(|_| dice.byte(256)).collect()
});

/// The object of a key. Its number is unique, and is also a tombstone's purge time.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Value {
    Absent,
    Live(u64),
    Tombstone(u64),
}

pub(crate) struct Key {
    pub(crate) token: Token,
    pub(crate) routed: Bytes,
    pub(crate) vnode: u8,
    pub(crate) is_small: bool,
    /// The values that the key may durably have. There is one, unless no read could show the outcome of a bulk change.
    pub(crate) values: Vec<Value>,
    /// The value that the running bulk change may give it.
    pub(crate) coming: Option<Value>,

    /// True if the loss of the key is accepted, so that it may have any value until one is read.
    pub(crate) is_forfeit: bool,
    /// The last durable write.
    pub(crate) lsn: Lsn,
    /// True if the store's record is certainly that of `lsn`.
    pub(crate) is_logged: bool,
}

pub(crate) struct Model {
    /// In ring order.
    pub(crate) keys: Vec<Key>,
    /// The writes that are not durable yet, each with the index of its key.
    pending: VecDeque<(Lsn, usize, Value)>,
    pub(crate) committed: Lsn,
    last_version: u64,
    /// The highest horizon so far. Tombstones up to there may have been purged.
    pub(crate) purged_upto: u64,
    /// The small keyspace was dropped after this version. Not even a doubtful read may show its earlier values.
    pub(crate) buried_upto: u64,
    object_bytes: usize,
    vnode_shift: u32,
}

impl Key {
    /// Records that the key has got `value` by other means than the log.
    pub(crate) fn change_to(&mut self, value: Value) {
        (self.values, self.coming, self.is_forfeit, self.is_logged) = (vec![value], None, false, false);
    }
}

impl Model {
    pub(crate) fn new(setup: &Setup) -> Model {
        let (vnode_shift, keys_each) = (u128::BITS - u32::from(setup.vnode_bits), setup.keys / VNODES);
        let key = |index: u8| {
            let (vnode, slot) = (index / keys_each, index % keys_each / (1 + u8::from(setup.shares_tokens)));
            let high = u128::from(vnode) << vnode_shift | (u128::from(slot) * 2 + 1) << (USED_BITS - 3);
            // Filters take their bits from the token, which is a hash in a node.
            let token = Token(high | (u128::from(Dice(high.swap_bytes() as u64).roll(u64::MAX)) * 0x1_0000_0001));
            let is_small = index % 3 == 1;
            let routed = format!("\x01\0{}k{index:02}", if is_small { SMALL } else { LARGE }).into();
            let values = vec![Value::Absent];
            Key {
                token,
                routed,
                vnode,
                is_small,
                values,
                coming: None,
                is_forfeit: false,
                lsn: Lsn(0),
                is_logged: false,
            }
        };
        let mut keys: Vec<Key> = (0..setup.keys).map(key).collect();
        keys.sort_by(|one, other| (one.token, &one.routed).cmp(&(other.token, &other.routed)));
        let (pending, committed, last_version, purged_upto, buried_upto) = Default::default();
        Model {
            keys,
            pending,
            committed,
            last_version,
            purged_upto,
            buried_upto,
            object_bytes: setup.object_bytes,
            vnode_shift,
        }
    }

    /// The tokens of the virtual nodes from `first` to `last`.
    pub(crate) fn vnodes(&self, first: u8, last: u8) -> TokenRange {
        let start = |vnode: u8| u128::from(vnode) << self.vnode_shift;
        TokenRange::new(start(first), start(last) + ((1 << self.vnode_shift) - 1))
    }

    /// The ranges that have keys. A scan of a whole ring would spend its time on the empty stripes of the memtables.
    pub(crate) fn used_ranges(&self) -> Vec<TokenRange> {
        if self.vnode_shift == USED_BITS {
            return vec![self.vnodes(0, VNODES - 1)];
        }
        let starts = (0..VNODES).map(|vnode| self.vnodes(vnode, vnode).first.0);
        starts.map(|start| TokenRange::new(start, start + ((1 << USED_BITS) - 1))).collect()
    }

    pub(crate) fn last_version(&self) -> u64 {
        self.last_version
    }

    pub(crate) fn next_version(&mut self) -> u64 {
        self.last_version += 1;
        self.last_version
    }

    pub(crate) fn object_of(&self, value: Value) -> Option<Bytes> {
        match value {
            Value::Absent => None,
            Value::Tombstone(time) => Some(Bytes::copy_from_slice(&purged_at(time))),
            Value::Live(version) => Some([&[LIVE][..], &version.to_le_bytes(), self.filler(version)].concat().into()),
        }
    }

    fn filler(&self, version: u64) -> &'static [u8] {
        &FILLER[..FILLER.len().min(self.object_bytes.saturating_mul(1 + version as usize % 3) / 2)]
    }

    /// # Panics
    /// If the object was never written like that.
    pub(crate) fn value_of(&self, object: Option<&Bytes>) -> Value {
        let Some(object) = object else { return Value::Absent };
        let number = |at: usize| u64::from_le_bytes(object[at..at + 8].try_into().expect("eight bytes"));
        if object[0] != LIVE {
            assert_eq!(object[..], purged_at(number(16)), "a garbled tombstone");
            return Value::Tombstone(number(16));
        }
        assert!(object[9..] == *self.filler(number(1)), "a garbled object");
        Value::Live(number(1))
    }

    /// A tombstone that may have been purged counts as absent.
    pub(crate) fn plain(&self, value: Value) -> Value {
        if matches!(value, Value::Tombstone(time) if time <= self.purged_upto) { Value::Absent } else { value }
    }

    pub(crate) fn is_among(&self, value: Value, values: &[Value]) -> bool {
        values.iter().any(|other| self.plain(*other) == self.plain(value))
    }

    pub(crate) fn write(&mut self, lsn: Lsn, key: usize, value: Value) {
        self.pending.push_back((lsn, key, value));
    }

    /// The last write of a key, if it is not durable yet.
    pub(crate) fn pending_write(&self, key: usize) -> Option<(Lsn, Value)> {
        self.pending.iter().rev().find(|(_, other, _)| *other == key).map(|(lsn, _, value)| (*lsn, *value))
    }

    pub(crate) fn last_write(&self, key: usize) -> Lsn {
        self.pending_write(key).map_or(self.keys[key].lsn, |(lsn, _)| lsn)
    }

    /// Records that the log is durable up to `upto`.
    pub(crate) fn commit(&mut self, upto: Lsn) {
        self.committed = upto;
        while let Some(&(lsn, key, value)) = self.pending.front().filter(|(lsn, ..)| *lsn <= upto) {
            self.pending.pop_front();
            let key = &mut self.keys[key];
            (key.values, key.lsn, key.is_logged, key.is_forfeit) = (vec![value], lsn, true, false);
        }
    }

    /// Records that a start has found the log up to `upto`, and that later writes are gone.
    pub(crate) fn recover(&mut self, upto: Lsn) {
        assert!(self.committed <= upto, "the log has lost records: it ends at {upto}, not at {}", self.committed);
        self.commit(upto);
        self.pending.clear();
    }

    /// The values that a read may return now.
    pub(crate) fn allowed(&self, key: usize) -> impl Iterator<Item = Value> {
        let (pending, Key { values, coming, .. }) = (self.pending_write(key).map(|(_, value)| value), &self.keys[key]);
        values.iter().chain(coming).copied().filter(move |_| pending.is_none()).chain(pending)
    }

    pub(crate) fn allows(&self, key: usize, value: Value) -> bool {
        let is_forfeit = self.keys[key].is_forfeit && self.pending_write(key).is_none();
        is_forfeit || self.allowed(key).any(|allowed| self.plain(allowed) == self.plain(value))
    }

    pub(crate) fn is_surely_absent(&self, key: usize) -> bool {
        !self.allows(key, Value::Live(0)) && self.allowed(key).all(|value| value == Value::Absent)
    }
}
