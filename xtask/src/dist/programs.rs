//! Builds `rondo` and `rondo-loadgen` as static programs, which run on any distribution.
//!
//! With profile-guided optimisation, an instrumented build runs a benchmark, and the final build uses the profile. This
//! saves a tenth of the CPU per request. Code that the benchmark does not run is treated as cold and gets slower, so
//! the benchmark must cover all common operations.

use std::env;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::{Optimisation, PROGRAMS, copy, replace_directory};
use crate::bench;
use crate::proc::{cargo, dist, output, target};

/// Returns the directory with the programs. Except for a quick build, they are also copied to `target/dist`, where the
/// benchmarks find them.
pub(super) fn build(optimisation: Optimisation) -> Result<PathBuf, String> {
    match optimisation {
        Optimisation::Quick => compile("release", Some("-Copt-level=1")),
        Optimisation::Plain => compile("dist", None),
        Optimisation::Guided => build_guided(),
    }
}

fn build_guided() -> Result<PathBuf, String> {
    let llvm_profdata = llvm_profdata()?;
    let directory = std::path::absolute(target().join("profile")).map_err(|error| error.to_string())?;
    let profile = directory.join("rondo.profdata");
    eprintln!("building programs that count what they run …");
    compile("dist", Some(&format!("-Cprofile-generate={}", directory.display())))?;
    replace_directory(&directory)?;
    bench::exercise::run()?;
    let counts = files_in(&directory)?;
    output(Command::new(llvm_profdata).args(["merge", "-o"]).arg(&profile).args(counts))?;
    compile("dist", Some(&format!("-Cprofile-use={}", profile.display())))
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
            "{} is missing: run `rustup component add llvm-tools`, set LLVM_PROFDATA, or use --optimisation plain",
            program.display()
        )),
    }
}

fn files_in(directory: &Path) -> Result<Vec<PathBuf>, String> {
    let entries = fs::read_dir(directory).map_err(|error| format!("{}: {error}", directory.display()))?;
    entries.map(|entry| entry.map(|entry| entry.path()).map_err(|error| error.to_string())).collect()
}

/// Builds the programs with the user's `RUSTFLAGS` and `flag`.
fn compile(profile: &str, flag: Option<&str>) -> Result<PathBuf, String> {
    eprintln!("building the programs …");
    let given = env::var("RUSTFLAGS").unwrap_or_default();
    let flags: Vec<&str> = given.split_whitespace().chain(["-Ctarget-feature=+crt-static"]).chain(flag).collect();
    // With an explicit target the flags do not apply to procedural macros, which cannot be static.
    let triple = format!("{}-unknown-linux-gnu", env::consts::ARCH);
    let mut build = cargo();
    build.args(["build", "--quiet", "--locked", "--profile", profile, "--target", &triple]);
    // This variable separates flags with 0x1f, so paths may contain spaces.
    build.args(PROGRAMS.map(|name| format!("--package={name}"))).env("CARGO_ENCODED_RUSTFLAGS", flags.join("\u{1f}"));
    output(&mut build)?;
    let built = target().join(triple).join(profile);
    if profile == "dist" {
        PROGRAMS.iter().try_for_each(|name| copy(built.join(name), dist(name), 0o755))?;
    }
    Ok(built)
}
