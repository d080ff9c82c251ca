//! Builds the Go programs of benchmarks. They use the Go client of this repository, and libraries from Debian.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::proc::output;

/// The directory in which Debian installs Go libraries.
const DEBIAN_GOPATH: &str = "/usr/share/gocode";

/// Vets `sources`, and builds them in `directory`. `libraries` are import paths, each with its Debian package.
pub fn build(directory: &Path, sources: &[String], libraries: &[(&str, &str)]) -> Result<PathBuf, String> {
    let missing = libraries.iter().filter(|(path, _)| !Path::new(DEBIAN_GOPATH).join("src").join(path).is_dir());
    let missing: Vec<&str> = missing.map(|(_, package)| *package).collect();
    if !missing.is_empty() {
        return Err(format!("install {}", missing.join(" and ")));
    }
    let (module, program) = (directory.join("src/rondo.example/rondo.git/client"), directory.join("program"));
    fs::create_dir_all(&module).map_err(|error| format!("{}: {error}", module.display()))?;
    output(Command::new("cp").args(["-r", "client/go"]).arg(module))?;
    let go = |verb| {
        let mut go = Command::new("go");
        // Debian's libraries are packaged for a build without modules.
        go.envs([("GO111MODULE", "off"), ("CGO_ENABLED", "0")]);
        go.env("GOPATH", format!("{}:{DEBIAN_GOPATH}", directory.display())).arg(verb);
        go
    };
    output(go("vet").args(sources))?;
    output(go("build").arg("-o").arg(&program).args(sources))?;
    Ok(program)
}
