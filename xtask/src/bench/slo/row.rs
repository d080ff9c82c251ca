//! The row of a phase at the fixed rate: its figures, the goals that it missed, and its Markdown.

use serde::Serialize;
use serde_json::Value;

use super::phase::Phase;
use super::scenario::{NODES, READS};
use crate::bench::harness::load_generator::number;
use crate::bench::harness::table::{Column, grouped, line, table};

const STEADY_P99_MILLIS_MAX: f64 = 10.0;
const GET_MILLIS_MAX: f64 = 200.0;
/// The highest P99 as a multiple of the steady one: during background work, with a node down, and during a flood.
const TIMES_STEADY_MAX: f64 = 1.5;
const TIMES_STEADY_NODE_DOWN_MAX: f64 = 2.0;
const TIMES_STEADY_FLOOD_MAX: f64 = 3.0;
/// The seconds with little steal time stand for a phase if there are this many, and they are this share of all.
const LOW_STEAL_SECONDS_MIN: f64 = 5.0;
const LOW_STEAL_SHARE_MIN: f64 = 1.0 / 3.0;
/// The errors of a put that was sent to a node which then died or hung.
const ERRORS_OF_SENT_PUTS: [&str; 4] = ["connection_lost", "no_answer", "deadline_passed", "unknown"];
const KINDS: [&str; 2] = ["get", "put"];

/// The P99 of gets and of puts in one phase, in milliseconds; NaN where nothing was answered.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Tails {
    all: [f64; 2],
    /// Of the seconds with less than 2 % of steal time.
    low_steal: [f64; 2],
    has_enough_low_steal: bool,
}

/// The figures that tell the machine's share of a latency from that of the nodes.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(super) struct Surroundings {
    /// Of gets and of puts, just before the phase.
    pub(super) floor_p99_millis: [f64; 2],
    pub(super) host_gaps: f64,
    /// Since the start of each running node.
    pub(super) longest_turn_millis: f64,
}

#[derive(Debug, Serialize)]
pub struct PhaseRow {
    phase: String,
    what: String,
    rate: u64,
    seconds: f64,
    steal_percent: f64,
    low_steal_seconds: f64,
    p99_millis: Tails,
    /// The P99 of gets and of puts as multiples of the steady ones.
    times_steady: [f64; 2],
    /// Whether the ratios and the goals refer to the seconds with little steal time.
    is_judged_by_low_steal: bool,
    slowest_get_millis: f64,
    #[serde(flatten)]
    surroundings: Surroundings,
    /// Gets and puts. A get that does not find its key has failed.
    failed: [f64; 2],
    /// The errors with their counts.
    errors: Vec<String>,
    /// `None` if there is no steady phase to compare with.
    missed: Option<Vec<String>>,
}

impl Tails {
    /// Reads a result of the load generator.
    pub(super) fn of(result: &Value) -> Tails {
        let p99s = |part: &Value| KINDS.map(|kind| number(&part[kind], "p99_micros") / 1e3);
        let (seconds, low_steal) = (number(result, "seconds"), &result["low_steal"]);
        let enough = LOW_STEAL_SECONDS_MIN.max(LOW_STEAL_SHARE_MIN * seconds);
        Tails {
            all: p99s(result),
            low_steal: p99s(low_steal),
            has_enough_low_steal: enough <= number(low_steal, "seconds"),
        }
    }

    fn judged(&self, by_low_steal: bool) -> [f64; 2] {
        if by_low_steal { self.low_steal } else { self.all }
    }
}

