//! The backups of one cluster, in a directory or a bucket.
//!
//! ```text
//! DIR/repository            names the cluster; kept twice in a directory
//! DIR/repository.head-…     the last backup of one data directory (`head`)
//! DIR/ID.partial/…          a backup that is being written or removed, in a directory
//! DIR/ID/manifest           a backup
//! DIR/ID/shard-000-0000.run
//! ```
//! The file `repository` only prevents two clusters from writing to the same location. Backups can be read without it.

use super::bucket::ListedFile;
use super::chain::check_link;
use super::error::BackupError;
use super::head::{BackupHead, HeadPart, read_heads};
use super::manifest::{BackupManifest, MANIFEST};
use super::medium::{Medium, ignore_missing};
use super::name::{is_id, millis_of, node_of};
use super::parallel::in_parallel;
use super::partial::Partial;
use crate::checked_json::{CheckedJson, Fault};
use crate::cluster_keys::Keyring;
use crate::disk::{StdDisk, Wrapped, run_ready};
use crate::limits::{BACKUP_MANIFEST_BYTES_MAX, PAGE_BYTES};
use crate::mirrored_file::MirroredFile;
use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

/// The marker file, which holds the cluster ID in hexadecimal.
const MARK: MirroredFile = MirroredFile { format: CheckedJson::new("repository", 2), growth_bytes: None };
pub(super) const PARTIAL: &str = ".partial";
/// The prefix of the test objects that are written and deleted to check the permissions on a bucket.
const PROBE: &str = "repository.probe-";

#[derive(Clone, Debug)]
pub struct Repository {
    medium: Medium,
    keyring: Keyring,
    /// The ID of the cluster that owns the repository, or `None` if the marker file `repository` is missing or damaged.
    cluster_id: Option<u128>,
}

/// One backup in the listing of a repository.
#[derive(Debug)]
pub struct Listed {
    pub id: String,
    /// The backup's manifest, or the error from reading it.
    pub manifest: Result<BackupManifest, BackupError>,
    /// Why the backup cannot be fully restored although its manifest is intact: a file or a parent is missing.
    pub problem: Option<String>,
}

/// The content of a repository.
#[derive(Debug, Default)]
pub struct Listing {
    /// The backups, sorted by name.
    pub backups: Vec<Listed>,
    /// The directories without a manifest: backups that are being written or removed.
    pub partial: Vec<String>,
    /// Entries that rondo did not create.
    pub foreign: Vec<String>,
    pub heads: Vec<BackupHead>,
}

impl Listing {
    pub fn find(&self, id: &str) -> Option<&Listed> {
        self.backups.binary_search_by(|listed| listed.id.as_str().cmp(id)).ok().map(|index| &self.backups[index])
    }

    /// The parts of cluster backups that the heads name, but that are not there: they were pruned, or have vanished.
    pub fn unlisted(&self) -> impl Iterator<Item = &HeadPart> {
        self.heads.iter().filter_map(|head| head.part.as_ref()).filter(|part| self.find(&part.id).is_none())
    }
}

impl Listed {
    /// See [`BackupManifest::order`]. If the manifest is unreadable, this is the time in the backup's name.
    pub fn order(&self) -> u64 {
        self.manifest.as_ref().map_or_else(|_| millis_of(&self.id).unwrap_or(0), BackupManifest::order)
    }

    /// Returns the manifest if the backup is finished and no file of its chain is missing.
    pub fn usable(&self) -> Option<&BackupManifest> {
        self.manifest.as_ref().ok().filter(|manifest| self.problem.is_none() && !manifest.is_unfinished())
    }
}

impl Repository {
    /// Opens a repository for writing. Initialises a location that is missing or empty.
    pub fn create(medium: Medium, keyring: &Keyring, cluster_id: u128) -> Result<Repository, BackupError> {
        if let Medium::Directory(path) = &medium {
            create_dir(path, true)?;
        }
        let files = medium.list("")?;
        Repository::claim(medium, &files, keyring, cluster_id)
    }

    /// Opens a repository for writing that is known to exist. A location that is missing or empty is refused, because a
    /// mount may be missing.
    pub fn reopen(medium: Medium, keyring: &Keyring, cluster_id: u128) -> Result<Repository, BackupError> {
        let files = match medium.list("") {
            Err(error) if error.is_missing() => Vec::new(),
            files => files?,
        };
        if !has_backups(&files) && files.iter().all(|file| !MARK.paths().contains(&file.name)) {
            return Err(BackupError::unfit(format!(
                "the backups in {} have vanished; if they are on another disk or server, mount it. To begin again \
                 without them, set the schedule again",
                medium.path().display()
            )));
        }
        Repository::claim(medium, &files, keyring, cluster_id)
    }

