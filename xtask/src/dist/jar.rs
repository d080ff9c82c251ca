//! Builds the Java client with the tools of the JDK alone.

use std::fs;
use std::path::Path;
use std::process::Command;

use super::{Places, VERSION, copy, failed, replace_directory};
use crate::proc::output;

const SOURCES: &str = "client/java/src/main/java";

/// `rondo-client-VERSION.jar`, a module for Java 17. Any warning of the compiler, also about Javadoc, is an error.
pub(super) fn build(places: &Places) -> Result<(), String> {
    let (classes, package) =
        (replace_directory(&places.scratch.join("java"))?, Path::new(SOURCES).join("rondo/client"));
    let files = fs::read_dir(&package).and_then(|files| files.map(|file| Ok(file?.path())).collect());
    let files: Vec<_> = files.map_err(|error| failed(&package, &error))?;
    let mut javac = Command::new("javac");
    javac.args(["--release", "17", "-encoding", "UTF-8", "-g", "-parameters", "--module-version", VERSION]);
    javac.args(["-Xlint:all", "-Xdoclint:all/protected", "-Werror", "-J-XX:TieredStopAtLevel=1", "-d"]).arg(&classes);
    output(javac.arg(format!("{SOURCES}/module-info.java")).args(files))?;
    copy("LICENSE", classes.join("META-INF/LICENSE"), 0o644)?;
    let jar = places.artifacts.join(format!("rondo-client-{VERSION}.jar"));
    output(Command::new("jar").args(["--create", "--file"]).arg(jar).arg("-C").arg(classes).arg(".")).map(drop)
}
