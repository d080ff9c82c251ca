//! Measures the cost of metrics: a scrape of a large node, and its effect on requests.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use rondo_client::blocking::Client;
use rondo_client::{Level, Options};

use super::harness::statistics::{median_by, percentile};
use super::harness::{Harness, say};
use super::report::Report;
use crate::servers::Cluster;

/// The number of shards for which the scrape budget is defined.
const SHARDS: usize = 16;
const KEYS: u64 = 10_000;
/// The pause between two scrapes: a thousandth of Prometheus's usual interval.
const PAUSE: Duration = Duration::from_millis(10);

/// Reports the duration of a scrape, and the latency that it adds to gets.
pub fn measure(harness: &Harness, report: &mut Report) -> Result<(), String> {
    // A node has at most one shard per core. With fewer than `SHARDS`, scale the time linearly, which overestimates it.
    let shards = thread::available_parallelism().map_or(1, usize::from).min(SHARDS);
    let node = harness.cluster(1, &[&format!("--shards={shards}")])?;
    harness.load_generator(&node, KEYS).fill("")?;
    say("metrics: scrapes of a node that has nothing else to do");
    let scrapes = (0..100).map(|_| scrape(&node)).collect::<Result<Vec<_>, _>>()?;
    let (median, bytes) = median_by(scrapes, |(time, _)| millis(*time)).expect("there are scrapes");
    let of_all = millis(median) * SHARDS as f64 / shards as f64;
    report.add_amount(
        format!("a scrape of {SHARDS} shards ({shards} here: {} KiB)", bytes >> 10),
        of_all,
        "ms",
        Some(20.0),
    );

    say("metrics: gets beside scrapes, and between them");
    let [between, beside] = latencies(&node, Duration::from_secs(3 * harness.seconds()))?;
    for (name, percent) in [("median", 50), ("p99", 99)] {
        let [between, beside] = [&between, &beside].map(|times| percentile(times, percent).map_or(f64::NAN, millis));
        let what = format!("{name} of gets that begin during a scrape, against the others' ({between:.2} ms)");
        report.add_amount(what, beside - between, "ms later", Some(1.0));
    }
    Ok(())
}

/// Scrapes once. Returns the duration and the size of the response.
fn scrape(node: &Cluster) -> Result<(Duration, usize), String> {
    let began = Instant::now();
    let answer = node.scrape().map_err(|error| format!("a scrape failed: {error}"))?;
    Ok((began.elapsed(), answer.len()))
}

/// Runs sequential gets. Returns the sorted latencies of those that began between scrapes and of those that began
/// during one. The two phases alternate every few milliseconds, so noise affects both alike.
fn latencies(node: &Cluster, duration: Duration) -> Result<[Vec<Duration>; 2], String> {
    let client = Client::connect(&[node.addresses()]).map_err(|error| error.to_string())?;
    let options = Options::new().level(Level::One);
    let (is_scraping, is_over) = (AtomicBool::new(false), AtomicBool::new(false));
    let mut latencies = [Vec::new(), Vec::new()];
    thread::scope(|scope| {
        scope.spawn(|| {
            while !is_over.load(Ordering::Relaxed) {
                is_scraping.store(true, Ordering::Relaxed);
                // Ignore errors: the earlier scrapes were checked.
                let _ = scrape(node);
                is_scraping.store(false, Ordering::Relaxed);
                thread::sleep(PAUSE);
            }
        });
        let began = Instant::now();
        let mut ask = || -> Result<(), String> {
            while began.elapsed() < duration {
                let (asked, kind) = (Instant::now(), usize::from(is_scraping.load(Ordering::Relaxed)));
                client.get("key-000000000000", &options).map_err(|error| error.to_string())?;
                latencies[kind].push(asked.elapsed());
            }
            Ok(())
        };
        let asked = ask();
        is_over.store(true, Ordering::Relaxed);
        asked
    })?;
    latencies.iter_mut().for_each(|times| times.sort_unstable());
    if latencies.iter().any(Vec::is_empty) { Err("nothing was answered".to_owned()) } else { Ok(latencies) }
}

fn millis(time: Duration) -> f64 {
    time.as_secs_f64() * 1e3
}
