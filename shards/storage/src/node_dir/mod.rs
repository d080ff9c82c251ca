//! A node's data directory: its identity, its exclusive lock and its incarnation number.
//!
//! After an unclean stop the node starts with a new incarnation: peers may hold dots that this node's log has lost, and
//! a dot must never be issued twice. The *clean mark* in the identity file records a clean stop. It is durably cleared
//! before the node serves, and durably set after everything has stopped. A copied or restored directory also gets a new
//! incarnation, because the original may still be running with the old one.

mod abandon;
pub(crate) mod birthmark;
mod commands;
mod encrypted_text;
mod encryption;
mod hold;
pub(crate) mod identity;
pub(crate) mod inheritance;
mod layouts;
mod node_key;
mod parts;
mod place;
pub(crate) mod relayout;
pub(crate) mod sizes;
mod topology;

pub use abandon::{abandon_directory, directory_age};
pub use commands::{read_commands, write_commands};
pub use encryption::{cluster_key_is_beside, unencrypted_bytes};
pub use identity::Identity;
pub use node_key::node_key;
pub use parts::{damaged_parts, has_served};
pub use topology::{disk_number, read_topology, write_topology};

use crate::cluster_keys::Keyring;
use crate::error::DirectoryError;
use crate::sorted_store::Engine;
use hold::Hold;
use std::path::{Path, PathBuf};

/// The settings of the node that opens a data directory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeDirOptions {
    pub cluster_id: u128,
    /// The node's name, 1 to 255 bytes.
    pub node_name: String,
    /// The shard count for a new directory. An existing one keeps the count in its [`Identity`]; [`crate::relayout()`]
    /// changes it.
    pub shards: u16,
    /// The storage engine for the shards' catalogues. Changing it rebuilds the catalogues.
    pub engine: Engine,
    /// The base-2 logarithm of the number of virtual nodes in the ring.
    pub vnode_bits: u8,
    /// The current wall-clock time, in seconds since 1970. It is the lower bound for a new incarnation number.
    pub unix_seconds: u64,
    pub keyring: Keyring,
}

/// A data directory that this process has locked. Dropping it releases the lock without marking the shutdown as clean.
#[derive(Debug)]
pub struct NodeDir {
    path: PathBuf,
    identity: Identity,
    keyring: Keyring,
    /// True if the last shutdown was clean. An offline tool may then restore the clean-shutdown mark when it exits,
    /// provided that it changed no acknowledged data.
    may_stay_clean: bool,
    notices: Vec<String>,
    _hold: Hold,
}

impl NodeDir {
    /// Opens and locks the data directory at `path`, after checking that it belongs to this node. A missing directory
    /// is created, accessible to this user only.
    ///
    /// The clean-shutdown mark is durably cleared. If the last shutdown was not clean, the node gets a new incarnation
    /// number.
    pub fn open(path: &Path, options: &NodeDirOptions) -> Result<NodeDir, DirectoryError> {
        let bytes = options.node_name.len();
        if bytes == 0 || bytes > identity::NAME_BYTES_MAX {
            let max = identity::NAME_BYTES_MAX;
            let what = format!("a node name must have 1 to {max} bytes, not {bytes}; choose another with --name");
            return Err(DirectoryError::Unfit(what));
        }
        let path = place::resolve(path)?.map_or_else(|| place::create(path), Ok)?;
        let held = Held::take(path, &options.keyring)?;
        if let Some(found) = &held.found {
            check(&found.identity, options)?;
        }
        let fresh = Identity {
            cluster_id: options.cluster_id,
            node_name: options.node_name.clone(),
            incarnation: 0,
            is_clean: false,
            shards: options.shards,
            engine: options.engine,
            vnode_bits: options.vnode_bits,
            layout: 1,
        };
        let incarnation = match &held.found {
            Some(found) if found.identity.is_clean && !found.is_copy => found.identity.incarnation,
            Some(found) => next_incarnation(found.identity.incarnation, options.unix_seconds),
            None => next_incarnation(0, options.unix_seconds),
        };
        let identity = held.found.as_ref().map_or(fresh, |found| found.identity.clone());
        held.open_as(
            Identity { incarnation, is_clean: false, engine: options.engine, ..identity },
            options.unix_seconds,
        )
    }

    /// Opens and locks an existing data directory for an offline tool. The identity and incarnation are kept, and the
    /// clean-shutdown mark is durably cleared until [`NodeDir::close_as_found`] is called.
    pub fn open_for_tool(path: &Path, keyring: &Keyring, unix_seconds: u64) -> Result<NodeDir, DirectoryError> {
        let held = Held::take(place::resolve_used(path)?, keyring)?;
        let Some(found) = &held.found else { return Err(unused(&held.path)) };
        let identity = Identity { is_clean: false, ..found.identity.clone() };
        held.open_as(identity, unix_seconds)
    }

