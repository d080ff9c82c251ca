//! Checks that each version of a register has one value, whichever copy is read.

use std::collections::HashMap;

use rondo_protocol::causality::Ballot;

use super::Violation;
use crate::registers::{Outcome, RegisterOperation};

/// Checks that the replies about each register version agree, including reads of a single copy.
///
/// Sums that were replaced within the same attempt share a version that no register ever holds. Sums are therefore
/// compared with reads, but not with each other.
pub fn check(history: &[RegisterOperation]) -> Result<(), Violation> {
    let mut read: HashMap<(usize, Ballot), Option<i64>> = HashMap::new();
    for told in history {
        if let Outcome::Holds(value, version) | Outcome::Conflict(value, version) = told.outcome {
            compare(told.key, version, *read.entry((told.key, version)).or_insert(value), value)?;
        }
    }
    for told in history {
        if let Outcome::Changed(version, sum @ Some(_)) = told.outcome
            && let Some(value) = read.get(&(told.key, version))
        {
            compare(told.key, version, *value, sum)?;
        }
    }
    Ok(())
}

fn compare(key: usize, version: Ballot, known: Option<i64>, value: Option<i64>) -> Result<(), Violation> {
    if known == value {
        return Ok(());
    }
    let what = format!("version {version:?} of register {key} is {known:?} for one client and {value:?} for another");
    Err(Violation::new("versions", what))
}

#[cfg(test)]
mod tests {
    use rondo_protocol::causality::{ActorId, Dot, Hlc};
    use rondo_protocol::now::Instant;

    use super::*;
    use crate::registers::RegisterCall;

    #[test]
    fn a_copy_that_tells_another_value_is_noticed() {
        let version = |round| Ballot { epoch: 1, dot: Dot { hlc: Hlc(round), actor: ActorId::from_u64(1) } };
        let told = |call, value, round| RegisterOperation {
            key: 0,
            call,
            ttl: None,
            started: Instant(0),
            ended: Some(Instant(1)),
            outcome: Outcome::Holds(Some(value), version(round)),
        };
        let old = [told(RegisterCall::Get, 1, 1), told(RegisterCall::Get, 2, 2), told(RegisterCall::Look, 1, 1)];
        assert_eq!(check(&old), Ok(()), "it may be old");
        assert!(check(&[told(RegisterCall::Get, 1, 1), told(RegisterCall::Look, 2, 1)]).is_err());
        let added = |sum| RegisterOperation {
            outcome: Outcome::Changed(version(1), Some(sum)),
            ..told(RegisterCall::Get, 0, 1)
        };
        assert_eq!(check(&[added(1), added(2)]), Ok(()), "one was replaced at once, and nobody has read it");
        assert!(check(&[added(2), told(RegisterCall::Look, 1, 1)]).is_err());
    }
}
