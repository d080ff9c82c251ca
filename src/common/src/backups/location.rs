//! The location of backups as users specify it: a directory, or an `s3://` URL.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rondo_storage::backup::{BackupError, Medium};
use serde::{Deserialize, Serialize};

use super::directory;
use super::s3::{S3Address, S3Bucket};
use super::s3_retry::RetryPolicy;

#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[serde(try_from = "PathBuf", into = "String")]
pub enum Location {
    Directory(PathBuf),
    Bucket(S3Address),
}

impl Location {
    /// Opens the backup directory or S3 bucket, for a command that reads or prunes backups.
    pub fn open(&self) -> Result<Medium, BackupError> {
        self.connect(RetryPolicy::Patient { stop: Arc::default() }, false)
    }

    /// Opens the backup directory or S3 bucket for a node whose data directory is `data`. `is_known` is true if the node
    /// has used the location before, so that its address is right and an outage is waited out from the first request on.
    pub fn open_for_node(&self, data: &Path, retry: RetryPolicy, is_known: bool) -> Result<Medium, BackupError> {
        match self {
            Location::Directory(path) => {
                directory::resolve(path, data).map(Medium::Directory).map_err(BackupError::unfit)
            }
            Location::Bucket(_) => self.connect(retry, is_known),
        }
    }

    fn connect(&self, retry: RetryPolicy, is_known: bool) -> Result<Medium, BackupError> {
        Ok(match self {
            Location::Directory(path) => Medium::Directory(path.clone()),
            Location::Bucket(address) => {
                Medium::Bucket(Arc::new(S3Bucket::connect(address, retry, is_known).map_err(BackupError::unfit)?))
            }
        })
    }

    /// Makes a directory location absolute, as nodes require. An S3 location is returned unchanged.
    pub fn absolute(self) -> Result<Location, String> {
        let Location::Directory(path) = self else { return Ok(self) };
        let absolute = std::path::absolute(&path).map_err(|error| format!("{}: {error}", path.display()))?;
        match absolute.to_str() {
            Some(_) => Ok(Location::Directory(absolute)),
            None => Err(format!("{} is not UTF-8; choose another directory", absolute.display())),
        }
    }
}

/// Parses a directory path or an `s3://` URL. Error messages never quote the URL, because it may contain a secret.
impl TryFrom<PathBuf> for Location {
    type Error = String;

    fn try_from(typed: PathBuf) -> Result<Location, String> {
        let is_scheme = |scheme: &str| !scheme.is_empty() && scheme.bytes().all(|byte| byte.is_ascii_alphanumeric());
        match typed.to_str().and_then(|text| text.split_once("://")).filter(|(scheme, _)| is_scheme(scheme)) {
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("s3") => S3Address::parse(rest).map(Location::Bucket),
            Some((scheme, _)) => Err(format!(
                "{scheme}:// is not supported; use a directory, or s3://BUCKET/PREFIX?endpoint=URL for any \
                 S3-compatible server"
            )),
            None if typed
                .to_str()
                .and_then(|text| text.get(..3))
                .is_some_and(|start| start.eq_ignore_ascii_case("s3:")) =>
            {
                Err("an S3 location begins with s3://; for a directory of this name, put ./ before it".to_owned())
            }
            None => Ok(Location::Directory(typed)),
        }
    }
}

impl From<Location> for String {
    fn from(location: Location) -> String {
        location.to_string()
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Location::Directory(path) => path.display().fmt(f),
            Location::Bucket(address) => address.fmt(f),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(typed: &str) -> Result<String, String> {
        Location::try_from(PathBuf::from(typed)).map(String::from)
    }

    #[test]
    fn a_location_is_printed_as_it_is_parsed() {
        for typed in ["/backup/a://b", "s3://b", "s3://b/p/q", "s3://b/p?endpoint=http://127.0.0.1:9000&region=eu"] {
            assert_eq!(parse(typed).as_deref(), Ok(typed));
        }
        assert_eq!(parse("S3://b/p/").as_deref(), Ok("s3://b/p"));
    }

    #[test]
    fn a_url_with_a_secret_is_refused_and_not_repeated() {
        for typed in [
            "s3://id:hunter2@bucket/p",
            "s3://id:hunter2/x@bucket",
            "s3://bucket?secret_access_key=hunter2",
            "s3://bucket?endpoint=https://id:hunter2@host",
            "s3://bucket?endpoint=hunter2",
            "s3:///hunter2",
            "s3:hunter2/x",
            "S3:/hunter2/x",
            "s3://bucket/../hunter2",
            "https://id:hunter2@host/bucket",
        ] {
            assert!(parse(typed).is_err_and(|error| !error.contains("hunter2")), "{typed}");
        }
    }
}
