//! Relates a run to the `load` of its keys. A run alone does not know that they must exist, but a report of both does.

use crate::results::summary::{Summary, Verb};

/// The options that name the keys.
const NAMING: [&str; 5] = ["the cluster", "--keyspace", "--prefix", "--ring-share", "--keys-file"];

/// The problems of `run`, if one of `all` has loaded its keys before it, and none may have removed one.
pub(super) fn problems(run: &Summary, all: &[&Summary]) -> Vec<String> {
    let Some(wanted) = run.keys.filter(|_| run.setup.verb == Verb::Run) else { return Vec::new() };
    let has_keys =
        |other: &&&Summary| NAMING.iter().all(|name| other.setup.options.get(*name) == run.setup.options.get(*name));
    let mut related = all.iter().filter(has_keys);
    let is_loaded = related.clone().any(|load| {
        let is_before = load.timeline.started_at.saturating_add(load.took) <= run.timeline.started_at;
        let is_seen = load.keys.is_some_and(|keys| wanted.count <= keys.count && wanted.is_read_after(&keys));
        load.setup.verb == Verb::Load && is_before && is_seen && load.problems().is_empty()
    });
    let stay = related.all(|other| other.keys.is_some_and(|keys| !keys.may_be_absent));
    // A read of an insert may overtake it, unless the run sees its own writes.
    let must_exist = stay && run.may_overlook_misses() && wanted.is_read_after(&wanted);
    let (misses, unchecked) = (run.tally.not_found, run.tally.unchecked);
    let problems = [
        (must_exist && misses != 0, format!("{misses} reads of loaded keys found nothing")),
        (
            !wanted.are_foreign && unchecked != 0,
            format!("{unchecked} reads of loaded keys found a short or foreign value"),
        ),
    ];
    problems.into_iter().filter_map(|(applies, problem)| (is_loaded && applies).then_some(problem)).collect()
}
