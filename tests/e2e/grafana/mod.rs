//! Runs every dashboard query and alert in `grafana/` on a real Prometheus that scrapes a real cluster, under load and
//! with a node missing.
//!
//! Needs `prometheus` and `promtool` (Debian: `apt-get install prometheus`); without them a test prints `SKIPPED`.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use rondo_client::Options;
use rondo_client::blocking::Client;
use rondo_test_common::question::{self, Question, find_all_series, list, selectors, text};

use crate::support::prometheus::Prometheus;
use crate::support::watched_cluster::GRAFANA;
use crate::support::{TestCluster, eventually, redis, skip};

#[test]
#[ignore = "second tier: needs Prometheus"]
fn every_panel_variable_and_alert_finds_what_it_asks_for_while_a_node_is_missing() {
    let mut cluster = TestCluster::lay_out(3, 2);
    // Frequent sweeps, so that a missing node soon blocks one.
    cluster.configure("sweep-interval-seconds = 1\n");
    cluster.found();
    let standby = TestCluster::start(1, 1);
    let followed = standby.rondo(&["standby", "follow", &cluster.addresses()[0]]);
    assert!(followed.status.success(), "{followed:?}");
    let Some(prometheus) = cluster.start_prometheus() else {
        return skip("the dashboards against a real Prometheus: it is not installed (apt-get install prometheus)");
    };
    // The series of unsupported commands appears with the first one.
    assert!(redis::replies(cluster.nodes()[0].redis, "ZADD set 1 a").starts_with(b"-"));
    let client = cluster.connect();
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| work(&client, &is_over));
        let _end = SetWhenDropped(&is_over);
        cluster.node(2).kill();
        dashboards_are_answered(&prometheus);
        alerts_are_answered(&prometheus);
    });
}

/// Puts, gets and deletes the same few keys.
fn work(client: &Client, is_over: &AtomicBool) {
    let options = Options::new().timeout(Duration::from_secs(1));
    for number in (0..100).cycle().take_while(|_| !is_over.load(Ordering::Relaxed)) {
        let key = format!("key-{number}");
        // Ignore errors: the dashboards are meant to show them.
        let _ = client.put(&key, "value", &options);
        let _ = client.get(&key, &options);
        let _ = client.delete(&key, &options);
    }
}

/// Stops the workload, also when a check fails.
struct SetWhenDropped<'a>(&'a AtomicBool);

impl Drop for SetWhenDropped<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// All dashboards except that of the load generator, which has its own test.
fn node_dashboards() -> Vec<PathBuf> {
    let folder = std::fs::read_dir(Path::new(GRAFANA).join("dashboards")).expect("it is there");
    let paths = folder.map(|entry| entry.expect("it can be read").path());
    paths
        .filter(|path| path.extension().is_some_and(|extension| extension == "json") && !path.ends_with("load.json"))
        .collect()
}

fn dashboards_are_answered(prometheus: &Prometheus) {
    let questions =
        question::of_dashboards(&node_dashboards(), prometheus).unwrap_or_else(|trouble| panic!("{trouble}"));
    assert!(questions.len() > 40, "only {} questions were found", questions.len());
    let mut troubles = Vec::new();
    let all_are_answered = eventually(|| {
        troubles = questions.iter().filter_map(|question| question.check(prometheus).err()).collect();
        troubles.is_empty()
    });
    assert!(all_are_answered, "{}", troubles.join("\n"));

    // Verify that the check detects bad queries.
    for (query, legend, expected) in [
        ("rondo_in_synk", "", "no series is called"),
        ("rondo_in_sync or rondo_in_synk", "", "no series is called"),
        ("rondo_in_sync{instance=\"nobody\"}", "", "no series is called"),
        ("rondo_in_sync > 7", "", "nothing to draw"),
        ("0 * rondo_in_sync / 0", "", "nothing to draw"),
        ("sum(rondo_in_sync)", "{{instance}}", "the label instance"),
        ("sum(rondo_in_sync", "", "parse error"),
    ] {
        let bad = Question { panel: String::new(), query: query.into(), legend: legend.into(), may_be_empty: false };
        let trouble = bad.check(prometheus).expect_err("it is bad");
        assert!(trouble.contains(expected), "{trouble}");
    }
}

fn alerts_are_answered(prometheus: &Prometheus) {
    let rules = prometheus.ask("rules", &[]).expect("it answers");
    for rule in list(&rules["groups"]).iter().flat_map(|group| list(&group["rules"])) {
        let find = || find_all_series(text(&rule["query"]), prometheus);
        assert!(eventually(|| find().is_ok()), "the rule {} finds nothing: {:?}", rule["name"], find());
    }
    let is_noticed = || {
        let alerts = prometheus.ask("alerts", &[]).expect("it answers");
        list(&alerts["alerts"]).iter().any(|alert| alert["labels"]["alertname"] == "RondoNodeDown")
    };
    assert!(eventually(is_noticed), "no alert has noticed that a node is missing");
}

#[test]
#[ignore = "second tier: needs Prometheus"]
fn alerts_fire_when_they_should_and_only_then() {
    let checks =
        ["check config prometheus.yml", "check rules alerts.yml", "test rules alerts.test.yml long_term.test.yml"];
    for check in checks {
        let Ok(output) = Command::new("promtool").args(check.split(' ')).current_dir(GRAFANA).output() else {
            return skip("the alerts' own tests: promtool is not installed (apt-get install prometheus)");
        };
        let said = [output.stdout, output.stderr].concat();
        assert!(output.status.success(), "promtool {check}:\n{}", String::from_utf8_lossy(&said));
    }
}

fn read(path: &str) -> String {
    std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(path)).expect("it is there")
}

/// The rest of each line after `word`, for all lines that have it.
fn all_after<'a>(text: &'a str, word: &'a str) -> impl Iterator<Item = &'a str> {
    text.lines().filter_map(move |line| line.trim().strip_prefix(word))
}

#[test]
fn every_alert_is_tested_both_ways_and_leads_to_a_paragraph_that_says_what_to_do() {
    let (alerts, tests, page) = (read("grafana/alerts.yml"), read("grafana/alerts.test.yml"), read("docs/alerts.md"));
    let names: Vec<&str> = all_after(&alerts, "- alert: ").collect();
    assert!(!names.is_empty());
    for name in &names {
        assert!(tests.contains(&format!("alertname=\"{name}\"")), "no story has {name} fire");
    }
    // The first test case has all series that the alerts use, and no alert fires.
    let healthy = tests.split("- name: ").nth(1).expect("there are stories");
    let series =
        |text| selectors(text).into_iter().filter_map(|found| found.split('{').next()).collect::<BTreeSet<_>>();
    let asked: BTreeSet<_> = series(&alerts).into_iter().filter(|name| !name.contains(':')).collect();
    assert!(asked.len() > 10 && asked.is_subset(&series(healthy)), "the healthy cluster lacks some of {asked:?}");

    let anchor = |heading: &str| heading.to_lowercase().replace(' ', "-");
    let anchors: Vec<String> = all_after(&page, "### ").map(anchor).collect();
    let runbooks: Vec<&str> = all_after(&alerts, "runbook: docs/alerts.md#").collect();
    assert_eq!(runbooks.len(), names.len(), "each alert has a runbook");
    for runbook in runbooks {
        assert!(anchors.iter().any(|anchor| anchor == runbook), "{runbook} leads nowhere");
    }
}