    /// Checks that a location with these `files` belongs to the cluster, and marks it if it has no mark.
    fn claim(
        medium: Medium,
        files: &[ListedFile],
        keyring: &Keyring,
        cluster_id: u128,
    ) -> Result<Repository, BackupError> {
        if let Some(found) = read_mark(&medium, files)? {
            check_cluster(medium.path(), found, cluster_id)?;
        } else if let Some(stranger) = files.iter().find(|file| !is_ours(&file.name) && !has_backups(files)) {
            return Err(not_ours(medium.path(), &stranger.name));
        } else {
            write_mark(&medium, cluster_id)?;
        }
        Ok(Repository { medium, keyring: keyring.clone(), cluster_id: Some(cluster_id) })
    }

    /// Opens a repository for reading.
    pub fn open(medium: Medium, keyring: &Keyring) -> Result<Repository, BackupError> {
        let files = medium.list("")?;
        let cluster_id = read_mark(&medium, &files)?;
        if cluster_id.is_none() && !has_backups(&files) {
            return Err(not_ours(medium.path(), files.first().map_or("nothing", |file| &file.name)));
        }
        Ok(Repository { medium, keyring: keyring.clone(), cluster_id })
    }

    /// Checks that this process may write to the repository. `disk` is the ID of its data directory. It gives each member
    /// its own test object, because all check at once, and some servers accept one write a second to a name.
    pub fn check_writable(&self, disk: u64) -> Result<(), BackupError> {
        match &self.medium {
            Medium::Bucket(bucket) => {
                let name = format!("{PROBE}{disk:016x}");
                bucket.write(&name, "probe".into()).map_err(BackupError::io("write to", self.path()))?;
                ignore_missing(bucket.remove(&name)).map_err(BackupError::io("delete from", self.path()))
            }
            Medium::Directory(path) => rustix::fs::access(path, rustix::fs::Access::WRITE_OK)
                .map_err(|error| BackupError::io("write to", path)(error.into())),
        }
    }

    pub fn medium(&self) -> &Medium {
        &self.medium
    }

    /// The path of the directory, or the URL of the bucket.
    pub fn path(&self) -> &Path {
        self.medium.path()
    }

    pub fn keyring(&self) -> &Keyring {
        &self.keyring
    }

    pub fn cluster_id(&self) -> Option<u128> {
        self.cluster_id
    }

    /// Reads all manifests, and checks that the files and parents that they name exist.
    pub fn list(&self) -> Result<Listing, BackupError> {
        let (files, mut ids) = (self.medium.list("")?, Vec::new());
        let mut listing = Listing { heads: read_heads(&self.medium, &files)?, ..Listing::default() };
        for file in files.into_iter().filter(|file| !is_ours(&file.name)) {
            match file.name {
                name if name.ends_with(PARTIAL) => listing.partial.push(name),
                name if file.bytes.is_none() && is_id(&name) => ids.push(name),
                name => listing.foreign.push(name),
            }
        }
        for (id, listed) in ids.iter().zip(in_parallel(&ids, |id| self.examine(id))) {
            match listed? {
                Some(listed) => listing.backups.push(listed),
                None => listing.partial.push(id.clone()),
            }
        }
        // A head may name a backup that was finished after the listing.
        let late: Vec<String> = listing.unlisted().map(|part| part.id.clone()).filter(|id| is_id(id)).collect();
        for listed in in_parallel(&late, |id| self.examine(id)) {
            listing.backups.extend(listed?);
        }
        listing.backups.sort_by(|one, other| one.id.cmp(&other.id));
        listing.partial.retain(|name| listing.backups.iter().all(|listed| listed.id != *name));
        // Mark every backup whose parent is missing or broken, and repeat until nothing changes. One pass may not
        // suffice: if the node's clock was set back, a parent sorts after its incremental backups.
        while let Some((index, problem)) = next_broken_link(&listing.backups) {
            listing.backups[index].problem = Some(problem);
        }
        Ok(listing)
    }

    /// Reads the manifest of backup `id` and checks that its files exist. `None` if the backup is partial.
    fn examine(&self, id: &str) -> Result<Option<Listed>, BackupError> {
        let files = match (&self.medium, self.medium.list(id)) {
            (Medium::Directory(_), Ok(files)) => files,
            (Medium::Directory(_), Err(error)) if error.is_missing() && !self.has(id)? => return Ok(None),
            (Medium::Directory(_), Err(error)) => {
                return Ok(Some(Listed { id: id.to_owned(), manifest: Err(error), problem: None }));
            }
            (Medium::Bucket(_), files) => match files? {
                files if files.iter().any(|file| file.name == MANIFEST) => files,
                _ if self.medium.has_file(&format!("{id}/{MANIFEST}"))? => self.medium.list(id)?,
                _ => return Ok(None),
            },
        };
        let manifest = self.manifest(id).and_then(|manifest| {
            let found = manifest.cluster_id().unwrap_or_default();
            check_cluster(&self.backup_path(id), found, self.cluster_id.unwrap_or(found)).map(|()| manifest)
        });
        let problem = manifest.as_ref().ok().and_then(|manifest| manifest.missing_file(&files));
        Ok(Some(Listed { id: id.to_owned(), manifest, problem }))
    }

