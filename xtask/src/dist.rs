//! Builds the programs for a release, in two steps: the compiler learns from a benchmark which code runs most, and then arranges all code for
//! that. The gain is a tenth of the CPU of a request.
//!
//! Code that the benchmark does not run is taken for rare, and gets slower. So the benchmark has to ask for everything that users do often.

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
    // The programs that cargo has run for the build have counted, too, and so has an earlier benchmark.
    if directory.exists() {
        fs::remove_dir_all(&directory).map_err(|error| format!("{}: {error}", directory.display()))?;
    }
    bench::exercise::run()?;
    let counts = files_in(&directory)?;
    output(Command::new(llvm_profdata).args(["merge", "-o"]).arg(&profile).args(counts))?;
    eprintln!("building the programs …");
    compile(&format!("-Cprofile-use={}", profile.display()))
}

/// The program that adds up what the others have counted. It has to be of the same LLVM as the compiler. Toolchains that do not come
/// from rustup name theirs in `LLVM_PROFDATA`.
fn llvm_profdata() -> Result<PathBuf, String> {
    if let Some(named) = env::var_os("LLVM_PROFDATA") {
        // Tried now, and not after the first build.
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

/// Builds the programs with this flag for the compiler, behind those of the user's `RUSTFLAGS`.
fn compile(flag: &str) -> Result<(), String> {
    let said = env::var("RUSTFLAGS").unwrap_or_default();
    let flags: Vec<&str> = said.split_whitespace().chain([flag]).collect();
    // This variable separates flags by a character that no path has.
    bench::build(&[("CARGO_ENCODED_RUSTFLAGS", &flags.join("\u{1f}"))])
}