impl PhaseRow {
    /// Judges a `result` of the load generator at `rate` requests a second.
    pub(super) fn new(phase: Phase, remark: String, result: &Value, steady: Option<Tails>, rate: u64) -> PhaseRow {
        let tails = Tails::of(result);
        let by_low_steal = tails.has_enough_low_steal && steady.is_none_or(|steady| steady.has_enough_low_steal);
        let (ours, base) = (tails.judged(by_low_steal), steady.map_or([f64::NAN; 2], |it| it.judged(by_low_steal)));
        let failures = result["failures"].as_array().map_or(&[][..], Vec::as_slice);
        let text = |failure: &Value, field: &str| failure[field].as_str().unwrap_or_default().to_owned();
        let error = |it: &Value| format!("{} {} `{}`", it["count"], text(it, "kind"), text(it, "failure"));
        let not_found = number(result, "not_found");
        let absent = (not_found != 0.0).then(|| format!("{not_found} **not found**"));
        let mut row = PhaseRow {
            phase: phase.name(),
            what: if remark.is_empty() { phase.title() } else { format!("{}: {remark}", phase.title()) },
            rate,
            seconds: number(result, "seconds"),
            steal_percent: number(result, "steal_percent"),
            low_steal_seconds: number(&result["low_steal"], "seconds"),
            p99_millis: tails,
            times_steady: [0, 1].map(|kind| ours[kind] / base[kind]),
            is_judged_by_low_steal: by_low_steal,
            slowest_get_millis: number(&result["get"], "max_micros") / 1e3,
            failed: [number(&result["get"], "failed") + not_found, number(&result["put"], "failed")],
            errors: failures.iter().map(error).chain(absent).collect(),
            missed: None,
            surroundings: Surroundings::default(),
        };
        let was_sent = |it: &&Value| it["kind"] == "put" && ERRORS_OF_SENT_PUTS.contains(&&*text(it, "failure"));
        let sent_puts = failures.iter().filter(was_sent).map(|failure| number(failure, "count")).sum();
        row.missed = steady.map(|_| row.missed_goals(phase, sent_puts, number(result, "unsent")));
        row
    }

    pub(super) fn beside(self, surroundings: Surroundings) -> PhaseRow {
        PhaseRow { surroundings, ..self }
    }

    /// `sent_puts` are the failed puts that may have been sent to a node which died or hung. `unsent` requests were due
    /// while too many calls were in progress. A figure that is unknown misses its goal.
    fn missed_goals(&self, phase: Phase, sent_puts: f64, unsent: f64) -> Vec<String> {
        let is_beside_client = matches!(phase, Phase::Flood | Phase::Ingest);
        let times_max = match phase {
            Phase::Hang | Phase::Restart | Phase::Kill | Phase::Wipe => TIMES_STEADY_NODE_DOWN_MAX,
            Phase::Flood => TIMES_STEADY_FLOOD_MAX,
            _ => TIMES_STEADY_MAX,
        };
        let p99s = self.p99_millis.judged(self.is_judged_by_low_steal);
        let is_quick = |kind: usize| match phase {
            Phase::Steady => p99s[kind] < STEADY_P99_MILLIS_MAX,
            _ => self.times_steady[kind] <= times_max,
        };
        // A client cannot know at once that a node has died or hangs. It gets as long to notice as a get may wait.
        let due_at_one_node = |seconds: f64| self.rate as f64 * seconds / NODES as f64;
        let excused = match phase {
            Phase::Hang | Phase::Kill | Phase::Wipe => {
                sent_puts.min((due_at_one_node(GET_MILLIS_MAX / 1e3) * (1.0 - READS)).ceil())
            }
            _ => 0.0,
        };
        let has_get_bound = phase != Phase::Steady && !is_beside_client;
        let goals = [
            ("P99 of gets", is_quick(0)),
            ("P99 of puts", is_quick(1)),
            ("slowest get", !has_get_bound || self.slowest_get_millis < GET_MILLIS_MAX),
            ("failed gets", self.failed[0] == 0.0),
            ("failed puts", self.failed[1] <= excused),
            ("rate", unsent <= self.rate as f64 * GET_MILLIS_MAX / 1e3),
        ];
        goals.into_iter().filter(|(_, is_met)| !is_met).map(|(goal, _)| goal.to_owned()).collect()
    }

    fn line(&self) -> String {
        let Tails { all, low_steal, .. } = self.p99_millis;
        let [gets, puts] = [0, 1].map(|kind| format!("{} ({})", figure(all[kind]), figure(low_steal[kind])));
        let [times_gets, times_puts] = self.times_steady.map(figure);
        let basis = if self.is_judged_by_low_steal { "" } else { " †" };
        let failed = if self.errors.is_empty() { "0".to_owned() } else { self.errors.join(", ") };
        let goals = match self.missed.as_deref() {
            None => "not judged without `steady`".to_owned(),
            Some([]) => "met".to_owned(),
            Some(missed) => format!("**missed:** {}", missed.join(", ")),
        };
        line([
            self.what.clone(),
            format!("{:.0} ({})", self.seconds, self.low_steal_seconds),
            figure(self.steal_percent),
            gets,
            puts,
            format!("{times_gets}; {times_puts}{basis}"),
            figure(self.slowest_get_millis),
            self.surroundings.floor_p99_millis.map(figure).join("; "),
            figure(self.surroundings.host_gaps / self.seconds),
            figure(self.surroundings.longest_turn_millis),
            failed,
            goals,
        ])
    }
}

