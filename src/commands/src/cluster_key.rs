//! The `--cluster-key-file` flag, which supplies the cluster key to commands that read encrypted files.

use std::path::{Path, PathBuf};

use rondo_common::backups::Location;
use rondo_common::exit::{Exit, Failure};
use rondo_storage::backup::Repository;
use rondo_storage::{ClusterKeys, Keyring};

/// The `--cluster-key-file` flag, shared by the commands that read a node's files.
#[derive(clap::Args, Debug)]
pub(crate) struct ClusterKeyFlag {
    /// The file with the cluster key, if the files are encrypted
    #[arg(long, value_name = "FILE", env = "RONDO_CLUSTER_KEY_FILE")]
    cluster_key_file: Option<PathBuf>,
}

impl ClusterKeyFlag {
    /// Loads the encryption keys from `--cluster-key-file`, if that flag was given.
    pub(crate) fn keyring(&self) -> Result<Keyring, Failure> {
        let path = self.cluster_key_file.as_deref().filter(|path| !path.as_os_str().is_empty());
        let keys = path.map(ClusterKeys::read).transpose().map_err(|error| Failure::new(Exit::Config, error))?;
        let keyring = Keyring::new(keys);
        rondo_common::core_dumps::forbid_with(&keyring);
        Ok(keyring)
    }

    /// Opens the backups in a directory or bucket.
    pub(crate) fn open_backups(&self, place: &Path) -> Result<Repository, Failure> {
        Ok(Repository::open(location_of(place)?.open()?, &self.keyring()?)?)
    }
}

/// Parses the location of backups. This is not left to clap, whose error messages would print any secret in the URL.
pub(super) fn location_of(typed: &Path) -> Result<Location, Failure> {
    Location::try_from(typed.to_owned()).map_err(|why| Failure::new(Exit::BadInput, why))
}
