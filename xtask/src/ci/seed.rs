//! Derives the first seed of a run from the commit, so that each change meets new seeds and a run can be repeated.

use std::process::Command;

use crate::proc::output;

/// The first seed of sources without a repository.
const WITHOUT_COMMIT: u64 = 1;

/// The first 32 bits of the hash of the commit's tree. A new message or parent does not change them, so a failure
/// cannot be shaken off by amending the commit.
pub fn of_commit() -> u64 {
    let printed = output(Command::new("git").args(["rev-parse", "HEAD^{tree}"]));
    printed.and_then(|hash| of_hash(&String::from_utf8_lossy(&hash))).unwrap_or_else(|why| {
        println!("the commit is unknown, so seeds begin at {WITHOUT_COMMIT}: {why}");
        WITHOUT_COMMIT
    })
}

fn of_hash(hash: &str) -> Result<u64, String> {
    let seed = hash.get(..8).and_then(|digits| u64::from_str_radix(digits, 16).ok());
    seed.ok_or_else(|| format!("git printed {hash:?} instead of a hash"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_seed_is_the_beginning_of_the_hash() {
        assert_eq!(of_hash("4b825dc642cb6eb9a060e54bf8d69288fbee4904\n"), Ok(0x4b82_5dc6));
        assert!(of_hash("HEAD^{tree}\n").is_err() && of_hash("").is_err());
    }
}
