//! The runs of a chain become those of a data directory: stores that a node opens as its own, with an index made at its start.

use super::chain::Chain;
use super::error::BackupError;
use super::reader::Losses;
use super::verify::checksum;
use crate::error::sync_directory;
use crate::manifest::Manifest;
use crate::node_dir::NodeDir;
use crate::open_shard::found_shard;
use crate::record::Lsn;
use crate::runs::RunName;
use crate::set_aside::unix_seconds;
use crate::sorted_store::STORE_DIR;
use crate::wounds::Wound;
use std::fs::{self, File};
use std::io;

/// Fills the shards of `directory`, which is new and has as many as were backed up. Record numbers go on where the backup ends, under
/// a `lineage` that no other directory has. `progress` is told how many bytes were copied since the last time. Gives what is damaged.
///
/// What came after the backup has to come from the replicas: each shard knows that it lacks it, and what was damaged.
pub fn place(
    chain: &Chain,
    directory: &NodeDir,
    lineage: u64,
    progress: &mut dyn FnMut(u64),
) -> Result<Losses, BackupError> {
    let mut is_damaged = false;
    for (at, part) in chain.newest().shards.iter().enumerate() {
        let (store, mut place) = (directory.shard_path(part.shard).join(STORE_DIR), 0);
        fs::create_dir_all(&store).map_err(BackupError::io("create", &store))?;
        for (source, run) in chain
            .links()
            .iter()
            .flat_map(|(source, manifest)| manifest.shards[at].runs.iter().map(move |run| (source, run)))
        {
            let from = source.join(&run.name);
            let name = RunName { first: place + 1, last: place + 1, number: place + 1, shared: None };
            let to = store.join(name.to_string());
            let mut copy = File::create(&to).map_err(BackupError::io("create", &to))?;
            if let Err(error) = File::open(&from).and_then(|mut from| io::copy(&mut from, &mut copy)) {
                BackupError::io("copy", &from)(error).damage()?;
                fs::remove_file(&to).map_err(BackupError::io("remove", &to))?;
                is_damaged = true;
                continue;
            }
            copy.sync_all().map_err(BackupError::io("sync", &to))?;
            place += 1;
            is_damaged |= checksum(&to, progress)? != (run.bytes, run.crc32c);
        }
        sync_directory(&store)?;
    }
    let mut reader = chain.read()?;
    // What exactly it is takes a look at everything.
    while is_damaged && reader.next_entry()?.is_some() {}
    let hlc_bound = chain.newest().shards.iter().map(|part| part.hlc_bound).max().unwrap_or(0);
    for (part, wounds) in chain.newest().shards.iter().zip(reader.wounds()) {
        let (shard, mut wounds) = (part.shard, wounds.clone());
        wounds.add(Wound::of_new_directory(unix_seconds()));
        let manifest = Manifest { hlc_bound, ..Manifest::new(shard, lineage ^ u64::from(shard), Lsn(part.upto)) };
        let founded = found_shard(&directory.shard_path(shard), directory.keyring(), manifest, &wounds);
        founded.map_err(|error| BackupError::Store { shard, what: error.to_string() })?;
    }
    Ok(reader.losses().clone())
}