    /// The directory of a backup, or its URL.
    pub fn backup_path(&self, id: &str) -> PathBuf {
        self.path().join(id)
    }

    /// True if the repository has a backup of this name, readable or not. In a bucket, a backup counts as absent only if
    /// a listing and a read both lack its manifest.
    pub fn has(&self, id: &str) -> Result<bool, BackupError> {
        match &self.medium {
            _ if !is_id(id) => Ok(false),
            Medium::Directory(_) => self.medium.has_file(id),
            Medium::Bucket(_) => Ok(self.medium.list(id)?.iter().any(|file| file.name == MANIFEST)
                || self.medium.has_file(&format!("{id}/{MANIFEST}"))?),
        }
    }

    /// The manifest of a backup.
    pub fn manifest(&self, id: &str) -> Result<BackupManifest, BackupError> {
        self.manifest_and_key(id).map(|(manifest, _)| manifest)
    }

    /// Reads the manifest of backup `id`, and reports which cluster key the backup is encrypted under.
    pub(super) fn manifest_and_key(&self, id: &str) -> Result<(BackupManifest, Wrapped), BackupError> {
        let (name, path) = (format!("{id}/{MANIFEST}"), self.backup_path(id).join(MANIFEST));
        let read = is_id(id).then(|| self.medium.read(&name, &self.keyring, BACKUP_MANIFEST_BYTES_MAX));
        let (bytes, wrapped) = match read.map(|read| read.map_err(BackupError::io("read", &path))) {
            Some(Ok(read)) => read,
            Some(Err(error)) if !error.is_missing() || self.has(id)? => return Err(error),
            Some(Err(_)) | None => {
                let what = format!("there is no backup {id:?} in {}", self.path().display());
                return Err(BackupError::unfit(format!("{what}; `rondo backup list` lists the available backups")));
            }
        };
        let manifest = BackupManifest::decode(&bytes).map_err(|fault| match fault {
            Fault::Bad(what) => BackupError::damaged(&path, what),
            Fault::Version { .. } => BackupError::unfit(format!("{}: {fault}", path.display())),
        })?;
        if manifest.id != id {
            return Err(BackupError::damaged(
                &path,
                format!("the manifest belongs to a different backup, {}", manifest.id),
            ));
        }
        Ok((manifest, wrapped))
    }

    /// Finds the newest backup of `node` that was made for `keyspace`. A `keyspace` of `None` selects backups of all
    /// keyspaces. If a backup's manifest is unreadable, its keyspace is unknown and it counts as a match. Only names
    /// before `next_id` count: later ones come from a clock that was ahead.
    pub fn newest(&self, node: &str, keyspace: Option<&str>, next_id: &str) -> Result<Option<Listed>, BackupError> {
        let is_earlier = |name: &&String| !name.ends_with(PARTIAL) && name.as_str() < next_id;
        for id in self.directories_of(node)?.iter().rev().filter(is_earlier) {
            let may_fit = |listed: &Listed| {
                listed.manifest.as_ref().ok().is_none_or(|manifest| manifest.keyspace.as_deref() == keyspace)
            };
            if let Some(listed) = self.examine(id)?.filter(may_fit) {
                return Ok(Some(listed));
            }
        }
        Ok(None)
    }

    /// Begins the backup `id` of `node`. First cleans up the node's earlier backups that were interrupted before they
    /// wrote a manifest.
    pub fn begin(&self, id: &str, node: &str) -> Result<Partial, BackupError> {
        assert!(is_id(id), "{id:?} is not the name of a backup");
        let directories = self.directories_of(node)?;
        let last = directories.iter().rfind(|name| name.as_str() <= id);
        for name in &directories {
            if name.ends_with(PARTIAL) || Some(name) == last && !self.has(name)? {
                self.medium.remove_all(name)?;
            } else if name == id {
                return Err(BackupError::unfit(format!(
                    "the backup {id} exists already; check the clock, and try again"
                )));
            }
        }
        let partial = Partial::new(self, id);
        if let Medium::Directory(_) = self.medium {
            create_dir(&partial.path(), false)?;
        }
        Ok(partial)
    }

