//! Finds, in the history of terms, the time at which the data of a former primary and of the current one parted.
//!
//! ```text
//! term 0   A ────────────┬──── A's unsent writes
//! term 1                 ╰─ B, promoted ────────┬
//! term 2                                        ╰─ C, by a switch ────►
//!                        ▲ A has seen what C has up to here
//! ```
//! The start of the current term is too late: C also has the writes of term 1, and A has seen none of them.
//!
//! A history does not say from which term a promoted site had copied. After an earlier promotion, the current primary may
//! therefore descend from a second standby, and have writes of any age that the former primary never got.

use super::limits::TERMS_MAX;
use crate::causality::Hlc;
use crate::topology::Topology;
use crate::topology::history::{SiteHistory, Term, TermCause};

/// The time up to which `former` has seen each write that `primary` has. It is 0 if nothing proves a later time.
///
/// `terms` are those of the primary's history.
pub(super) fn shared_until(former: &Topology, primary: &Topology, SiteHistory { terms, .. }: &SiteHistory) -> Hlc {
    let own = former.term();
    let Some(index) = terms.iter().position(|term| term.is(&own)) else { return Hlc(0) };
    let (shared, later) = terms.split_at(index + 1);
    let has_copied_own_term = primary.site.promotion.is_some_and(|promotion| {
        promotion.former == own.primary
            && shared[index].began <= promotion.as_of
            && later.iter().all(|term| term.primary != own.primary)
    });
    if has_copied_own_term {
        return primary.site.writes_from;
    }
    match later.first() {
        Some(next) if terms.len() < TERMS_MAX && has_lost_nothing(shared) && are_takeovers(later) => {
            next.began.min(primary.site.writes_from)
        }
        Some(_) | None => Hlc(0),
    }
}

/// True if the primary of the last of `terms` has had all writes of the others.
fn has_lost_nothing(terms: &[Term]) -> bool {
    (0..).zip(terms).all(|(number, term)| term.number == number && (number == 0 || term.cause == TermCause::Switch))
}

/// True if all writes of `terms` are later than the start of the first, which has replaced a lost primary.
///
/// A primary that resumes may have written before its new term. A term is out of order if a wrong clock has dated it.
fn are_takeovers(terms: &[Term]) -> bool {
    terms.first().is_some_and(|term| term.cause == TermCause::Promotion)
        && terms.iter().all(|term| matches!(term.cause, TermCause::Promotion | TermCause::Switch))
        && terms.is_sorted_by_key(|term| term.began)
}
