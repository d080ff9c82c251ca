//! The checks that a node makes of its own data, and the report of one that has failed.

use crate::ring::TokenRange;

/// A comparison of two things that agree unless rondo has a bug, or the hardware has corrupted data unnoticed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SelfCheck {
    /// A merge of runs accounts for each record that it reads.
    Merge,
    /// A fill accounts for each record that it reads.
    Fill,
    /// A cached object equals the one in the runs.
    Cache,
    /// The runs are in order at a start.
    RunOrder,
    /// A cached Merkle tree leaf equals the digest of the stored objects.
    Digest,
    /// A comparison brings no object that a cursor has covered.
    Cursor,
    /// A sampled get finds no object that a cursor has covered.
    Cover,
}

/// A self-check that has failed for the data in `tokens`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FailedCheck {
    pub check: SelfCheck,
    pub tokens: TokenRange,
}

impl SelfCheck {
    pub const COUNT: usize = SelfCheck::Cover as usize + 1;

    /// The name in logs and metrics.
    pub const fn word(self) -> &'static str {
        match self {
            SelfCheck::Merge => "merge",
            SelfCheck::Fill => "fill",
            SelfCheck::Cache => "cache",
            SelfCheck::RunOrder => "run-order",
            SelfCheck::Digest => "digest",
            SelfCheck::Cursor => "cursor",
            SelfCheck::Cover => "cover",
        }
    }

    /// What a failure has shown, for the operator.
    pub fn finding(self) -> &'static str {
        match self {
            SelfCheck::Merge => "a compaction did not account for all records that it read",
            SelfCheck::Fill => "a fill did not account for all records that it read",
            SelfCheck::Cache => "a cached object differs from the stored one",
            SelfCheck::RunOrder => "the data files are out of order",
            SelfCheck::Digest => "the stored objects differ from their cached digest, although none was written",
            SelfCheck::Cursor => "a comparison has found a write that repair had recorded as received",
            SelfCheck::Cover => "a sampled get has found a write that repair had recorded as received",
        }
    }

    /// True if the check tests a cursor, and not the store.
    pub(crate) fn tests_cursor(self) -> bool {
        match self {
            SelfCheck::Cursor | SelfCheck::Cover => true,
            SelfCheck::Merge | SelfCheck::Fill | SelfCheck::Cache | SelfCheck::RunOrder | SelfCheck::Digest => false,
        }
    }
}