/// Formats the rows as a Markdown table with an empty line behind it; an empty string if there are none.
pub fn markdown(rows: &[PhaseRow]) -> String {
    let Some(first) = rows.first() else { return String::new() };
    let load = format!("90 % gets, {} a second", grouped(first.rate as i64));
    let columns = [
        Column::Left(&load),
        Column::Right("seconds (low steal)"),
        Column::Right("steal, %"),
        Column::Right("P99 of gets, ms (low steal)"),
        Column::Right("P99 of puts, ms (low steal)"),
        Column::Right("x steady: gets; puts"),
        Column::Right("slowest get, ms"),
        Column::Right("P99 of the floor, ms: gets; puts"),
        Column::Right("host's gaps a second"),
        Column::Right("longest turn so far, ms"),
        Column::Right("failed"),
        Column::Left("goals"),
    ];
    table(columns, rows.iter().map(PhaseRow::line)) + "\n"
}

fn figure(value: f64) -> String {
    match value {
        ..10.0 => format!("{value:.1}"),
        10.0.. => grouped(value.round() as i64),
        _ => "-".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// A phase of 20 s. Gets and puts have a P99 of `all` ms, and of `low` ms in the `seconds` with low steal time.
    fn result(all: f64, (low, seconds): (f64, u64)) -> Value {
        let kind = |p99: f64| json!({ "p99_micros": p99 * 1e3, "max_micros": 90_000, "failed": 0 });
        json!({
            "seconds": 20.0, "steal_percent": 12.4, "not_found": 0, "unsent": 0, "failures": [],
            "get": kind(all), "put": kind(all), "low_steal": { "seconds": seconds, "get": kind(low), "put": kind(low) },
        })
    }

    fn row(phase: Phase, measured: &Value) -> PhaseRow {
        PhaseRow::new(phase, String::new(), measured, Some(Tails::of(&result(20.0, (4.0, 10)))), 3000)
    }

    fn missed(phase: Phase, measured: &Value) -> String {
        row(phase, measured).missed.expect("there is a steady phase").join(", ")
    }

    #[test]
    fn the_seconds_with_low_steal_time_are_judged_if_there_are_enough() {
        assert_eq!(missed(Phase::Steady, &result(20.0, (4.0, 10))), "");
        assert_eq!(missed(Phase::Steady, &result(20.0, (4.0, 6))), "P99 of gets, P99 of puts");
        assert_eq!(missed(Phase::Scrub, &result(20.0, (10.0, 10))), "P99 of gets, P99 of puts");
        assert_eq!(missed(Phase::Flood, &result(20.0, (10.0, 10))), "");
        let surroundings =
            Surroundings { floor_p99_millis: [2.0, 3.0], host_gaps: 10.0, longest_turn_millis: f64::NAN };
        assert_eq!(
            row(Phase::Scrub, &result(30.0, (10.0, 2))).beside(surroundings).line(),
            "| a node scrubs | 20 (2) | 12 | 30 (10) | 30 (10) | 1.5; 1.5 † | 90 | 2.0; 3.0 | 0.5 | - | 0 | met |"
        );
    }

    #[test]
    fn only_a_few_puts_to_a_node_that_dies_or_hangs_may_fail() {
        let failing = |failure: &str, count: u64| {
            let mut result = result(20.0, (4.0, 10));
            result["put"]["failed"] = json!(count);
            result["failures"] = json!([{ "kind": "put", "failure": failure, "count": count }]);
            result
        };
        assert_eq!(missed(Phase::Kill, &failing("connection_lost", 20)), "");
        assert_eq!(missed(Phase::Hang, &failing("no_answer", 30)), "failed puts");
        assert_eq!(missed(Phase::Kill, &failing("busy", 1)), "failed puts");
        assert_eq!(missed(Phase::Restart, &failing("connection_lost", 1)), "failed puts");
    }

    #[test]
    fn absent_keys_slow_gets_unsent_requests_and_unknown_figures_miss_a_goal() {
        let mut measured = result(20.0, (4.0, 10));
        (measured["not_found"], measured["unsent"], measured["get"]["max_micros"]) =
            (json!(1), json!(5000), json!(200_000));
        measured["low_steal"]["put"] = Value::Null;
        assert_eq!(missed(Phase::Wipe, &measured), "P99 of puts, slowest get, failed gets, rate");
    }
}
