//! The job that removes backups that are older than the backup schedule's retention period.

use std::sync::Arc;

use rondo_common::admin_api::jobs::{JobResult, PruneResult};
use rondo_common::backups::retention::{Pruned, Retention, prune};
use rondo_common::backups::{Location, RetryPolicy};
use rondo_storage::backup::{BackupError, Repository};
use serde::{Deserialize, Serialize};

use super::{Ended, Job, JobState};
use crate::supervisor::Lifecycle;

#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct PruneParams {
    to: Location,
    /// The retention cutoff, in milliseconds since 1970. Backups made since then are kept.
    cutoff_millis: u64,
    /// See [`Retention`] for this field and the next one.
    now_millis: u64,
    interval_max_millis: u64,
}

impl PruneParams {
    pub(crate) fn new(to: Location, retention: Retention) -> PruneParams {
        PruneParams {
            to,
            cutoff_millis: retention.cutoff(),
            now_millis: retention.now,
            interval_max_millis: retention.interval_max,
        }
    }

    fn retention(&self) -> Retention {
        let keep = self.now_millis.saturating_sub(self.cutoff_millis);
        Retention { now: self.now_millis, keep, interval_max: self.interval_max_millis }
    }
}

pub(super) fn run(lifecycle: &Lifecycle, params: &PruneParams, job: &Job) -> Ended {
    let pruned = || -> Result<Pruned, BackupError> {
        let seen = lifecycle.with_node(|node| (node.data().to_owned(), node.keyring().clone(), node.view().cluster_id));
        let (data, keyring, cluster_id) = seen.ok_or(BackupError::Cut)?;
        let medium = params.to.open_for_node(&data, RetryPolicy::Patient { stop: Arc::clone(&job.stop) }, true)?;
        prune(&Repository::reopen(medium, &keyring, cluster_id.into())?, params.retention(), false)
    };
    pruned().map_or_else(Ended::failed, |pruned| Ended {
        state: JobState::Done,
        message: pruned
            .unjudged
            .first()
            .map(|first| format!("backups that cannot be read were not pruned; the first is {first}"))
            .unwrap_or_default(),
        result: Some(JobResult::Prune(PruneResult {
            removed: pruned.removed.len(),
            bytes: pruned.bytes,
            kept: pruned.kept,
        })),
    })
}
