//! The count and a checksum of a set of records.

use crate::record::Lsn;
use rondo_protocol::ring::Token;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Tally {
    records: u64,
    /// A sum over tokens and LSNs, which reveals a record that stands in for another one.
    sum: u64,
}

impl Tally {
    #[inline]
    pub(super) fn add(&mut self, token: Token, lsn: Lsn) {
        self.records = self.records.wrapping_add(1);
        self.sum = self.sum.wrapping_add(term(token, lsn));
    }

    #[inline]
    pub(super) fn remove(&mut self, token: Token, lsn: Lsn) {
        self.records = self.records.wrapping_sub(1);
        self.sum = self.sum.wrapping_sub(term(token, lsn));
    }

    pub(super) fn records(self) -> u64 {
        self.records
    }
}

#[inline]
fn term(token: Token, lsn: Lsn) -> u64 {
    (token.0 >> u64::BITS) as u64 ^ token.0 as u64 ^ lsn.0
}
