//! Passes failed self-checks to the core, and logs those that the core reports. `protocol/src/repair/self_checks.rs`
//! describes the response.

use rondo_protocol::Event;
use rondo_protocol::now::Now;
use rondo_protocol::repair::{FailedCheck, SelfCheck};
use rondo_protocol::ring::TokenRange;
use rondo_storage::{Wound, WoundCause};

use super::Shard;
use crate::output::Outputs;
use crate::store::wounds::notify_loss;

impl Shard {
    /// Reports that a self-check of the store has failed in `tokens`. The shard logs and counts it, drops the cursors
    /// and cached digests of those virtual nodes, compares them with the other replicas, and shows a trouble.
    ///
    /// The caller records the wound, before or after this call. Like [`Shard::handle`], it must not be called while an
    /// effect is performed.
    pub fn on_check_failed(&mut self, now: Now, check: SelfCheck, tokens: TokenRange, out: &mut Outputs) {
        let failed = FailedCheck { check, tokens };
        match self.log.is_sealing() {
            true => self.log_failed_check(failed),
            false => self.handle(now, Event::CheckFailed(failed), out),
        }
    }

    /// Performs [`rondo_protocol::Effect::CheckFailed`].
    #[cold]
    pub(super) fn record_failed_check(&mut self, now: Now, failed: FailedCheck) {
        self.log_failed_check(failed);
        if failed.check == SelfCheck::Digest {
            let wound = Wound {
                from: failed.tokens.first,
                to: failed.tokens.last,
                upto: self.store.committed_lsn(),
                keys: None,
                cause: WoundCause::StoreRot,
                what: failed.check.finding().to_owned(),
                found_at_unix: now.wall.millis() / 1000,
            };
            self.store.add_wounds([wound]);
            notify_loss(self.index, 1, &self.store, &mut self.core);
        }
    }

    pub(super) fn save_suspected_range(&mut self, is_stopping: bool) {
        if let Some(job) = self.suspected.update(self.core.suspected(), is_stopping) {
            self.run_on_store(job);
        }
    }

    fn log_failed_check(&self, FailedCheck { check, tokens }: FailedCheck) {
        tracing::error!(
            shard = self.index.0,
            check = check.word(),
            tokens = format!("{:032x}..{:032x}", tokens.first, tokens.last),
            finding = check.finding(),
            "a self-check has failed; these keys are compared with their other replicas"
        );
    }
}
