//! The scrub job: verifies the checksums of this node's files and compares its caches, with one thread per shard.

use std::path::PathBuf;
use std::{fs, io};

use rondo_common::admin_api::damage::DamagedKey;
use rondo_common::admin_api::jobs::{DamagedPlace, JobResult, ScrubParams, ScrubResult};
use rondo_common::text::counted;
use rondo_protocol::node::ShardIndex;
use rondo_protocol::repair::RepairCommand;
use rondo_protocol::trouble::Trouble;
use rondo_shards::JobStart;
use rondo_storage::scrub::{
    Damage, ScrubOptions, Scrubbed, ScrubbedCache, check_shard_cache, check_shard_files, check_shard_log,
    check_shard_store, forget_scrub_position, rest_times, save_scrub_findings,
};
use rondo_storage::{CacheProbe, CachedKey, Keyring, Wound, damaged_parts};

use super::{Ended, Job, JobState, NotBegun, after_checkpoint, on_each_shard};
use crate::limits::SCRUB_SHARE_PERCENT;
use crate::supervisor::Lifecycle;

/// A file in the data directory. While it exists, the saved positions may be those of a manual scrub. The schedule does
/// not continue there, because that scrub may be days old and would leave out all later runs.
const MANUAL: &str = "manual-scrub";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ScrubOrigin {
    Schedule,
    Command { resumes: bool },
}

/// A validated scrub request.
pub(super) struct Plan {
    rest_times: u32,
    pub(super) origin: ScrubOrigin,
    shards: usize,
    data: PathBuf,
    keyring: Keyring,
}

/// Validates the request.
pub(super) fn plan(lifecycle: &Lifecycle, params: ScrubParams) -> Result<Plan, NotBegun> {
    let share = params.share_percent.unwrap_or(SCRUB_SHARE_PERCENT);
    if !(1..=100).contains(&share) {
        return Err(NotBegun::Bad(format!("a scrub cannot use {share} percent of the storage time; use 1 to 100")));
    }
    let seen = lifecycle.with_node(|node| (node.lineages().len(), node.data().to_owned(), node.keyring().clone()));
    let (shards, data, keyring) = seen.ok_or(NotBegun::NotServing)?;
    let origin = ScrubOrigin::Command { resumes: params.resume };
    Ok(Plan { rest_times: rest_times(share), origin, shards, data, keyring })
}

/// Runs a scrub, which verifies the checksums of the node's data. It first takes a checkpoint, so that almost all
/// recent writes move from the write-ahead log into the data files.
pub(super) fn run(lifecycle: &Lifecycle, plan: Plan, job: &Job) -> Ended {
    let mut found = Scrubbed::default();
    check_directory(&plan, &mut found);
    let starts = after_checkpoint(lifecycle, job);
    let directories: Vec<PathBuf> = starts.iter().map(|start| start.directory.clone()).collect();
    // A scrub must also run on a disk that takes no writes. It then reads everything.
    let resumes = directories.len() == plan.shards
        && prepare_positions(&plan, &directories)
            .inspect_err(|error| tracing::warn!(%error, "this scrub cannot be resumed after an interruption"))
            .is_ok();
    let of_shards = on_each_shard(job, starts, |start, progress| {
        let JobStart { shard, directory, wounds, .. } = start;
        let report = |wounds: &[Wound]| {
            lifecycle.with_node(|node| node.add_wounds(shard, wounds.to_vec()));
        };
        let covers_changes = plan.origin != ScrubOrigin::Schedule;
        let options = ScrubOptions { rest_times: plan.rest_times, resumes, covers_changes, on_wounds: Some(&report) };
        let mut found = check_shard_store(&directory, &plan.keyring, &wounds, options, progress, &job.stop);
        if found.damaged != 0 {
            lifecycle.with_node(|node| node.check_dictionaries(shard));
        }
        found.add(check_shard_cache(&ShardCache { lifecycle, shard }, plan.rest_times, &job.stop));
        found.add(check_shard_files(&directory, &plan.keyring));
        let of_log = check_shard_log(&directory, &plan.keyring, plan.rest_times, &job.stop);
        let is_log_damaged = of_log.damaged > 0;
        found.add(of_log);
        if resumes {
            save_scrub_findings(&directory, &plan.keyring, &found);
        }
        if is_log_damaged {
            // Repair the damaged write-ahead log segment with a checkpoint. Its records are still in memory, so the
            // checkpoint writes them to the data files and deletes the segment.
            after_checkpoint(lifecycle, job);
        }
        found
    });
    let ended = of_shards.len();
    of_shards.into_iter().for_each(|of_shard| found.add(of_shard));
    let has_lost = lifecycle.with_node(|node| node.status().troubles.contains(Trouble::DataLost));
    if found.damaged == 0 && has_lost == Some(true) {
        let what = "data that no other node has is lost; `rondo damage list --data DIR` shows what".to_owned();
        found.note(plan.data.display().to_string(), what);
    }
    if !job.is_cancelled() {
        // Start a full anti-entropy repair in the background. The regular incremental repair checks only recently
        // written objects.
        lifecycle.with_node(|node| node.repair(Some(RepairCommand::Compare { copies: None, source: None })));
    }
    let ended = conclude(&plan, job, found, ended);
    if matches!(ended.state, JobState::Done | JobState::Damaged)
        && let Err(error) = directories.iter().try_for_each(|shard| forget_scrub_position(shard, &plan.keyring))
    {
        let message = format!("cannot remove the scrub's position, so the next scheduled one skips data: {error}");
        return Ended { state: JobState::Failed, message, ..ended };
    }
    ended
}

