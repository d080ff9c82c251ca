//! Hides optional programs from the tests that must pass on any machine.

use std::path::{Path, absolute};
use std::{env, fs, io};

use crate::proc::target;

/// The programs that the first tier may start. Every Linux distribution has them.
const PROGRAMS: &[&str] = &[
    "bash", "cat", "chown", "cp", "cut", "date", "dd", "env", "find", "grep", "head", "kill", "ls", "mkdir", "mount",
    "mv", "nice", "nohup", "prlimit", "rm", "setsid", "sh", "sleep", "tail", "timeout", "touch", "tr", "true",
    "truncate", "umount", "unshare", "wc",
];

/// The further programs of the slow tests, which also unpack the released versions.
pub const OF_SLOW_TESTS: &[&str] = &["chmod", "rmdir", "sed", "seq", "sort", "sync", "tar", "xz"];

/// A cargo setting that runs tests with only [`PROGRAMS`] and `further` in their `PATH`. The compiler keeps the full
/// `PATH`.
pub fn runner(further: &[&str]) -> io::Result<String> {
    let directory = absolute(target().join("base-tools"))?;
    match fs::remove_dir_all(&directory) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        Ok(()) | Err(_) => fs::create_dir_all(&directory)?,
    }
    let path = env::var_os("PATH").unwrap_or_default();
    for name in PROGRAMS.iter().chain(further) {
        if let Some(program) = env::split_paths(&path).map(|entry| entry.join(name)).find(|file| Path::is_file(file)) {
            std::os::unix::fs::symlink(program, directory.join(name))?;
        }
    }
    let path = toml::Value::from(format!("PATH={}", directory.display()));
    Ok(format!("target.'cfg(unix)'.runner = ['env', {path}]"))
}
