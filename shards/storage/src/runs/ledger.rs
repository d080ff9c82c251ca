//! Checks that a merge or a fill accounts for each record that it reads.
//!
//! The reader and the writer each keep a [`Tally`]. What was read must equal what was written plus what was left out on
//! purpose. Otherwise the output is discarded, and its range becomes a wound: earlier work may have had the same bug.

use super::RunDisk;
use super::file::writer::RunWriter;
use super::merged::Merged;
use super::state::StoreState;
use super::tally::Tally;
use crate::set_aside::unix_seconds;
use crate::wounds::Wound;
use rondo_protocol::repair::{FailedCheck, SelfCheck};
use rondo_protocol::ring::TokenRange;
use std::io;

impl<D: RunDisk> StoreState<D> {
    /// Fails unless `writer` has all that `merged` has read in `tokens` and not left out.
    pub(super) fn balance(
        &self,
        check: SelfCheck,
        tokens: TokenRange,
        merged: &Merged<D>,
        writer: &RunWriter<D>,
    ) -> io::Result<()> {
        self.require(check, tokens, merged.owed_upto(tokens.last), writer.tally())
    }

    pub(super) fn require(&self, check: SelfCheck, tokens: TokenRange, owed: Tally, written: Tally) -> io::Result<()> {
        if owed == written {
            return Ok(());
        }
        let what =
            format!("{}: {} were to be written, and {} were", check.finding(), owed.records(), written.records());
        let wound = Wound::of_store(tokens, self.run_set().upto(), None, &what, unix_seconds());
        self.findings.add_failed_check(FailedCheck { check, tokens }, Some(wound));
        Err(io::Error::other(what))
    }
}
