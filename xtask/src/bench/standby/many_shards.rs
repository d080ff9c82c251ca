//! Measures the copy from a primary of 48 shards: the bytes in a round trip, and the time to make up a cut.

use std::sync::atomic::Ordering;
use std::thread;
use std::time::{Duration, Instant};

use super::ROUND_TRIP;
use super::sites::{Sites, unix_seconds};
use crate::bench::harness::statistics::percentile;
use crate::bench::harness::table::{Goal, Row};
use crate::bench::harness::{Harness, say};
use crate::bench::report::Report;
use crate::servers::{series, wait_within};

/// Three nodes of 16 shards.
const MANY: (usize, u16) = (3, 16);
/// The bytes in a round trip are counted over this link, on which the cores do not bound them.
const LONG_ROUND_TRIP: Duration = Duration::from_secs(1);
const LARGE_VALUE_BYTES: usize = 20_000;
/// The members of `docs/capacity.md`. Each has three copiers, and a lone member has four.
const ORDERED_MEMBERS: f64 = 21.0 * 0.75;
const OBJECTS_SENT: &str = "rondo_standby_objects_sent_total";
const CUT: Duration = Duration::from_secs(30);
/// The standby has made up a cut when its lag is below this many seconds.
const CAUGHT_UP_SECONDS: f64 = 2.0;
const WAIT_MAX: Duration = Duration::from_secs(120);

pub(super) fn measure(harness: &Harness, report: &mut Report) -> Result<(), String> {
    let (one, many) = (bytes_a_round_trip(harness, (1, 1), 8000)?, bytes_a_round_trip(harness, MANY, 16_000)?);
    report.add_row(Row::new("bytes in a round trip to one member, from one shard", one / 1e6, "MB"));
    report.add_row(Row::new("the same from 48 shards", many / 1e6, "MB"));
    report.add_row(Row::new("the same, relative to one shard", many / one, "").with_goal(Goal::AtLeast(1.0)));
    // A copier reads a large virtual node from one shard, so the lower figure counts.
    let rate = ORDERED_MEMBERS * one.min(many) / ROUND_TRIP.as_secs_f64() / 1e6;
    report.add_row(
        Row::new("rate that the round trips allow for 21 members", rate, "MB/s").with_goal(Goal::AtLeast(1000.0)),
    );
    measure_cut(harness, report)
}

/// Copies `keys` keys to a single node, and counts the values that the primary sends, after the first fifth and before
/// the last tenth.
fn bytes_a_round_trip(harness: &Harness, primary: (usize, u16), keys: u64) -> Result<f64, String> {
    say(&format!("the bytes in a round trip from {} shards", primary.0 * usize::from(primary.1)));
    let sites = Sites::start_hidden(harness, primary)?;
    let generator_of = |cluster| harness.load_generator(cluster, keys).with_value_bytes(LARGE_VALUE_BYTES);
    generator_of(&sites.primary).load()?;
    sites.link.set_round_trip(LONG_ROUND_TRIP);
    sites.follow()?;
    let sent = || -> f64 { sites.primary.admins().iter().flat_map(|admin| series(*admin, OBJECTS_SENT)).sum() };
    let reach = |share: f64| {
        wait_within("the copy", WAIT_MAX, || share * keys as f64 <= sent()).map(|()| (Instant::now(), sent()))
    };
    let ((began, before), (ended, after)) = (reach(0.2)?, reach(0.9)?);
    sites.await_copy()?;
    generator_of(&sites.standby).expect_all_keys()?;
    Ok((after - before) * LARGE_VALUE_BYTES as f64 / (ended - began).div_duration_f64(LONG_ROUND_TRIP))
}

fn measure_cut(harness: &Harness, report: &mut Report) -> Result<(), String> {
    say("48 shards at half the highest rate, and a cut");
    let sites = Sites::start(harness, [MANY, (3, 4)], ROUND_TRIP)?;
    sites.follow()?;
    sites.await_copy()?;
    let highest = sites.highest_rate()?;
    report.add_row(Row::new("48 shards: the highest rate of puts, until all are copied", highest, "/s"));
    let half = format!("--rate {:.0}", highest / 2.0);
    let lag = percentile(&sites.puts(&half, 3 * harness.seconds(), false)?.lags, 99).unwrap_or(f64::NAN);
    report.add_row(Row::new("48 shards: P99 of the lag at half that rate", lag, "s").with_goal(Goal::AtMost(1.0)));

    sites.link.is_cut.store(true, Ordering::Relaxed);
    let (has_ended, made_up) = thread::scope(|scope| {
        let watcher = scope.spawn(|| {
            thread::sleep(CUT);
            sites.link.is_cut.store(false, Ordering::Relaxed);
            let is_close = || sites.as_of_seconds().is_some_and(|as_of| unix_seconds() - as_of < CAUGHT_UP_SECONDS);
            let began = Instant::now();
            (wait_within("the end of the backlog", WAIT_MAX, is_close).is_ok(), began.elapsed())
        });
        while !watcher.is_finished() {
            sites.puts(&half, CUT.as_secs() / 2, false)?;
        }
        watcher.join().map_err(|_| "the watcher has panicked".to_owned())
    })?;
    let row = Row::new("48 shards: time to make up a cut of 30 s at that rate", made_up.as_secs_f64(), "s");
    report.add_row(row.ended(has_ended).with_goal(Goal::AtMost(60.0)));
    sites.verify()
}
