//! Checks that `cargo build --workspace` compiles no planted bugs into the node.

use crate::proc::{cargo, output};

pub fn check() -> Result<(), String> {
    if with_planted_bugs("normal,build,dev")?.is_empty() {
        return Err("the check does not see the feature `planted` in the build of the tests".to_owned());
    }
    match with_planted_bugs("normal,build")?.first() {
        None => Ok(()),
        Some(package) => Err(format!(
            "`cargo build --workspace` plants bugs in {package}; `cargo tree --workspace -e features -i {package}` shows why"
        )),
    }
}

/// The packages that get the feature `planted` through these kinds of dependencies.
fn with_planted_bugs(edges: &str) -> Result<Vec<String>, String> {
    let tree = output(cargo().args(["tree", "--workspace", "--prefix=none", "--format={p} {f}", "--edges", edges]))?;
    let tree = String::from_utf8_lossy(&tree);
    let planted = tree.lines().filter(|line| line.split([' ', ',']).any(|word| word == "planted"));
    Ok(planted.filter_map(|line| line.split(' ').next()).map(str::to_owned).collect())
}
