//! The failed self-checks of a shard: their counts, and how long they remain a trouble.
//!
//! ```text
//! none ──a check fails──► open ──an operator requests a recheck──► rechecking ──all is compared──► none
//!                          ▲                                           │
//!                          ╰──a check fails; a comparison is skipped, refuses objects or is cancelled
//! ```

use super::kinds::{FailedCheck, SelfCheck};
use crate::ring::TokenRange;

#[derive(Debug, Default)]
pub(crate) struct FailedChecks {
    /// The failures of the current event, which are handled when it ends.
    pub(crate) queued: Vec<FailedCheck>,
    pub(crate) counts: [u64; SelfCheck::COUNT],
    suspicion: Suspicion,
}

/// Each range spans the tokens of all failures since the last clean recheck.
#[derive(Clone, Copy, Debug, Default)]
enum Suspicion {
    #[default]
    None,
    Open(TokenRange),
    /// `incomplete` is [`AuditTally::incomplete`] at the time of the request.
    Rechecking {
        tokens: TokenRange,
        incomplete: u64,
    },
}

/// The state of a shard's requested comparisons.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AuditTally {
    pub(crate) pending: usize,
    /// The comparisons since the start that were skipped, or have refused objects.
    pub(crate) incomplete: u64,
}

impl FailedChecks {
    pub(crate) fn suspect(&mut self, tokens: TokenRange, audits: AuditTally) {
        let known = self.suspected(audits).unwrap_or(tokens);
        let (first, last) = (known.first.min(tokens.first), known.last.max(tokens.last));
        self.suspicion = Suspicion::Open(TokenRange { first, last });
    }

    /// Call it before the comparisons of the recheck are requested.
    pub(crate) fn begin_recheck(&mut self, audits: AuditTally) {
        let rechecking = |tokens| Suspicion::Rechecking { tokens, incomplete: audits.incomplete };
        self.suspicion = self.suspected(audits).map_or(Suspicion::None, rechecking);
    }

    /// Keeps the outcome of a recheck that has ended. Call it before other comparisons are requested.
    pub(crate) fn settle_recheck(&mut self, audits: AuditTally) {
        if audits.pending == 0 {
            self.cancel_recheck(audits);
        }
    }

    /// Call it before the pending comparisons are cancelled.
    pub(crate) fn cancel_recheck(&mut self, audits: AuditTally) {
        self.suspicion = self.suspected(audits).map_or(Suspicion::None, Suspicion::Open);
    }

    /// The tokens in which checks have failed since the last clean recheck.
    pub(crate) fn suspected(&self, audits: AuditTally) -> Option<TokenRange> {
        match self.suspicion {
            Suspicion::None => None,
            Suspicion::Open(tokens) => Some(tokens),
            Suspicion::Rechecking { tokens, incomplete } => {
                (0 < audits.pending || incomplete != audits.incomplete).then_some(tokens)
            }
        }
    }
}
