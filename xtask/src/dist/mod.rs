//! `cargo xtask dist`: makes everything that a user installs, for this machine's architecture, in `target/artifacts`.

mod jar;
mod packages;
mod programs;

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use clap::{Args, ValueEnum};

use crate::proc::{output, target};

const VERSION: &str = env!("CARGO_PKG_VERSION");
const PROGRAMS: [&str; 2] = ["rondo", "rondo-loadgen"];

/// Options of `cargo xtask dist`.
#[derive(Args)]
pub struct DistOptions {
    /// How the programs are built.
    #[arg(long, default_value = "guided")]
    optimisation: Optimisation,
    /// Package the static `rondo` and `rondo-loadgen` in this directory, instead of building them.
    #[arg(long, value_name = "DIRECTORY")]
    programs: Option<PathBuf>,
    /// Make only these artifacts. By default, one whose tool is missing is left out with a warning.
    #[arg(long, value_name = "ARTIFACTS", value_delimiter = ',')]
    only: Vec<Artifact>,
}

#[derive(ValueEnum, Clone, Copy, PartialEq, Eq)]
enum Optimisation {
    /// Two builds with a benchmark in between. Needs llvm-profdata.
    Guided,
    /// One build with the profile `dist`.
    Plain,
    /// The libraries of `cargo build --release` in unoptimised programs, to test the packaging.
    Quick,
}

#[derive(ValueEnum, Clone, Copy, PartialEq, Eq)]
enum Artifact {
    Archive,
    Deb,
    Image,
    Wheel,
    Jar,
}

impl Artifact {
    fn tool(self) -> &'static str {
        match self {
            Artifact::Archive => "tar",
            Artifact::Deb => "dpkg-deb",
            Artifact::Image => "buildah",
            Artifact::Wheel => "maturin",
            Artifact::Jar => "javac",
        }
    }
}

/// The directories of one run.
struct Places {
    /// Cargo's target directory, as an absolute path.
    target: PathBuf,
    /// The programs, without debug information.
    programs: PathBuf,
    scratch: PathBuf,
    artifacts: PathBuf,
}

pub fn run(options: &DistOptions) -> Result<(), String> {
    let mut wanted = Vec::new();
    for artifact in Artifact::value_variants().iter().filter(|it| options.only.is_empty() || options.only.contains(it))
    {
        match output(Command::new(artifact.tool()).arg("--version")) {
            Ok(_) => wanted.push(*artifact),
            Err(why) if options.only.is_empty() => eprintln!("warning: an artifact is left out: {why}"),
            Err(why) => return Err(why),
        }
    }
    let root = std::path::absolute(target()).map_err(|error| error.to_string())?;
    let scratch = root.join("packaging");
    remove_scratch(&scratch)?;
    fs::create_dir_all(&scratch).map_err(|error| failed(&scratch, &error))?;
    let artifacts = replace_directory(&root.join("artifacts"))?;
    let places = Places { target: root, programs: scratch.join("programs"), scratch, artifacts };
    if wanted.iter().any(|artifact| !matches!(artifact, Artifact::Wheel | Artifact::Jar)) {
        let built = options.programs.clone().map_or_else(|| programs::build(options.optimisation), Ok)?;
        for name in PROGRAMS {
            copy(built.join(name), places.programs.join(name), 0o755)?;
            output(Command::new("strip").arg("--strip-debug").arg(places.programs.join(name)))?;
        }
    }
    for artifact in wanted {
        eprintln!("running {} …", artifact.tool());
        match artifact {
            Artifact::Archive => packages::archive(&places)?,
            Artifact::Deb => packages::deb(&places)?,
            Artifact::Image => packages::image(&places)?,
            Artifact::Wheel => packages::wheel(&places, options.optimisation)?,
            Artifact::Jar => jar::build(&places)?,
        }
    }
    write_checksums(&places.artifacts)?;
    remove_scratch(&places.scratch)
}

/// Removes the scratch directory of this run, or of one that has failed.
fn remove_scratch(scratch: &Path) -> Result<(), String> {
    packages::remove_image_store(scratch)?;
    if scratch.exists() { fs::remove_dir_all(scratch).map_err(|error| failed(scratch, &error)) } else { Ok(()) }
}

/// A quick build of all artifacts, which the second tier of tests installs.
pub fn for_tests() -> Result<(), String> {
    run(&DistOptions { optimisation: Optimisation::Quick, programs: None, only: Vec::new() })
}

fn write_checksums(directory: &Path) -> Result<(), String> {
    let entries = fs::read_dir(directory).map_err(|error| failed(directory, &error))?;
    let mut names: Vec<_> = entries.flatten().map(|entry| entry.file_name()).collect();
    names.sort();
    let sums = output(Command::new("sha256sum").args(names).current_dir(directory))?;
    print!("{}:\n{}", directory.display(), String::from_utf8_lossy(&sums));
    write(directory.join("SHA256SUMS"), &sums, 0o644)
}

/// Makes `directory` an empty directory.
fn replace_directory(directory: &Path) -> Result<PathBuf, String> {
    let removed = if directory.exists() { fs::remove_dir_all(directory) } else { Ok(()) };
    removed.and_then(|()| fs::create_dir_all(directory)).map_err(|error| failed(directory, &error))?;
    Ok(directory.to_owned())
}

fn copy(from: impl AsRef<Path>, to: PathBuf, mode: u32) -> Result<(), String> {
    write(to, &fs::read(&from).map_err(|error| failed(from.as_ref(), &error))?, mode)
}

/// Writes a new file, because the old one may be a hard link into cargo's cache. Creates missing directories.
fn write(file: PathBuf, content: &[u8], mode: u32) -> Result<(), String> {
    let _ = fs::remove_file(&file);
    let written = file.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| fs::write(&file, content));
    written
        .and_then(|()| fs::set_permissions(&file, Permissions::from_mode(mode)))
        .map_err(|error| failed(&file, &error))
}

fn failed(path: &Path, error: &std::io::Error) -> String {
    format!("{}: {error}", path.display())
}