struct ShardCache<'a> {
    lifecycle: &'a Lifecycle,
    shard: ShardIndex,
}

impl ScrubbedCache for ShardCache<'_> {
    fn keys(&self, segment: usize) -> flume::Receiver<Option<Vec<CachedKey>>> {
        let closed = || flume::bounded(0).1;
        self.lifecycle.with_node(|node| node.cached_keys(self.shard, segment)).unwrap_or_else(closed)
    }

    fn compare(&self, probe: CacheProbe) {
        self.lifecycle.with_node(|node| node.compare_cache(self.shard, probe));
    }
}

/// Removes the saved positions of the `shards`, unless this scrub continues there.
fn prepare_positions(plan: &Plan, shards: &[PathBuf]) -> io::Result<()> {
    let marker = plan.data.join(MANUAL);
    let forget = || shards.iter().try_for_each(|shard| forget_scrub_position(shard, &plan.keyring));
    match plan.origin {
        ScrubOrigin::Schedule if marker.try_exists()? => forget().and_then(|()| fs::remove_file(&marker)),
        ScrubOrigin::Schedule => Ok(()),
        ScrubOrigin::Command { resumes: true } => fs::write(&marker, ""),
        ScrubOrigin::Command { resumes: false } => forget().and_then(|()| fs::write(&marker, "")),
    }
}

fn check_directory(plan: &Plan, found: &mut Scrubbed) {
    match damaged_parts(&plan.data, &plan.keyring) {
        Ok(damaged) => {
            found.files += 6;
            damaged.into_iter().for_each(|(name, what)| found.note(plan.data.join(name).display().to_string(), what));
        }
        Err(error) => found.note(plan.data.display().to_string(), error.to_string()),
    }
}

fn conclude(plan: &Plan, job: &Job, found: Scrubbed, ended: usize) -> Ended {
    let Scrubbed { earlier, damaged, .. } = found;
    let (objects, files, bytes) =
        (earlier.objects + found.objects, earlier.files + found.files, earlier.bytes + found.bytes);
    job.scrubbed_earlier.get_or_init(|| earlier);
    let damage = found.damage.iter().map(|Damage { place, what, routed }| DamagedPlace {
        place: place.clone(),
        what: what.clone(),
        key: routed.as_deref().and_then(DamagedKey::of_routed),
    });
    let result = Some(JobResult::Scrub(ScrubResult { objects, files, bytes, damaged, damage: damage.collect() }));
    let first = found.damage.first().map(|damage| format!("{}: {}", damage.place, damage.what));
    for damage in &found.damage {
        tracing::error!(
            place = damage.place,
            what = damage.what,
            "a scrub has found corrupt or unreadable data on this node"
        );
    }
    let (state, message) = match (job.is_cancelled(), found.cut_short, first) {
        (true, _, _) => {
            (JobState::Cancelled, "the scrub was cancelled; its result covers only the data checked so far".to_owned())
        }
        (false, Some(why), _) => (JobState::Failed, why),
        (false, None, _) if ended < plan.shards => {
            (JobState::Failed, "the scrub is incomplete: a shard stopped while it was being checked".to_owned())
        }
        (false, None, Some(first)) => {
            let places = counted(found.damaged, "damaged place");
            (JobState::Damaged, format!("the scrub found {places}; the first is {first}"))
        }
        (false, None, None) => (JobState::Done, String::new()),
    };
    Ended { state, message, result }
}
