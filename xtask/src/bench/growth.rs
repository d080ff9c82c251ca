//! Measures client latency while a cluster grows from three nodes to five and shrinks again. Produces a timeline and a
//! chart.
//!
//! A constant load runs at half of the rate that three nodes sustain with a p99 of 10 ms. Meanwhile two nodes join,
//! receive their share of the keys, hand it back and leave. Each second's p99 is compared with those before the first
//! change, which reduces the effect of other tenants of the machine.

use std::fmt::Write;
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::Value;

use super::report::Report;
use super::{BenchOptions, CONNECTIONS, VALUE_BYTES, cluster, fill, loadgen, median, say, window};
use crate::proc::{dist, json, output};
use crate::servers::Cluster;

/// Two gigabytes of values.
const KEYS: u64 = 2_000_000;
/// The latency and error objective. The peak is the highest rate that meets it.
const OBJECTIVE: &str = "--slo p99=10ms --slo errors=0.01%";
/// How long each rate is tried.
const TRIAL_SECONDS: u64 = 5;
/// The duration of each phase without changes.
const CALM: Duration = Duration::from_secs(20);
const PICTURE: &str = "target/growth.svg";
/// The names of the phases, in order.
const PHASES: [&str; 5] = ["three nodes", "two join, keys move", "five nodes", "two leave, keys move", "three nodes"];

/// One second of the load.
#[derive(Clone, Copy, Debug)]
struct Second {
    phase: usize,
    done: f64,
    failed: f64,
    p99_millis: f64,
}

/// Reports the slowdown of requests while keys move, and writes the chart.
pub fn measure(options: &BenchOptions, report: &mut Report) -> Result<(), String> {
    let mut cluster = cluster(3, &[])?;
    let keys = if options.quick { KEYS / 20 } else { KEYS };
    say(&format!("growth: writing {} MB", keys * VALUE_BYTES as u64 / 1_000_000));
    fill(&cluster, keys, &format!("--connections {CONNECTIONS} --depth 4"))?;
    cluster.wait_until_in_sync()?;
    let arguments = format!("--reads 0.9 --keys {keys} --connections {CONNECTIONS}");
    let mut search = loadgen(&cluster, "find-peak", &format!("{arguments} {OBJECTIVE}"));
    let peak = json(search.args(window(TRIAL_SECONDS)))?["peak_per_second"].as_f64();
    let rate = peak.ok_or("no rate holds the objective")? / 2.0;
    say(&format!("growth: {rate:.0} requests a second, all the time"));
    let load = loadgen(&cluster, "run", &format!("{arguments} --rate {rate} --warmup 0s --duration 60m --json -"))
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .map_err(|error| format!("cannot start the load generator: {error}"))?;
    let (began, mut phase_ends) = (Instant::now(), Vec::new());
    let grown = PHASES.iter().enumerate().try_for_each(|(phase, name)| {
        say(&format!("growth: {name}"));
        pass_through(&mut cluster, phase)?;
        phase_ends.push(began.elapsed().as_secs_f64());
        Ok(())
    });
    let seconds = end(load, &phase_ends);
    let seconds = grown.and(seconds)?;
    report_seconds(&seconds, report);
    std::fs::write(PICTURE, picture(&seconds)).map_err(|error| format!("{PICTURE}: {error}"))?;
    report.note(&format!("The picture of it is in {PICTURE}."));
    Ok(())
}

/// Makes the changes of a phase, and waits for their end.
fn pass_through(cluster: &mut Cluster, phase: usize) -> Result<(), String> {
    match phase {
        1 => {
            cluster.join()?;
            cluster.join()?;
            order(cluster, &["add", "--yes"])?;
            cluster.wait_until_ring_stays()
        }
        3 => {
            order(cluster, &["leave", "n3", "n4", "--yes"])?;
            cluster.wait_until_ring_stays()
        }
        _ => {
            thread::sleep(CALM);
            Ok(())
        }
    }
}

fn order(cluster: &Cluster, arguments: &[&str]) -> Result<(), String> {
    let mut command = Command::new(dist("rondo"));
    command.arg("cluster").args(arguments).args(["--admin", &cluster.admin().to_string()]);
    output(&mut command).map(|_| ())
}

/// Interrupts the load, and returns what it measured in each second. Phase number I ended `phase_ends[I]` seconds after
/// the start.
fn end(load: Child, phase_ends: &[f64]) -> Result<Vec<Second>, String> {
    output(Command::new("kill").args(["-INT", &load.id().to_string()]))?;
    let result = load.wait_with_output().map_err(|error| format!("the load generator: {error}"))?;
    let result: Value = serde_json::from_slice(&result.stdout)
        .map_err(|error| format!("the load generator prints no JSON: {error}"))?;
    let timeline = result["timeline"].as_array().map_or(&[][..], Vec::as_slice);
    // The last entry covers less than a second.
    let seconds = &timeline[..timeline.len().saturating_sub(1)];
    Ok(seconds.iter().filter_map(|second| Second::of(second, phase_ends)).collect())
}

impl Second {
    /// Parses one entry of the timeline. `None` if nothing was answered in that second.
    fn of(second: &Value, phase_ends: &[f64]) -> Option<Second> {
        let end = second["second"].as_f64()?;
        Some(Second {
            phase: phase_ends.iter().filter(|phase_end| **phase_end <= end).count().min(PHASES.len() - 1),
            done: second["done"].as_f64()?,
            failed: second["failed"].as_f64()?,
            p99_millis: second["p99_micros"].as_f64()? / 1e3,
        })
    }
}

