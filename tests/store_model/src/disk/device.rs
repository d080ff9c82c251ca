//! The state of the simulated device, and the decision which of its operations fail.

use std::io;

use rondo_storage::Keyring;
use rustix::io::Errno;

use super::lock;
use super::names::{Inode, Names};
use crate::dice::Dice;
use crate::history::{ErrorKind, Errors, Pause, Setup};
use crate::play::note;

#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum Action {
    Create,
    Write,
    Allocate,
    Sync,
    Punch,
    Close,
    Rename,
    Remove,
    SyncDirectory,
    Read,
    /// Opens, lists or measures.
    Lookup,
}

/// The party that uses the disk.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub(crate) enum User {
    #[default]
    Shard,
    /// The test itself, which meets no burst of errors and no full disk.
    Checker { meets_rot: bool },
}

/// The error of an operation.
pub(super) struct Refusal {
    pub(super) error: io::Error,
    pub(super) takes_effect: bool,
}

pub(crate) struct Device {
    pub(crate) names: Names,
    pub(crate) keyring: Keyring,
    pub(super) can_punch: bool,
    pub(crate) user: User,
    /// Set while the disk is full: the bytes that its files may take.
    pub(super) capacity: Option<usize>,
    pub(crate) errors: Option<Errors>,
    /// The number of changes after which the process ends.
    pub(crate) changes_left: Option<u8>,
    pub(crate) has_ended: bool,
    pub(crate) is_rot_active: bool,
    pub(crate) pause: Option<Pause>,
    /// The durable batches of the log, each with its file and offset, the oldest first.
    pub(crate) batches: Vec<(Inode, usize)>,
    /// Grows whenever a reader of the runs may get another result.
    pub(crate) version: u64,
    /// Grows whenever an operation of the shard fails or reads a rotten page, and when the free space is changed.
    pub(crate) setbacks: u64,
    /// The failed reads of the log, the small files and the headers of encryption. A start tries each of them twice.
    pub(crate) failed_start_reads: u32,
    pub(super) dice: Dice,
}

impl Device {
    pub(super) fn new(setup: &Setup) -> Device {
        let mut names = Names::default();
        names.may_reorder = setup.reorders_names;
        Device {
            names,
            keyring: Keyring::PLAIN,
            can_punch: setup.can_punch,
            user: User::Shard,
            capacity: None,
            errors: None,
            changes_left: None,
            has_ended: false,
            is_rot_active: true,
            pause: None,
            batches: Vec::new(),
            version: 0,
            setbacks: 0,
            failed_start_reads: 0,
            dice: Dice(0),
        }
    }

    pub(crate) fn set_free_bytes(&mut self, bytes: Option<usize>) {
        self.setbacks += 1;
        self.capacity = bytes.map(|bytes| self.used_bytes() + bytes);
    }

    pub(crate) fn free_bytes(&self) -> Option<usize> {
        self.capacity.filter(|_| self.user == User::Shard).map(|capacity| capacity.saturating_sub(self.used_bytes()))
    }

    fn used_bytes(&self) -> usize {
        self.names.under("").map(|(_, inode)| lock(inode).len()).sum()
    }

    pub(super) fn meets_rot(&self) -> bool {
        self.is_rot_active && self.user != User::Checker { meets_rot: false }
    }

    /// Ends the burst of errors, and calls off the end of the process.
    pub(crate) fn end_errors(&mut self) {
        (self.changes_left, self.errors) = (None, None);
    }

    /// Begins a new process.
    pub(crate) fn restart(&mut self, cuts_power: bool, dice: &mut Dice) {
        self.end_errors();
        (self.has_ended, self.pause) = (false, None);
        self.version += 1;
        if cuts_power {
            self.names.cut_power(dice);
            self.names.under("").for_each(|(_, inode)| lock(inode).tear(dice));
        }
    }

    /// Decides whether `action` on the file `name` succeeds. `growth` is the number of bytes that it adds.
    pub(super) fn admit(&mut self, action: Action, name: &str, growth: usize) -> Result<(), Refusal> {
        let refusal = |errno: Errno, takes_effect| Refusal { error: errno.into(), takes_effect };
        let is_change = !matches!(action, Action::Read | Action::Lookup);
        if self.user != User::Shard {
            return Ok(());
        }
        if let Some(left) = self.changes_left.filter(|_| is_change) {
            self.has_ended |= left == 0;
            self.changes_left = Some(left.saturating_sub(1));
        }
        if self.has_ended && is_change {
            return Err(refusal(Errno::SHUTDOWN, false));
        }
        if 0 < growth && self.free_bytes().is_some_and(|free| free < growth) {
            return Err(refusal(Errno::NOSPC, false));
        }
        let Some(errno) = self.next_error(action, name, is_change) else { return Ok(()) };
        note!("the disk fails: {action:?} {name}");
        (self.version, self.setbacks) = (self.version + 1, self.setbacks + 1);
        Err(refusal(errno, self.errors.is_some_and(|errors| errors.takes_effect)))
    }

    fn next_error(&mut self, action: Action, name: &str, is_change: bool) -> Option<Errno> {
        let errors = self.errors.as_mut().filter(|errors| 0 < errors.count)?;
        if errors.kind == ErrorKind::ReadFromCreation && action == Action::Create {
            match errors.skip.checked_sub(1) {
                Some(skip) => errors.skip = skip,
                None => errors.kind = ErrorKind::ReadOfStored,
            }
        }
        let errno = match errors.kind {
            ErrorKind::Change if is_change => Errno::IO,
            ErrorKind::ChangeFromDirectorySync if action == Action::SyncDirectory => Errno::IO,
            ErrorKind::NoSpace if is_change && action != Action::Remove => Errno::NOSPC,
            ErrorKind::Read if action == Action::Read => Errno::IO,
            ErrorKind::ReadOfStored if action == Action::Read && !name.contains("/new-fill-") => Errno::IO,
            ErrorKind::Lookup if !is_change => Errno::NOMEM,
            ErrorKind::Change
            | ErrorKind::ChangeFromDirectorySync
            | ErrorKind::NoSpace
            | ErrorKind::Read
            | ErrorKind::ReadOfStored
            | ErrorKind::ReadFromCreation
            | ErrorKind::Lookup => return None,
        };
        if 0 < errors.skip {
            errors.skip -= 1;
            return None;
        }
        errors.count -= 1;
        if errors.kind == ErrorKind::ChangeFromDirectorySync {
            errors.kind = ErrorKind::Change;
        }
        Some(errno)
    }
}
