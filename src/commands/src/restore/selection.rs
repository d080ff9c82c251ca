//! The keys that a restore is limited to: those of one keyspace, those with a prefix, or one key.

use rondo_common::exit::{Exit, Failure};
use rondo_common::text::key_bytes;
use rondo_protocol::limits::KEY_BYTES_MAX;
use rondo_protocol::ring::{ObjectKey, TokenRange};

use super::slice::Slice;

/// The flags that limit a restore to some keys of a keyspace.
#[derive(clap::Args, Debug)]
pub(super) struct RestoredKeyFlags {
    /// Restore only this key of --keyspace, or of the keyspace `default`
    #[arg(long, value_name = "KEY", conflicts_with_all = ["prefix", "cluster", "slice", "to_data"])]
    key: Option<String>,
    /// The key is given as hexadecimal digits
    #[arg(long, requires = "key", conflicts_with = "prefix")]
    key_hex: bool,
    /// Restore only the keys that start with this prefix, of --keyspace or of the keyspace `default`
    #[arg(long, value_name = "TEXT", conflicts_with_all = ["cluster", "slice", "to_data"])]
    prefix: Option<String>,
    /// The prefix is given as hexadecimal digits
    #[arg(long, requires = "prefix", conflicts_with = "key")]
    prefix_hex: bool,
}

/// Selects which keyspaces to restore: all, or keys of a single one that may be renamed.
pub(super) enum Selection<'a> {
    All,
    One { name: &'a str, new_name: &'a str, keys: SelectedKeys },
}

/// The keys of a single keyspace that are restored. A key or a prefix comes with its keyspace in the backup.
#[derive(Clone, Debug)]
pub(super) enum SelectedKeys {
    All,
    Prefix(ObjectKey),
    Key(ObjectKey),
}

impl RestoredKeyFlags {
    pub(super) fn selection<'a>(
        &self,
        keyspace: Option<&'a str>,
        new_name: Option<&'a str>,
    ) -> Result<Selection<'a>, Failure> {
        let name = keyspace.unwrap_or("default");
        let in_keyspace = |flag: &str, typed: &str, is_hex: bool| {
            let text = format!("{flag} takes 1 to {KEY_BYTES_MAX} bytes, and --keyspace the name of a keyspace");
            ObjectKey::new(name.as_bytes(), &key_bytes(typed, is_hex)?).ok_or(Failure::new(Exit::BadInput, text))
        };
        let keys = match (&self.key, &self.prefix) {
            (Some(key), _) => SelectedKeys::Key(in_keyspace("--key", key, self.key_hex)?),
            (None, Some(prefix)) => SelectedKeys::Prefix(in_keyspace("--prefix", prefix, self.prefix_hex)?),
            (None, None) if keyspace.is_some() => SelectedKeys::All,
            (None, None) => return Ok(Selection::All),
        };
        Ok(Selection::One { name, new_name: new_name.unwrap_or(name), keys })
    }
}

impl<'a> Selection<'a> {
    /// The name in the backup of the only keyspace that is restored.
    pub(super) fn keyspace(&self) -> Option<&'a str> {
        match self {
            Selection::All => None,
            Selection::One { name, .. } => Some(name),
        }
    }

    pub(super) fn keys(&self) -> &SelectedKeys {
        match self {
            Selection::All => &SelectedKeys::All,
            Selection::One { keys, .. } => keys,
        }
    }

    /// Returns the keyspace into which the backed-up `keyspace` is restored, or `None` if it is not selected.
    pub(super) fn destination(&self, keyspace: &'a str) -> Option<&'a str> {
        match self {
            Selection::All => Some(keyspace),
            Selection::One { name, new_name, .. } => (*name == keyspace).then_some(new_name),
        }
    }

    /// The tokens that the selected keys of `slice` can have.
    pub(super) fn tokens(&self, slice: Slice) -> TokenRange {
        match self.keys() {
            SelectedKeys::All | SelectedKeys::Prefix(_) => slice.tokens(),
            SelectedKeys::Key(key) => TokenRange::single(key.token()),
        }
    }

    /// The bytes with which the routed form of each selected key begins.
    pub(super) fn routed_prefix(&self) -> Vec<u8> {
        match self.keys() {
            SelectedKeys::Prefix(start) | SelectedKeys::Key(start) => start.routed().to_vec(),
            SelectedKeys::All => {
                let any_key = self.keyspace().and_then(|name| ObjectKey::new(name.as_bytes(), b"-"));
                any_key.map_or_else(Vec::new, |key| key.routed()[..key.routed().len() - key.key().len()].to_vec())
            }
        }
    }
}

impl SelectedKeys {
    pub(super) fn contains(&self, key: &[u8]) -> bool {
        match self {
            SelectedKeys::All => true,
            SelectedKeys::Prefix(prefix) => key.starts_with(prefix.key()),
            SelectedKeys::Key(only) => key == only.key(),
        }
    }
}
