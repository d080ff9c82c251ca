//! Builds the release programs with profile-guided optimisation: an instrumented build runs a benchmark, and the final
//! build uses the profile. This saves a tenth of the CPU per request.
//!
//! Code that the benchmark does not run is treated as cold and gets slower, so the benchmark must cover all common
//! operations.

use std::env;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::bench;
use crate::proc::{output, target};

/// Builds `target/dist/rondo` and `target/dist/rondo-loadgen`.
pub fn run() -> Result<(), String> {
    let llvm_profdata = llvm_profdata()?;
    let directory = std::path::absolute(target().join("profile")).map_err(|error| error.to_string())?;
    let profile = directory.join("rondo.profdata");
    eprintln!("building programs that count what they run …");
    compile(&format!("-Cprofile-generate={}", directory.display()))?;
    // Discard the profile data of build scripts and of earlier benchmarks.
    if directory.exists() {
        fs::remove_dir_all(&directory).map_err(|error| format!("{}: {error}", directory.display()))?;
    }
    bench::exercise::run()?;
    let counts = files_in(&directory)?;
    output(Command::new(llvm_profdata).args(["merge", "-o"]).arg(&profile).args(counts))?;
    eprintln!("building the programs …");
    compile(&format!("-Cprofile-use={}", profile.display()))
}

/// Finds `llvm-profdata`, which merges the profile data. It must match the compiler's LLVM version. For toolchains that
/// do not come from rustup, set `LLVM_PROFDATA`.
fn llvm_profdata() -> Result<PathBuf, String> {
    if let Some(named) = env::var_os("LLVM_PROFDATA") {
        // Try it now, to fail before the first build.
        return output(Command::new(&named).args(["merge", "--version"])).map(|_| named.into());
    }
    let printed = output(Command::new("rustc").args(["--print", "target-libdir"]))?;
    let libraries = PathBuf::from(String::from_utf8_lossy(&printed).trim());
    let program = libraries.with_file_name("bin").join("llvm-profdata");
    match program.exists() {
        true => Ok(program),
        false => Err(format!(
            "{} is missing: install it with `rustup component add llvm-tools`, or name one in LLVM_PROFDATA",
            program.display()
        )),
    }
}

fn files_in(directory: &Path) -> Result<Vec<PathBuf>, String> {
    let entries = fs::read_dir(directory).map_err(|error| format!("{}: {error}", directory.display()))?;
    entries.map(|entry| entry.map(|entry| entry.path()).map_err(|error| error.to_string())).collect()
}

/// Builds the programs with this compiler flag appended to the user's `RUSTFLAGS`.
fn compile(flag: &str) -> Result<(), String> {
    let said = env::var("RUSTFLAGS").unwrap_or_default();
    let flags: Vec<&str> = said.split_whitespace().chain([flag]).collect();
    // This variable separates flags with 0x1f, so paths may contain spaces.
    bench::build(&[("CARGO_ENCODED_RUSTFLAGS", &flags.join("\u{1f}"))])
}
