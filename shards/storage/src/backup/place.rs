//! Restores a backup chain by copying its runs into the shards of a data directory. The node later builds their Bloom
//! filters and sparse indexes.

use super::chain::Chain;
use super::error::BackupError;
use super::manifest::RunFile;
use super::reader::Losses;
use crate::error::sync_directory;
use crate::manifest::Manifest;
use crate::node_dir::NodeDir;
use crate::open_shard::{found_shard, open_runs};
use crate::record::Lsn;
use crate::runs::{Area, RunName};
use crate::set_aside::unix_seconds;
use crate::sorted_store::{STORE_DIR, SortedStore};
use crate::wounds::Wound;
use rondo_protocol::ring::{Token, TokenRange};
use std::fs::{self, File};
use std::io::Write;

/// Restores a backup chain into `directory`, which must be new and have the backup's shard count. Returns a description
/// of any data lost to damage in the backup.
///
/// Each shard's log sequence numbers continue from the end of the backup. `lineage` is a unique ID for this new log
/// history. `progress` receives the number of bytes copied since its last call.
///
/// Each restored shard is marked as incomplete, so that it fetches the writes made since the backup from the other
/// replicas. Its damaged ranges are recorded too.
pub fn place(
    chain: &Chain,
    directory: &NodeDir,
    lineage: u64,
    progress: &mut dyn FnMut(u64),
) -> Result<Losses, BackupError> {
    let (mut reader, mut is_damaged) = (chain.read()?, false);
    for (at, part) in chain.newest().shards.iter().enumerate() {
        let (store, mut number) = (directory.shard_path(part.shard).join(STORE_DIR), 0);
        fs::create_dir_all(&store).map_err(BackupError::io("create", &store))?;
        let links = chain.links().iter().map(|manifest| (&manifest.id, &manifest.shards[at].runs));
        let links = (1..).zip(links.filter(|(_, runs)| !runs.is_empty()));
        for (source, run, area) in links.flat_map(|(position, (source, runs))| {
            runs.iter().zip(areas_of(runs, position)).map(move |(run, area)| (source, run, area))
        }) {
            number += 1;
            if reader.is_unusable(&chain.repository.backup_path(source).join(&run.name)) {
                is_damaged = true;
                continue;
            }
            let name = RunName { area, number, shared: None };
            let to = store.join(name.to_string());
            let mut copy = File::create(&to).map_err(BackupError::io("create", &to))?;
            let copied = chain.repository.medium().scan(&format!("{source}/{}", run.name), &mut |piece| {
                progress(piece.len() as u64);
                copy.write_all(piece)
                    .map_err(|error| BackupError::unfit(format!("cannot write {}: {error}", to.display())))
            });
            match copied {
                Ok(found) => {
                    copy.sync_all().map_err(BackupError::io("sync", &to))?;
                    is_damaged |= found != (run.bytes, run.crc32c);
                }
                Err(error) => {
                    let what = error.damage()?;
                    fs::remove_file(&to).map_err(BackupError::io("remove", &to))?;
                    let (tokens, upto) = (TokenRange { first: run.from, last: run.to }, Lsn(part.upto));
                    reader.lose(at, Wound::of_store(tokens, upto, Some(run.records), &what, unix_seconds()));
                    is_damaged = true;
                }
            }
        }
        sync_directory(&store)?;
    }
    // If a file is damaged, read the whole backup chain, so that the reader finds exactly which ranges are lost.
    while is_damaged && reader.next_entry()?.is_some() {}
    let hlc_bound = chain.newest().shards.iter().map(|part| part.hlc_bound).max().unwrap_or(0);
    for (part, wounds) in chain.newest().shards.iter().zip(reader.wounds()) {
        let (shard, mut wounds) = (part.shard, wounds.clone());
        wounds.add(Wound::of_new_directory(unix_seconds()));
        let manifest = Manifest { hlc_bound, ..Manifest::new(shard, lineage ^ u64::from(shard), Lsn(part.upto)) };
        if is_damaged {
            // Keep the store from reporting the missing files as new losses: `wounds` already lists their token ranges
            // as lost.
            let runs = open_runs(&directory.shard_path(shard), directory.keyring());
            let filled = runs.and_then(|mut runs| Ok(runs.forget_losses()?));
            filled.map_err(|error| BackupError::Store { shard, what: error.to_string() })?;
        }
        let founded = found_shard(&directory.shard_path(shard), directory.keyring(), manifest, &wounds);
        founded.map_err(|error| BackupError::Store { shard, what: error.to_string() })?;
    }
    Ok(reader.losses().clone())
}

/// Computes the `Area` that each run of one backup gets in the restored store. All files get the same age, `position`.
/// Their token ranges cover the ring without overlap.
fn areas_of(runs: &[RunFile], position: u32) -> impl Iterator<Item = Area> {
    let borders = || runs.iter().skip(1).map(|run| run.from);
    let ranges =
        [Token::MIN].into_iter().chain(borders()).zip(borders().map(|next| Token(next.0 - 1)).chain([Token::MAX]));
    ranges.map(move |(from, to)| Area { tokens: TokenRange { first: from, last: to }, ..Area::at(position) })
}
