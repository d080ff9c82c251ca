//! An operator's view of the losses of a shard: the names of the damaged keys, and the acceptance of the loss.
//!
//! The functions block. A wound has only tokens, so that the log and the list of wounds reveal no key.

use crate::catalogue::{CatalogueHome, DirectoryHome};
use crate::cluster_keys::Keyring;
use crate::disk::{StdDisk, run_ready};
use crate::error::StorageError;
use crate::keys::split_stored_key;
use crate::open_shard::{open_disk, open_runs};
use crate::runs::{StoreDamage, look};
use crate::set_aside::unix_seconds;
use crate::sorted_store::{Engine, STORE_DIR, is_damage};
use crate::wounds::{Wound, Wounds};
use rondo_protocol::ring::Token;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

/// Returns the routed key of each loss in `wounds` that concerns a single token. The shard may be in use.
///
/// The names come from the key indexes of the runs. A key that was only in the log when it was lost has none.
pub fn damaged_keys(shard_path: &Path, keyring: &Keyring, wounds: &Wounds) -> io::Result<BTreeMap<Token, Vec<u8>>> {
    let single = wounds.iter().filter(|wound| wound.cause.is_loss() && wound.from == wound.to);
    let (tokens, mut keys): (BTreeSet<Token>, _) = (single.map(|wound| wound.from).collect(), BTreeMap::new());
    if tokens.is_empty() {
        return Ok(keys);
    }
    let sources = look(&StdDisk::of_existing(shard_path.join(STORE_DIR), keyring))?;
    for token in tokens {
        let mut found = Vec::new();
        for source in sources.iter().filter(|source| source.tokens.iter().any(|live| live.contains(token))) {
            match source.run.keys_at(token) {
                // Another run may have the key too.
                Err(error) if is_damage(&error) => {}
                more => found.extend(more?),
            }
        }
        // If several keys share the token, the one with an unreadable record is meant.
        let key = found.iter().min_by_key(|(_, is_readable)| *is_readable).and_then(|(key, _)| split_stored_key(key));
        keys.extend(key.map(|(_, routed)| (token, routed.to_vec())));
    }
    Ok(keys)
}

/// Gives a stopped shard the wound of a new directory, so that repair compares all its keys.
pub fn wound_outdated_copy(shard_path: &Path, keyring: &Keyring) -> Result<(), StorageError> {
    run_ready(Wounds::add_stopped(&open_disk(shard_path, keyring)?, Wound::of_new_directory(unix_seconds())))
}

/// The acceptance of the losses of a stopped shard. It removes the damage too, which would otherwise be found again.
#[derive(Debug)]
pub struct LossAcceptance {
    shard_path: PathBuf,
    keyring: Keyring,
    losses: Wounds,
    damage: StoreDamage,
}

impl LossAcceptance {
    /// Reads the shard's wounds, and all records within them. Changes nothing.
    pub fn plan(shard_path: &Path, keyring: &Keyring) -> Result<LossAcceptance, StorageError> {
        let [disk, store] =
            [shard_path.to_owned(), shard_path.join(STORE_DIR)].map(|path| StdDisk::of_existing(path, keyring));
        let mut losses = run_ready(Wounds::read_copies(&disk))?.value.unwrap_or_default();
        let damage = match StoreDamage::find(&store, &losses) {
            // The next start records the loss of the directory.
            Err(error) if error.kind() == io::ErrorKind::NotFound => StoreDamage::default(),
            damage => damage.map_err(StorageError::io("read", STORE_DIR))?,
        };
        let wider: Vec<_> = damage.lost_blocks().filter(|block| !losses.include(block)).cloned().collect();
        losses.extend(wider);
        Ok(LossAcceptance { shard_path: shard_path.to_owned(), keyring: keyring.clone(), losses, damage })
    }

    /// The wounds that [`LossAcceptance::apply`] accepts: the recorded ones, and the rest of each unreadable block.
    pub fn wounds(&self) -> &Wounds {
        &self.losses
    }

    /// Removes the damage, and then the wounds. `engine` is that of the shard's catalogue.
    ///
    /// # Errors
    /// After an error or a crash, plan and apply again.
    pub fn apply(self, engine: Engine) -> Result<(), StorageError> {
        let LossAcceptance { shard_path, keyring, losses, damage } = self;
        let disk = open_disk(&shard_path, &keyring)?;
        if !damage.is_empty() {
            // Until the end, all that is removed stays on record as lost.
            run_ready(losses.write(&disk))?;
            // A seal that is not the one in its header makes the catalogue read the store again.
            let mut catalogue = DirectoryHome::new(&shard_path, engine, 0);
            let resealed = catalogue.take_seal().and_then(|seal| seal.map_or(Ok(()), |seal| catalogue.seal(seal + 1)));
            resealed.map_err(StorageError::io("unseal", "the catalogue"))?;
            open_runs(&shard_path, &keyring)?.remove_damage(&damage).map_err(StorageError::io("change", STORE_DIR))?;
        }
        run_ready(Wounds::accept(&disk)).map(drop)
    }
}
