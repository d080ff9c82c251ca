//! The progress file of a restore into a running cluster: its name, what identifies it, and how it is saved.

use rondo_common::exit::Failure;
use rondo_common::text::counted;

use super::RestoreArguments;
use super::machine::{EarlierRun, RestoreProgress};
use super::selection::{SelectedKeys, Selection};
use super::slice::Slice;
use super::source::RestoreSource;
use crate::eprint_line;
use crate::transfer::ProgressFile;

/// `None` for a single key, whose restore must not replace the progress of another one.
pub(super) struct RestoreFile(Option<ProgressFile>);

impl RestoreFile {
    /// Returns the file, and the progress with which the restore into `cluster` starts.
    pub(super) fn open(
        cluster: u64,
        source: &RestoreSource,
        selection: &Selection<'_>,
        arguments: &RestoreArguments,
    ) -> Result<(RestoreFile, RestoreProgress), Failure> {
        let RestoreArguments { existing, fit, keyspace, keys, new_name, slice, resume, .. } = arguments;
        let Slice { number, count } = slice.unwrap_or(Slice::WHOLE);
        let manifests = || source.chains.iter().map(|chain| chain.newest());
        let backups: Vec<_> = manifests().map(|manifest| (&manifest.cluster, &manifest.id)).collect();
        let job = format!("{backups:?} {existing:?} {fit} {keyspace:?} {keys:?} {new_name:?} {count}");
        let file = ProgressFile::new(format!("restore-{cluster:016x}-{number}.progress"), job);
        let file = Some(file).filter(|_| !matches!(selection.keys(), SelectedKeys::Key(_)));
        let earlier = match file.as_ref().map_or(Ok(None), ProgressFile::load) {
            Ok(saved) => saved.map_or(EarlierRun::None, EarlierRun::Same),
            Err(failure) if *resume => return Err(failure),
            Err(_) => EarlierRun::Unusable,
        };
        let is_own_cluster =
            new_name.is_none() && manifests().all(|manifest| manifest.cluster_id() == Some(cluster.into()));
        let progress = RestoreProgress::after(earlier, *resume, is_own_cluster);
        if 0 < progress.restored {
            let keys = counted(progress.restored, "key");
            eprint_line(format!("rondo: the restore continues after {keys}, and checks those at the end"));
        }
        Ok((RestoreFile(file), progress))
    }

    /// The restore goes on if this fails, so that it also runs in a read-only directory.
    pub(super) fn save(&self, progress: &RestoreProgress) {
        let Some(file) = &self.0 else { return };
        if let Err(error) = file.save_durably(progress) {
            file.warn(&error);
            // The earlier progress lacks the keys that are begun from here on.
            file.remove();
        }
    }

    pub(super) fn remove(&self) {
        self.0.iter().for_each(ProgressFile::remove);
    }
}
