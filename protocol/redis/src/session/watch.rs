//! Tracks the key that a Redis client has named in `WATCH`. The next `EXEC` runs only if that key is unchanged.

use std::sync::Arc;

use bytes::Bytes;

/// The `WATCH` state of a connection. `WATCH` works only for single-key transactions, so the version of only one key is
/// kept.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum WatchState {
    #[default]
    Nothing,
    /// A `WATCH` command is still reading the version of the key. `number` identifies that command.
    Reading { keyspace: Arc<str>, key: Bytes, number: u32 },
    /// The watched key. `version` is opaque, and stays equal while the key is unchanged.
    Key { keyspace: Arc<str>, key: Bytes, version: [u64; 2] },
    /// More than one key is watched, so `EXEC` is refused.
    Several,
    /// `WATCH` could not read the key's version, so the next `EXEC` runs nothing. Replying to `WATCH` with an error is
    /// not enough, because a pipelining client may already have sent `EXEC`.
    Failed,
}

impl WatchState {
    /// Starts watching `keys` for a `WATCH` command, which `number` identifies. If this returns a key, the caller must
    /// read that key's version and pass the version to [`WatchState::finish`].
    pub fn add<'a>(&mut self, keyspace: &Arc<str>, keys: &'a [Bytes], number: u32) -> Option<&'a Bytes> {
        let first = keys.first()?;
        let is_another = self.key().is_some_and(|watched| watched != (keyspace, first));
        match self {
            WatchState::Several | WatchState::Failed => {}
            _ if is_another || keys.iter().any(|key| key != first) => *self = WatchState::Several,
            WatchState::Reading { .. } | WatchState::Key { .. } => {}
            WatchState::Nothing => {
                // Copy the key, because a slice would keep the whole receive buffer alive.
                *self =
                    WatchState::Reading { keyspace: Arc::clone(keyspace), key: Bytes::copy_from_slice(first), number };
                return Some(first);
            }
        }
        None
    }

    /// Completes a `WATCH` command by storing the `version` that it read for its key; `None` means that the read
    /// failed. `finished` is the command's ID. Does nothing if `UNWATCH` has been called in the meantime.
    pub fn finish(&mut self, finished: u32, version: Option<[u64; 2]>) {
        if let WatchState::Reading { keyspace, key, number } = self
            && *number == finished
        {
            let (keyspace, key) = (Arc::clone(keyspace), key.clone());
            *self = version.map_or(WatchState::Failed, |version| WatchState::Key { keyspace, key, version });
        }
    }

    pub(super) fn is_being_read(&self) -> bool {
        matches!(self, WatchState::Reading { .. })
    }

    /// Returns the keyspace and name of the watched key, if exactly one key is watched.
    pub(super) fn key(&self) -> Option<(&Arc<str>, &Bytes)> {
        match self {
            WatchState::Reading { keyspace, key, .. } | WatchState::Key { keyspace, key, .. } => Some((keyspace, key)),
            WatchState::Nothing | WatchState::Several | WatchState::Failed => None,
        }
    }
}
