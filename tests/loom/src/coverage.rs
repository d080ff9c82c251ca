//! Checks that each file whose atomics order memory has a model, or a reason for having none.

use std::fs;
use std::path::Path;

const PRODUCT: [&str; 5] = ["client", "loadgen", "protocol", "shards", "src"];
const ORDERING: [&str; 7] =
    ["Ordering::Acquire", "Ordering::Release", "AcqRel", "SeqCst", "compare_exchange", "fetch_update", "try_update"];

/// The files without a model. Each of their flags is correct with any ordering.
const WITHOUT_MODEL: [&str; 16] = [
    // They poll a flag that cancels the work. The model `job_state` covers what that flag publishes.
    "shards/driver/src/jobs.rs",
    "shards/storage/src/backup/copy.rs",
    "shards/storage/src/scrub/cache.rs",
    "shards/storage/src/scrub/files.rs",
    "shards/storage/src/scrub/store.rs",
    "src/common/src/backups/s3_retry.rs",
    // The flags are read and set under the store's lock for changes. Clearing one late only makes a drop try again.
    "shards/storage/src/runs/compaction/merge.rs",
    "shards/storage/src/runs/compaction/mod.rs",
    "shards/storage/src/runs/publication.rs",
    "shards/storage/src/runs/state.rs",
    // A reader of these flags reads no other data of their writer, or does so under a lock.
    "shards/src/node/mod.rs",
    "shards/src/node/topology.rs",
    "src/jobs/mod.rs",
    "src/insight/big_keys.rs",
    // Only tests contain these.
    "client/src/connection/tests.rs",
    "shards/storage/src/planted.rs",
];

/// Appends the files below `directory` that order memory.
fn find_ordering(root: &Path, directory: &str, found: &mut Vec<String>) -> std::io::Result<()> {
    for entry in fs::read_dir(root.join(directory))? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        let path = format!("{directory}/{name}");
        if entry.file_type()?.is_dir() && !name.starts_with('.') && !["target", "tests"].contains(&name.as_str()) {
            find_ordering(root, &path, found)?;
        } else if name.ends_with(".rs") {
            let text = fs::read_to_string(entry.path())?;
            let code = text.split("\nmod tests {").next().unwrap_or_default();
            found.extend(ORDERING.iter().any(|word| code.contains(word)).then_some(path));
        }
    }
    Ok(())
}

#[test]
fn each_file_that_orders_memory_has_a_model_or_a_reason() -> std::io::Result<()> {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    let (mut files, mut models) = (Vec::new(), String::new());
    for directory in PRODUCT {
        find_ordering(&package.join("../.."), directory, &mut files)?;
    }
    for entry in fs::read_dir(package.join("models"))? {
        models += &fs::read_to_string(entry?.path())?;
    }
    let stale: Vec<_> = WITHOUT_MODEL.iter().filter(|listed| !files.iter().any(|file| file == *listed)).collect();
    assert!(stale.is_empty(), "remove {stale:?} from WITHOUT_MODEL");
    files.retain(|file| !models.contains(&format!("\"{file}\"")) && !WITHOUT_MODEL.contains(&file.as_str()));
    assert!(files.is_empty(), "add a model for {files:?}, or a reason to WITHOUT_MODEL");
    Ok(())
}
