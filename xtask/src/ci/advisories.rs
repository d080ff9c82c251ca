//! Checks the dependencies against the advisories of RustSec, with cargo-audit. It downloads no database.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The variable that names a clone of the database.
const DATABASE_VARIABLE: &str = "RONDO_ADVISORIES";
/// The reason for a skip, which `--deny-skips` allows.
pub const NO_DATABASE: &str = "no database of advisories";
const LOCK_FILES: [&str; 2] = ["Cargo.lock", "client/python/Cargo.lock"];
/// The advisories whose code rondo does not reach. SECURITY.md gives the reason for each.
const UNREACHED: [&str; 3] = ["RUSTSEC-2025-0167", "RUSTSEC-2026-0284", "RUSTSEC-2026-0291"];

/// Fails on a vulnerability, and on code that is unsound. A package without a maintainer is only listed.
pub fn check() -> Result<(), String> {
    let Some(database) = std::env::var_os(DATABASE_VARIABLE).map(PathBuf::from) else {
        println!("SKIPPED {NO_DATABASE}: set {DATABASE_VARIABLE} to a clone of RustSec's advisory-db");
        return Ok(());
    };
    if !database.join("crates").is_dir() {
        return Err(format!("{DATABASE_VARIABLE} names {}, which is no clone of advisory-db", database.display()));
    }
    LOCK_FILES.iter().try_for_each(|lock_file| audit(lock_file, &database))
}

fn audit(lock_file: &str, database: &Path) -> Result<(), String> {
    let mut command = Command::new("cargo-audit");
    command.args(["audit", "--no-fetch", "--deny=unsound", "--file", lock_file, "--db"]).arg(database);
    match command.args(UNREACHED.map(|id| format!("--ignore={id}"))).status() {
        Ok(status) if status.success() => Ok(()),
        Ok(_) => Err(format!("{lock_file} has a package with an advisory, or cargo-audit has failed: see above")),
        Err(error) if error.kind() == ErrorKind::NotFound => {
            println!("SKIPPED {lock_file}: cargo-audit is not installed");
            Ok(())
        }
        Err(error) => Err(format!("cannot start cargo-audit: {error}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_ignored_advisory_has_a_published_reason() {
        assert!(UNREACHED.iter().all(|id| include_str!("../../../SECURITY.md").contains(id)));
    }
}
