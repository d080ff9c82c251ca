//! Chooses the parent of the next incremental backup, that is, the earlier backup on which it builds.

use rondo_storage::backup::{BackupError, BackupManifest, Chain, Repository};

use super::BackupParams;

/// Whether the next backup is full or incremental. An incremental one holds the chain of earlier backups that it builds
/// on.
pub(super) enum Base {
    Increment(Box<Chain>),
    /// The next backup is a full one. If it is a fallback, the field explains why an incremental backup is impossible.
    /// The field is `None` if a full backup was requested or is due, or if this is the first backup.
    Full(Option<String>),
}

type OnVerified<'a> = &'a dyn Fn(u64) -> Result<(), BackupError>;

/// The inputs for choosing the parent of a node's next backup, that is, the earlier backup on which it builds.
pub(super) struct NextBackup<'a> {
    pub(super) repository: &'a Repository,
    pub(super) params: &'a BackupParams,
    pub(super) manifest: &'a BackupManifest,
    pub(super) lineages: &'a [u64],
    /// The ID of the node's data directory.
    pub(super) disk: u64,
}

impl NextBackup<'_> {
    /// If the user chose a parent for the incremental backup, checks that it is suitable. Reads only the parent's
    /// manifest.
    pub(super) fn check_named_parent(&self) -> Result<(), BackupError> {
        let Some(id) = &self.params.parent else { return Ok(()) };
        self.why_unfit(&self.repository.manifest(id)?).map_or(Ok(()), |why| Err(refusal(id, &why)))
    }

    /// `on_verified` receives the bytes of earlier backups that were verified since its last call, and may cancel.
    pub(super) fn choose(&self, on_verified: OnVerified<'_>) -> Result<Base, BackupError> {
        if let Some(id) = &self.params.parent {
            return self
                .examine(id, on_verified)?
                .map(|chain| Base::Increment(Box::new(chain)))
                .map_err(|why| refusal(id, &why));
        }
        let BackupManifest { id, node, keyspace, .. } = self.manifest;
        let Some(newest) = self.repository.newest(node, keyspace.as_deref(), id)? else { return Ok(Base::Full(None)) };
        let full = |why: &str| Ok(Base::Full((!self.params.full).then(|| format!("{}: {why}", newest.id))));
        match &newest.manifest {
            Err(error) => return full(&error.to_string()),
            // Do not automatically use a backup from rondo 0.1.0 as the parent, because it omits some keys. The
            // operator may still choose it explicitly; the incremental backup then adds the omitted keys.
            Ok(parent) if !parent.cover.as_ref().is_some_and(|cover| cover.has_filled_keys) => {
                return full(
                    "the parent backup was made by version 0.1.0, whose backups omit keys that were copied to a new \
                     disk or a new member",
                );
            }
            Ok(parent) if self.is_of_other_directory(parent) => {
                return full(
                    &self.why_unfit(parent).unwrap_or_else(|| "the data directory was copied since".to_owned()),
                );
            }
            Ok(_) => {}
        }
        if Chain::resolve(self.repository, &newest.id).is_ok_and(|chain| self.wants_full_after(&chain)) {
            return Ok(Base::Full(None));
        }
        self.examine(&newest.id, on_verified)?
            .map_or_else(|why| full(&why), |chain| Ok(Base::Increment(Box::new(chain))))
    }

    /// True if `parent` was made of another copy of the data directory. Chains of two copies stay apart, so that the
    /// backups of either can be removed.
    fn is_of_other_directory(&self, parent: &BackupManifest) -> bool {
        parent.cover.as_ref().and_then(|cover| cover.disk).is_some_and(|disk| disk != self.disk)
    }

    /// True if the next backup should be full instead of incremental on top of `chain`. That is the case if a full
    /// backup was requested or is due. Returns false if `chain` is just an interrupted full backup, because that backup
    /// is resumed instead.
    fn wants_full_after(&self, chain: &Chain) -> bool {
        let age = self.manifest.created_unix.saturating_sub(chain.links()[0].created_unix);
        let is_wanted = self.params.full || self.params.full_after_seconds.is_some_and(|most| most <= age);
        is_wanted && !chain.links().iter().all(BackupManifest::is_unfinished)
    }

    /// Checks whether the backup `id` can be the base of an incremental backup. Returns the chain of that backup and
    /// its ancestors, or the reason why it is unsuitable.
    fn examine(&self, id: &str, on_verified: OnVerified<'_>) -> Result<Result<Chain, String>, BackupError> {
        let chain = match Chain::resolve(self.repository, id) {
            Ok(chain) => chain,
            Err(error) => return Ok(Err(error.to_string())),
        };
        let why = match self.why_unfit(chain.newest()) {
            None => chain.why_no_increment(self.manifest.created_unix.wrapping_mul(0x9e37_79b9) >> 16, on_verified)?,
            why => why,
        };
        Ok(why.map_or(Ok(chain), Err))
    }

    fn why_unfit(&self, parent: &BackupManifest) -> Option<String> {
        let next = self.manifest;
        if parent.cluster != next.cluster || parent.node != next.node || parent.keyspace != next.keyspace {
            return Some("it belongs to another node or covers different keyspaces".to_owned());
        }
        if !parent.losses().is_empty() {
            return Some("it is incomplete: objects were unreadable when it was made".to_owned());
        }
        let is_renumbered = !parent.shards.iter().map(|part| part.lineage).eq(self.lineages.iter().copied());
        if is_renumbered || parent.vnode_bits != next.vnode_bits {
            return Some("the node's shards were rebuilt since, and their records were renumbered".to_owned());
        }
        None
    }
}

fn refusal(id: &str, why: &str) -> BackupError {
    BackupError::unfit(format!("{id} cannot be the parent: {why}; omit --parent to choose one automatically"))
}
