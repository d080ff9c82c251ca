//! Finds a Python interpreter with the packages listed in `.ci/requirements.txt`.

use std::path::Path;
use std::process::{Command, Stdio};

use super::skip;

/// Returns a command for a Python that can import `module`: the one installed by `.ci/run` if it exists, or else the
/// system's. If the import fails, reports the test as skipped and returns `None`.
pub fn python_with(module: &str) -> Option<Command> {
    let of_ci = concat!(env!("CARGO_MANIFEST_DIR"), "/target/tools/bin/python3");
    let python = if Path::new(of_ci).exists() { of_ci } else { "python3" };
    let mut import = Command::new(python);
    // Run outside the repository, because inside it Python would mistake the directory `redis` for a module.
    import.args(["-c", &format!("import {module}")]).current_dir("/").stderr(Stdio::null());
    let import = import.status();
    if import.is_ok_and(|status| status.success()) {
        return Some(Command::new(python));
    }
    skip(&format!("{module}: Python does not have it"));
    None
}
