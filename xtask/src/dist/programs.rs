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
        Optimisation::Quick => link_release_libraries(),
        Optimisation::Plain => compile(None),
        Optimisation::Guided => build_guided(),
    }
}

fn build_guided() -> Result<PathBuf, String> {
    let llvm_profdata = llvm_profdata()?;
    let directory = std::path::absolute(target().join("profile")).map_err(|error| error.to_string())?;
    let profile = directory.join("rondo.profdata");
    eprintln!("building programs that count what they run …");
    compile(Some(&format!("-Cprofile-generate={}", directory.display())))?;
    replace_directory(&directory)?;
    bench::exercise::run()?;
    let counts = files_in(&directory)?;
    output(Command::new(llvm_profdata).args(["merge", "-o"]).arg(&profile).args(counts))?;
    compile(Some(&format!("-Cprofile-use={}", profile.display())))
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

/// Builds the programs with the profile `dist`, the user's `RUSTFLAGS` and `flag`.
fn compile(flag: Option<&str>) -> Result<PathBuf, String> {
    let given = env::var("RUSTFLAGS").unwrap_or_default();
    let flags: Vec<&str> = given.split_whitespace().chain(flag).collect();
    // With an explicit target the flags do not apply to build scripts and procedural macros.
    let triple = format!("{}-unknown-linux-gnu", env::consts::ARCH);
    let mut build = static_build();
    // This variable separates flags with 0x1f, so paths may contain spaces.
    output(build.args(["--profile=dist", "--target", &triple]).env("CARGO_ENCODED_RUSTFLAGS", flags.join("\u{1f}")))?;
    let built = target().join(triple).join("dist");
    PROGRAMS.iter().try_for_each(|name| copy(built.join(name), dist(name), 0o755))?;
    Ok(built)
}

/// Compiles only the crates of the programs themselves, and takes all libraries from `cargo build --release`.
///
/// Cargo does not know that the programs are linked differently. Their own level of optimisation gives them their own
/// entries in its cache, and their own target directory leaves `target/release/rondo` as it is.
fn link_release_libraries() -> Result<PathBuf, String> {
    let (mut build, directory) = (static_build(), target().join("static"));
    build.args(PROGRAMS.map(|name| format!("--config=profile.release.package.{name}.opt-level=0")));
    output(build.args(["--release", "--target-dir"]).arg(&directory).env("CARGO_BUILD_BUILD_DIR", target()))?;
    Ok(directory.join("release"))
}

fn static_build() -> Command {
    eprintln!("building the programs …");
    let mut build = cargo();
    build.args(["build", "--quiet", "--locked"]).args(PROGRAMS.map(|name| format!("--package={name}")));
    build.env("RUSTC_WRAPPER", concat!(env!("CARGO_MANIFEST_DIR"), "/link-statically"));
    build
}
