//! The options of a cluster and of its keyspaces: the settings that are encoded as tagged fields.
//!
//! A member keeps the options that it does not know. An option that all members must apply is also a named feature
//! (`features.rs`).
//!
//! Options are a site's own: a standby neither receives nor takes those of its primary.

use core::time::Duration;

use super::FreedName;
use super::history::SiteHistory;
use super::site::Enrolment;
use super::time_corrections::DecidedCorrection;
use crate::encoding::{DecodeError, Reader, fields, tagged};
use crate::view::{Keyspace, KeyspaceOptions};

tagged! {
    /// The options of the whole cluster. docs/spec/wire.md, "Options", lists the tags.
    TopologyOptions {
        /// The longest hold that this cluster grants a standby while it is the primary. Without it, the standby
        /// chooses.
        hold_max_seconds: u32 = 1,
        /// The settings of the keyspaces that a new standby has dropped, until it has created them again.
        own_keyspaces: Vec<OwnKeyspace> = 2,
        /// The users that this cluster has suspended while it was a standby. Sorted, and not empty.
        suspended_users: Vec<String> = 6,
        /// The epoch in which the current step of the move was suspended for sweeps.
        move_suspended_in: u64 = 7,
        /// The corrections of the time that are in force, oldest first. Not empty.
        time_corrections: Vec<DecidedCorrection> = 8,
        /// The terms and the related sites. Read it through `Site::history`.
        history: Box<SiteHistory> = 9,
        /// The most bytes a second that this cluster takes from its primary while it is a standby.
        copy_bytes_a_second: u64 = 10,
        /// The names of keyspaces that have become free since the second-latest sweep, oldest first. Not empty.
        freed_names: Vec<FreedName> = 11,
    }
}

/// The settings of a keyspace that are a site's own.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OwnKeyspace {
    pub name: String,
    pub replicas: u8,
    pub is_compressed: bool,
}

fields!(OwnKeyspace: name, replicas, is_compressed);

impl TopologyOptions {
    #[must_use]
    pub fn with_history(&self, history: SiteHistory) -> TopologyOptions {
        TopologyOptions { history: Some(Box::new(history)), ..self.clone() }
    }

    /// How long `standby` may delay a sweep: the hold that it has asked for, up to the limit.
    pub fn hold_of(&self, standby: &Enrolment) -> Duration {
        let limit = self.hold_max_seconds.map_or(Duration::MAX, |seconds| Duration::from_secs(seconds.into()));
        standby.hold().min(limit)
    }
}

/// The names and options of the keyspaces that have any.
pub(super) fn keyspace_options(keyspaces: &[Keyspace]) -> Vec<(String, KeyspaceOptions)> {
    let with_options = keyspaces.iter().filter(|keyspace| !keyspace.options.is_empty());
    with_options.map(|keyspace| (keyspace.name.clone(), keyspace.options.clone())).collect()
}

/// Reads the result of [`keyspace_options`], and gives each of `keyspaces` its options.
pub(super) fn read_keyspace_options(keyspaces: &mut [Keyspace], reader: &mut Reader) -> Result<(), DecodeError> {
    let listed: Vec<(String, KeyspaceOptions)> = reader.read("options of keyspaces")?;
    // Both lists are in the same order, so one pass finds all names. It also refuses a name that is listed twice.
    let mut rest = keyspaces.iter_mut();
    for (index, (name, options)) in listed.into_iter().enumerate() {
        match rest.find(|keyspace| keyspace.name == name) {
            Some(keyspace) if !options.is_empty() => keyspace.options = options,
            Some(_) | None => return Err(DecodeError::BadValue { what: "options of keyspaces", found: index as u64 }),
        }
    }
    Ok(())
}
