//! The flag with which commands that read encrypted files get the cluster key.

use std::path::{Path, PathBuf};

use rondo_storage::backup::Repository;
use rondo_storage::{ClusterKeys, Keyring};

use super::exit::{Exit, Failure};
use crate::backups::Location;

/// Flattened into the commands that read files of a node.
#[derive(clap::Args, Debug)]
pub(crate) struct ClusterKeyFlag {
    /// The file with the cluster key, if the files are encrypted
    #[arg(long, value_name = "FILE", env = "RONDO_CLUSTER_KEY_FILE")]
    cluster_key_file: Option<PathBuf>,
}

impl ClusterKeyFlag {
    /// Reads the keys, if a file was named.
    pub(crate) fn keyring(&self) -> Result<Keyring, Failure> {
        let path = self.cluster_key_file.as_deref().filter(|path| !path.as_os_str().is_empty());
        let keys = path.map(ClusterKeys::read).transpose().map_err(|error| Failure::new(Exit::Config, error))?;
        let keyring = Keyring::new(keys);
        crate::core_dumps::forbid_with(&keyring);
        Ok(keyring)
    }

    /// Opens the backups in a directory or bucket.
    pub(crate) fn open_backups(&self, place: &Path) -> Result<Repository, Failure> {
        Ok(Repository::open(location_of(place)?.open()?, &self.keyring()?)?)
    }
}

/// Parses the location of backups. Clap does not parse it, because its errors would print a secret in the URL.
pub(super) fn location_of(typed: &Path) -> Result<Location, Failure> {
    Location::try_from(typed.to_owned()).map_err(|why| Failure::new(Exit::BadInput, why))
}
