//! Sizes in a data directory.

use std::fs;
use std::path::{Path, PathBuf};

use rondo_storage::{disk_bytes, is_set_aside};

/// Lists the damaged files and directories under `path` that were set aside (renamed and kept for inspection), with
/// their disk usage in bytes, sorted by path.
pub(crate) fn set_aside_in(path: &Path) -> Vec<(PathBuf, u64)> {
    let mut found = Vec::new();
    // Unreadable entries are skipped: a running node creates and removes files.
    for file in fs::read_dir(path).into_iter().flatten().flatten() {
        let path = file.path();
        if file.file_name().to_str().is_some_and(is_set_aside) {
            let bytes = disk_bytes(&path);
            found.push((path, bytes));
        } else if file.file_type().is_ok_and(|kind| kind.is_dir()) {
            found.extend(set_aside_in(&path));
        }
    }
    found.sort();
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_set_aside_is_found_wherever_it_lies_and_not_looked_into() {
        let dir = tempfile::tempdir().expect("a directory");
        let store = dir.path().join("layout-0001/shard-000/sled-0001.damaged-7-unopenable");
        fs::create_dir_all(&store).expect("made");
        fs::write(store.join("db"), vec![1; 10_000]).expect("written");
        fs::write(store.join("db.damaged-8-twice"), "x").expect("written");
        fs::write(dir.path().join("identity.damaged-9-checksum"), "x").expect("written");
        let found = set_aside_in(dir.path());
        let names: Vec<_> = found.iter().map(|(path, _)| path.strip_prefix(dir.path()).expect("below")).collect();
        assert_eq!(
            names,
            [
                Path::new("identity.damaged-9-checksum"),
                Path::new("layout-0001/shard-000/sled-0001.damaged-7-unopenable")
            ]
        );
        assert!(found[1].1 >= 10_000, "{found:?}");
    }
}
