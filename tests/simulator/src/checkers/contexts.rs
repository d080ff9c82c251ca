//! Checks that the context in the reply to a write covers no value that its client has not seen.
//!
//! The client has seen its own value. Each other value that the context covers must be gone already: replaced by a
//! write that the reply knows of, or expired. [`super::siblings`] checks the same for the contexts of reads.

use super::siblings::in_view;
use super::{Evidence, Violation, expiry};
use crate::history::Outcome;

/// Checks every acknowledged put and delete of the siblings keyspace.
pub fn check(evidence: &Evidence<'_>) -> Result<(), Violation> {
    for key in evidence.history.keys().into_iter().filter(|key| !key.lww) {
        let views: Vec<_> = evidence.dots.of_key(key).map(|(dot, birth)| (dot, in_view(evidence, birth))).collect();
        for (id, write) in evidence.history.of_key(key) {
            let Outcome::Written { seen, .. } = &write.outcome else { continue };
            if !evidence.dots.of_write(key, id).any(|(dot, _)| seen.covers(dot)) {
                return Err(broken(format!("{id} on {key} got a context that lacks its own write")));
            }
            let is_known = |dot| seen.covers(dot) || seen.exceptions().any(|unseen| unseen == dot);
            let known: Vec<_> = views.iter().filter(|(dot, _)| is_known(*dot)).collect();
            for (dot, birth) in evidence.dots.of_key(key) {
                if birth.tombstone || birth.writer == id || !seen.covers(dot) {
                    continue;
                }
                let is_gone = known.iter().any(|(_, view)| view.covers(dot))
                    || expiry::may_be_over(evidence, birth, write)
                    || evidence.buried_by(key, dot, write.ended.unwrap_or(write.started)).is_some();
                if !is_gone {
                    let writer = birth.writer;
                    return Err(broken(format!(
                        "{id} on {key} got a context that covers the unseen value of {writer}"
                    )));
                }
            }
        }
    }
    Ok(())
}

fn broken(what: String) -> Violation {
    Violation::new("contexts", what)
}