fn report_seconds(seconds: &[Second], report: &mut Report) {
    let of_phase = |phase: usize| seconds.iter().filter(move |second| second.phase == phase);
    let p99_of = |phase: usize| median(of_phase(phase).map(|second| second.p99_millis).collect());
    let mut timeline = String::from(
        "| from | what happens | requests/s | failed | p99, median of the seconds | worst second |\n|--:|---|--:|--:|--:|--:|\n",
    );
    for (phase, name) in PHASES.iter().enumerate() {
        let all = || of_phase(phase);
        let from = seconds.iter().take_while(|second| second.phase < phase).count();
        let rate = all().map(|second| second.done).sum::<f64>() / all().count().max(1) as f64;
        let failed: f64 = all().map(|second| second.failed).sum();
        let worst = all().map(|second| second.p99_millis).fold(0.0, f64::max);
        let p99 = p99_of(phase);
        let _ = writeln!(timeline, "| {from} s | {name} | {rate:.0} | {failed} | {p99:.1} ms | {worst:.1} ms |");
        if phase % 2 == 1 {
            report.add_amount(format!("p99 while {name}"), p99 / p99_of(0), "x that before", Some(2.0));
        }
    }
    report.note(&timeline);
}

/// An SVG chart of each second's p99 on a logarithmic scale, with a band for each phase.
fn picture(seconds: &[Second]) -> String {
    const WIDTH: f64 = 960.0;
    const HEIGHT: f64 = 320.0;
    const LEFT: f64 = 64.0;
    const TOP: f64 = 34.0;
    const BOTTOM: f64 = 28.0;
    let decades = |of: fn(f64, f64) -> f64| seconds.iter().map(|second| second.p99_millis.max(0.01).log10()).reduce(of);
    let (least, most) = (decades(f64::min).unwrap_or(0.0).floor(), decades(f64::max).unwrap_or(1.0).floor() + 1.0);
    let x = |at: usize| LEFT + at as f64 * (WIDTH - LEFT - 8.0) / seconds.len().max(1) as f64;
    let y = |decade: f64| TOP + (most - decade) / (most - least) * (HEIGHT - TOP - BOTTOM);
    let mut svg = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {WIDTH} {HEIGHT}\" font-family=\"system-ui, sans-serif\" font-size=\"12\">\n\
         <title>p99 of each second while a cluster grows and shrinks</title>\n<rect width=\"{WIDTH}\" height=\"{HEIGHT}\" fill=\"#fff\"/>\n"
    );
    for (phase, name) in PHASES.iter().enumerate() {
        let from = seconds.iter().take_while(|second| second.phase < phase).count();
        let to = seconds.iter().take_while(|second| second.phase <= phase).count();
        let (left, width, fill) = (x(from), x(to) - x(from), ["#f4f4f1", "#e2ecfb"][phase % 2]);
        let _ = writeln!(
            svg,
            "<rect x=\"{left:.1}\" y=\"{TOP}\" width=\"{width:.1}\" height=\"{}\" fill=\"{fill}\"/>\n\
             <text x=\"{:.1}\" y=\"{}\" text-anchor=\"middle\" fill=\"#333\">{name}</text>",
            HEIGHT - TOP - BOTTOM,
            left + width / 2.0,
            if phase % 2 == 0 { TOP - 6.0 } else { TOP - 20.0 },
        );
    }
    for decade in least as i32..=most as i32 {
        let at = y(f64::from(decade));
        let _ = writeln!(
            svg,
            "<line x1=\"{LEFT}\" x2=\"{WIDTH}\" y1=\"{at:.1}\" y2=\"{at:.1}\" stroke=\"#ccc\"/>\n\
             <text x=\"{}\" y=\"{:.1}\" text-anchor=\"end\" fill=\"#555\">{} ms</text>",
            LEFT - 6.0,
            at + 4.0,
            10f64.powi(decade),
        );
    }
    let points = seconds
        .iter()
        .enumerate()
        .map(|(at, second)| format!("{:.1},{:.1}", (x(at) + x(at + 1)) / 2.0, y(second.p99_millis.max(0.01).log10())));
    let points = points.collect::<Vec<_>>().join(" ");
    let _ = writeln!(svg, "<polyline points=\"{points}\" fill=\"none\" stroke=\"#2463c9\" stroke-width=\"2\"/>");
    let _ = writeln!(
        svg,
        "<text x=\"{LEFT}\" y=\"{}\" fill=\"#555\">p99 of each second; {} seconds in all</text>\n</svg>",
        HEIGHT - 8.0,
        seconds.len(),
    );
    svg
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_second_of_the_load_belongs_to_the_phase_in_which_it_ends() {
        let second = json!({ "second": 12, "done": 4032, "failed": 3, "p99_micros": 1200 });
        let second = Second::of(&second, &[11.5, 12.5]).expect("a second");
        assert_eq!((second.phase, second.done, second.failed, second.p99_millis), (1, 4032.0, 3.0, 1.2));
        assert!(Second::of(&json!({ "second": 13, "done": 0, "failed": 0, "p99_micros": null }), &[]).is_none());
        let picture = picture(&[second, Second { p99_millis: 40.0, phase: 2, ..second }]);
        assert!(picture.contains("100 ms") && picture.ends_with("</svg>\n"));
    }
}
