//! Checks that all replicas converge and that no hints remain.
//!
//! After the faults have ended and anti-entropy has run, all replicas of a key hold identical bytes. All hints have
//! been handed off and deleted.

use super::{Copy, Evidence, Violation};
use crate::history::Key;
use rondo_protocol::object::EncodedObject;

/// Compares the final copies of all nodes.
pub fn check(evidence: &Evidence<'_>) -> Result<(), Violation> {
    for key in evidence.history.keys() {
        let copies: Vec<&Copy> = evidence.copies.iter().filter(|copy| copy.key == key).collect();
        check_equal(key, &copies)?;
        if let Some(copy) = copies.iter().find(|copy| !copy.is_replica && copy.object.is_some()) {
            return Err(broken(format!("{} still keeps {key} for others", copy.node)));
        }
    }
    Ok(())
}

fn check_equal(key: Key, copies: &[&Copy]) -> Result<(), Violation> {
    let mut replicas = copies.iter().filter(|copy| copy.is_replica);
    let Some(first) = replicas.next() else { return Ok(()) };
    match replicas.find(|other| other.object != first.object) {
        Some(other) => {
            let (one, two) = (describe(first), describe(other));
            Err(broken(format!("after healing {} has {one} of {key}, and {} has {two}", first.node, other.node)))
        }
        None => Ok(()),
    }
}

fn describe(copy: &Copy) -> String {
    let dots = |object: &EncodedObject| object.siblings().map(|sibling| sibling.dot).collect::<Vec<_>>();
    copy.object
        .as_ref()
        .map_or("nothing".to_owned(), |object| format!("{:?} (seen: {:?})", dots(object), object.seen()))
}

fn broken(what: String) -> Violation {
    Violation::new("convergence", what)
}