    /// Removes a complete or partial backup. It is first invalidated atomically, so an interruption never leaves an
    /// incomplete backup that looks valid.
    pub fn remove(&self, name: &str) -> Result<(), BackupError> {
        let id = name.strip_suffix(PARTIAL).unwrap_or(name);
        assert!(is_id(id), "{name:?} is not the name of a backup");
        let (withdrawn, left) = match &self.medium {
            Medium::Directory(_) if id != name => (Ok(()), name.to_owned()),
            Medium::Directory(path) => {
                let left = format!("{id}{PARTIAL}");
                (fs::rename(path.join(id), path.join(&left)), left)
            }
            Medium::Bucket(bucket) => (bucket.remove(&format!("{name}/{MANIFEST}")), name.to_owned()),
        };
        ignore_missing(withdrawn).map_err(BackupError::io("remove", &self.backup_path(name)))?;
        self.medium.remove_all(&left)
    }

    /// Lists the names of a node's backups, both complete and partial, oldest first.
    fn directories_of(&self, node: &str) -> Result<Vec<String>, BackupError> {
        let is_own = |name: &String| {
            let id = name.strip_suffix(PARTIAL).unwrap_or(name);
            is_id(id) && node_of(id) == Some(node)
        };
        let directories = self.medium.list("")?.into_iter().filter(|file| file.bytes.is_none());
        Ok(directories.map(|file| file.name).filter(is_own).collect())
    }
}

/// Finds the first backup whose parent is missing or has a problem, skipping backups that are already marked with a
/// problem. Returns the backup's index and a description of its problem.
fn next_broken_link(backups: &[Listed]) -> Option<(usize, String)> {
    backups.iter().enumerate().find_map(|(index, listed)| {
        if listed.problem.is_some() {
            return None;
        }
        let child = listed.manifest.as_ref().ok()?;
        let name = child.parent.as_ref()?;
        let Ok(parent) = backups.binary_search_by(|known| known.id.cmp(name)).map(|index| &backups[index]) else {
            return Some((index, format!("its parent backup {name} is missing")));
        };
        match &parent.manifest {
            Ok(manifest) if parent.problem.is_none() => Some((index, check_link(manifest, child).err()?.to_string())),
            Ok(_) | Err(_) => Some((index, format!("its parent backup {name} cannot be restored"))),
        }
    })
}

/// Reads the marker file. It is unencrypted, because nodes with and without cluster keys may share a repository.
fn read_mark(medium: &Medium, files: &[ListedFile]) -> Result<Option<u128>, BackupError> {
    for file in files.iter().filter(|file| MARK.paths().contains(&file.name) && file.bytes != Some(0)) {
        let bytes = match medium.read(&file.name, &Keyring::PLAIN, PAGE_BYTES as u64) {
            Ok((bytes, _)) => bytes,
            Err(error) => {
                BackupError::io("read", &medium.path().join(&file.name))(error).damage().map(|_| Vec::new())?
            }
        };
        if let Some(cluster_id) = MARK.decode::<String>(&bytes).and_then(|id| u128::from_str_radix(&id, 16).ok()) {
            return Ok(Some(cluster_id));
        }
    }
    Ok(None)
}

fn write_mark(medium: &Medium, cluster_id: u128) -> Result<(), BackupError> {
    let (mark, path) = (format!("{cluster_id:032x}"), medium.path());
    match medium {
        Medium::Directory(_) => {
            let disk = StdDisk::open_plain(path).map_err(BackupError::io("open", path))?;
            run_ready(MARK.write(&disk, &mark)).map_err(BackupError::within(path))
        }
        Medium::Bucket(bucket) => {
            bucket.write(MARK.format.name, MARK.encode(&mark).into()).map_err(BackupError::io("write to", path))
        }
    }
}

/// Creates a directory that only this user can access: a backup is as secret as the data directory.
fn create_dir(path: &Path, with_parents: bool) -> Result<(), BackupError> {
    let made = DirBuilder::new().mode(0o700).recursive(with_parents).create(path);
    made.map_err(BackupError::io("create", path))
}

/// True if `name` is expected next to the backups: the marker file `repository`, a copy of it, or `lost+found`.
fn is_ours(name: &str) -> bool {
    name.split('.').next() == Some(MARK.format.name) || name == "lost+found"
}

fn has_backups(files: &[ListedFile]) -> bool {
    files.iter().any(|file| file.bytes.is_none() && is_id(&file.name))
}

fn check_cluster(path: &Path, found: u128, expected: u128) -> Result<(), BackupError> {
    if found == expected {
        return Ok(());
    }
    Err(BackupError::unfit(format!(
        "{path} belongs to cluster {found:032x}, not to {expected:032x}; use a separate directory for each \
         cluster",
        path = path.display()
    )))
}

fn not_ours(path: &Path, found: &str) -> BackupError {
    BackupError::unfit(format!(
        "{path} is not a rondo backup directory: it holds {found:?}; use an empty directory, or one made by \
         `rondo backup create`",
        path = path.display()
    ))
}