    /// Returns the identity of the node that owns the directory, including the incarnation number that the node must
    /// currently use.
    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    /// The path of the directory, with symbolic links resolved.
    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn keyring(&self) -> &Keyring {
        &self.keyring
    }

    /// Notices about the directory for the operator.
    pub fn notices(&self) -> &[String] {
        &self.notices
    }

    /// Durably switches the node to a new incarnation number. This is needed after a shard has lost data, so that no
    /// dot is issued twice.
    pub fn renew_incarnation(&mut self, unix_seconds: u64) -> Result<u32, DirectoryError> {
        let incarnation = next_incarnation(self.identity.incarnation, unix_seconds);
        self.replace_identity(Identity { incarnation, is_clean: false, ..self.identity.clone() })?;
        Ok(incarnation)
    }

    /// Durably and atomically switches to another layout. After an error, either the old or the new layout is current.
    pub(crate) fn switch_layout(&mut self, layout: u32, shards: u16) -> Result<(), DirectoryError> {
        self.replace_identity(Identity { layout, shards, ..self.identity.clone() })
    }

    /// Durably marks the shutdown as clean and releases the directory. Call it once all shards have stopped and
    /// everything they appended is durable.
    pub fn close_clean(mut self) -> Result<(), DirectoryError> {
        self.replace_identity(Identity { is_clean: true, ..self.identity.clone() })
    }

    /// Releases the directory after an offline tool has used it. If the directory was marked as cleanly shut down
    /// before, the mark is restored, unless data was lost (`has_lost`).
    pub fn close_as_found(self, has_lost: bool) -> Result<(), DirectoryError> {
        if self.may_stay_clean && !has_lost { self.close_clean() } else { Ok(()) }
    }

    fn replace_identity(&mut self, identity: Identity) -> Result<(), DirectoryError> {
        identity.write(&self.path, &self.keyring)?;
        self.identity = identity;
        Ok(())
    }
}

/// A data directory that has been locked and checked, but not yet modified.
struct Held {
    path: PathBuf,
    hold: Hold,
    keyring: Keyring,
    found: Option<identity::FoundIdentity>,
    notices: Vec<String>,
}

impl Held {
    fn take(path: PathBuf, keyring: &Keyring) -> Result<Held, DirectoryError> {
        let notices = Vec::from_iter(place::check_permissions(&path)?);
        place::refuse_strangers(&path)?;
        let hold = Hold::take(&path)?;
        encryption::check_keys(&path, keyring)?;
        let found = Identity::find(&path)?;
        Ok(Held { path, hold, keyring: keyring.clone(), found, notices })
    }

    /// Finishes opening the data directory, and writes `identity` to its identity file. After a rotation of the cluster
    /// key, also re-encrypts each file's own encryption keys under the new one.
    fn open_as(mut self, identity: Identity, unix_seconds: u64) -> Result<NodeDir, DirectoryError> {
        let mut may_stay_clean = false;
        if let Some(found) = &self.found {
            self.notices.extend(found.tidy(&self.path, unix_seconds)?);
            may_stay_clean = found.identity.is_clean && !found.is_copy;
        }
        identity.write(&self.path, &self.keyring)?;
        encryption::wrap_files_again(&self.path, &self.keyring)?;
        topology::seal_again(&self.path, &self.keyring)?;
        let Held { path, hold, keyring, notices, .. } = self;
        Ok(NodeDir { path, identity, keyring, may_stay_clean, notices, _hold: hold })
    }
}

/// Returns the next incarnation number: greater than the previous one, `found`, and at least the current Unix time.
/// Using the time keeps a lost or restored directory from reusing an old number.
fn next_incarnation(found: u32, unix_seconds: u64) -> u32 {
    let clock = u32::try_from(unix_seconds).unwrap_or(u32::MAX);
    clock.max(found.saturating_add(1))
}

fn check(found: &Identity, options: &NodeDirOptions) -> Result<(), DirectoryError> {
    let refuse = |what: String| Err(DirectoryError::Unfit(format!("the data directory {what}")));
    if found.cluster_id != options.cluster_id {
        let (found, expected) = (found.cluster_id, options.cluster_id);
        return refuse(format!(
            "belongs to cluster {found:032x}, not to {expected:032x}; check --data and the cluster's name"
        ));
    }
    if found.node_name != options.node_name {
        let (found, expected) = (&found.node_name, &options.node_name);
        return refuse(format!("belongs to node {found}, not to {expected}; check --data and --name"));
    }
    if found.vnode_bits != options.vnode_bits {
        let (found, expected) = (found.vnode_bits, options.vnode_bits);
        return refuse(format!(
            "was made with vnode-bits = {found}, not {expected}: the number is fixed when a cluster is created; set vnode-bits = {found}"
        ));
    }
    Ok(())
}

fn unused(path: &Path) -> DirectoryError {
    let path = path.display();
    DirectoryError::Unfit(format!(
        "{path} is empty: no node has used it yet; specify the data directory of a node with --data"
    ))
}
