//! The job that removes backups that are older than the backup schedule's retention period.

use std::sync::Arc;

use rondo_storage::backup::{BackupError, Repository};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{Ended, Job, JobState};
use crate::backups::Location;
use crate::backups::retention::{Pruned, prune};
use crate::supervisor::Lifecycle;

#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct PruneOrder {
    pub(crate) to: Location,
    /// The retention cutoff, in milliseconds since 1970. Backups made since then are kept.
    pub(crate) cutoff_millis: u64,
}

pub(super) fn run(lifecycle: &Lifecycle, order: &PruneOrder, job: &Job) -> Ended {
    let pruned = || -> Result<Pruned, BackupError> {
        let seen = lifecycle.with_node(|node| (node.data().to_owned(), node.keyring().clone(), node.view().cluster_id));
        let (data, keyring, cluster_id) = seen.ok_or(BackupError::Cut)?;
        let medium = order.to.open_for_node(&data, Arc::clone(&job.stop))?;
        prune(&Repository::create(medium, &keyring, cluster_id.into())?, order.cutoff_millis, false)
    };
    pruned().map_or_else(Ended::failed, |pruned| Ended {
        state: JobState::Done,
        message: pruned
            .unjudged
            .first()
            .map(|first| format!("backups that cannot be read were not pruned; the first is {first}"))
            .unwrap_or_default(),
        result: json!({ "removed": pruned.removed.len(), "bytes": pruned.bytes, "kept": pruned.kept }),
    })
}
