//! Relates a `run` or `verify` to the `load` of its keys. Alone it does not know what they must hold, but a report of
//! both does.

use core::time::Duration;

use crate::limits::START_SPREAD_MAX;
use crate::results::summary::{Summary, Verb};

/// The options that name the keys.
const NAMING: [&str; 4] = ["the cluster", "--keyspace", "--prefix", "--ring-share"];

/// The problems of `reader`, if one of `all` has loaded its keys before it.
pub(super) fn problems(reader: &Summary, all: &[&Summary]) -> Vec<String> {
    let Some(wanted) = reader.keys else { return Vec::new() };
    let agrees = |other: &Summary, name: &str| other.setup.options.get(name) == reader.setup.options.get(name);
    let has_keys = |other: &&&Summary| {
        // A file may have been sorted since.
        let is_sorted = other.keys.is_some_and(|keys| keys.listed.is_some() && keys.listed == wanted.listed);
        NAMING.iter().all(|name| agrees(other, name)) && (agrees(other, "--keys-file") || is_sorted)
    };
    let related = all.iter().filter(has_keys);
    let loads = related.clone().filter(|load| {
        let is_before = load.timeline.started_at.saturating_add(load.took) <= reader.timeline.started_at;
        let is_seen = load.keys.is_some_and(|keys| wanted.count <= keys.count && wanted.is_read_after(&keys));
        load.setup.verb == Verb::Load && is_before && is_seen && load.problems().is_empty()
    });
    let Some(load) = loads.max_by_key(|load| load.timeline.started_at) else { return Vec::new() };

    let is_run = reader.setup.verb == Verb::Run;
    let stay = related.clone().all(|other| other.keys.is_some_and(|keys| !keys.may_be_absent));
    // A read of an insert may overtake it, unless the run sees its own writes.
    let must_exist = is_run && stay && reader.may_overlook_misses() && wanted.is_read_after(&wanted);
    // The clocks of several machines may differ, and a resumed load has written some keys before its start.
    let has_parts =
        related.clone().any(|other| other.setup.options.get("the number of parts").is_some_and(|count| count != "1"));
    let replaced_before =
        load.timeline.started_at.saturating_sub(if has_parts { START_SPREAD_MAX } else { Duration::ZERO });
    let oldest = reader.tally.oldest_write.filter(|_| load.skipped == 0).map(|nanos| Duration::from_nanos(nanos.get()));
    let (misses, unchecked) = (reader.tally.not_found, reader.tally.unchecked + reader.tally.perhaps_foreign);
    let problems = [
        (must_exist && misses != 0, format!("{misses} reads of loaded keys found nothing")),
        (
            !wanted.are_foreign && unchecked != 0,
            format!("{unchecked} reads of loaded keys found a short or foreign value"),
        ),
        (
            oldest.is_some_and(|oldest| oldest < replaced_before),
            "a loaded key had a value from before the load".to_owned(),
        ),
    ];
    problems.into_iter().filter_map(|(applies, problem)| applies.then_some(problem)).collect()
}
