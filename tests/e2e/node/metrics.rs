//! The Prometheus metrics of a real node, also while other clients load the port.

use std::collections::BTreeMap;
use std::io::Write;
use std::net::SocketAddr;
use std::process::{Command, Stdio};
use std::time::Duration;

use rondo_protocol::wire::DataAnswer;

use crate::support::http::Http;
use crate::support::raw::{RawClient, get, put};
use crate::support::{TestCluster, eventually, http, http_get, metric, metric_in, skip};

fn scrape(admin: SocketAddr) -> String {
    let (status, text) = http_get(admin, "/metrics").expect("a scrape is answered");
    assert_eq!(status, 200, "{text}");
    text
}

/// A node that has stored, found, missed and refused something.
fn busy_node() -> TestCluster {
    let mut cluster = TestCluster::start(1, 2);
    let mut client = RawClient::greeted(cluster.node(0).client);
    assert!(matches!(client.ask(&put("key", b"value")), DataAnswer::Stored { .. }));
    assert!(matches!(client.ask(&get("key")), DataAnswer::Found { .. }));
    let admin = cluster.node(0).admin;
    // A request is counted when its reply is made, and timed when that is sent.
    let counts = [r#"rondo_requests_total{outcome="done"}"#, "rondo_request_latency_seconds_count"];
    let all_are_counted = || counts.iter().all(|name| metric(admin, name) == 2.0);
    assert!(eventually(all_are_counted), "{}", scrape(admin));
    cluster
}

#[test]
fn a_scrape_may_sum_the_counters_and_histograms_of_all_shards() {
    let mut cluster = busy_node();
    let admin = cluster.node(0).admin;
    let (each, (status, summed)) = (scrape(admin), http_get(admin, "/metrics?shards=sum").expect("an answer"));
    assert_eq!(status, 200, "{summed}");
    for name in ["rondo_requests_total", "rondo_request_latency_seconds_bucket", "rondo_request_latency_seconds_count"]
    {
        assert_eq!(metric_in(&summed, name), metric_in(&each, name), "{name}");
    }
    let of_shard = |text: &str| text.matches(r#"{shard="1""#).count();
    assert!(0 < of_shard(&summed) && 6 * of_shard(&summed) < of_shard(&each), "{summed}");
    assert_eq!(http_get(admin, "/metrics?shards=all").expect("an answer").0, 400);
}

#[test]
#[ignore = "second tier: needs Prometheus"]
fn promtool_finds_nothing_to_complain_about() {
    let Ok(mut promtool) = Command::new("promtool")
        .args(["check", "metrics"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
    else {
        return skip("promtool check metrics: promtool is not here (Debian: prometheus)");
    };
    let text = scrape(busy_node().node(0).admin);
    promtool.stdin.take().expect("it is piped").write_all(text.as_bytes()).expect("promtool reads");
    let checked = promtool.wait_with_output().expect("promtool ends");
    let said = [checked.stdout, checked.stderr].concat();
    assert!(checked.status.success() && said.is_empty(), "{}", String::from_utf8_lossy(&said));
}

/// Each answer is a query between the last two bars of a line.
#[test]
#[ignore = "second tier: needs Prometheus"]
fn a_real_prometheus_answers_the_questions_of_the_page() {
    let mut cluster = busy_node();
    let Some(prometheus) = cluster.start_prometheus() else {
        return skip("the questions of docs/metrics.md: prometheus is not here (Debian: prometheus)");
    };
    let mut client = RawClient::greeted(cluster.node(0).client);
    let answers = include_str!("../../../docs/metrics.md")
        .lines()
        .filter_map(|line| line.split_once("| `")?.1.strip_suffix("` |"));
    let answers: Vec<_> = answers.filter(|answer| answer.contains("rate(")).collect();
    assert!(3 < answers.len(), "{answers:?}");
    for answer in answers {
        // A rate needs requests between two scrapes.
        let is_answered = eventually(|| {
            [put("key", b"value"), get("key")].iter().for_each(|request| drop(client.ask(request)));
            prometheus.numbers(answer).is_ok_and(|numbers| !numbers.is_empty())
        });
        assert!(is_answered, "{answer}: {:?}", prometheus.numbers(answer));
    }
}

#[test]
fn requests_are_counted_by_what_became_of_them_and_timed_against_the_usual_goals() {
    let mut cluster = busy_node();
    let text = scrape(cluster.node(0).admin);
    let is = |name: &str, value: f64| assert_eq!(metric_in(&text, name), value, "{name}");
    is(r#"rondo_requests_total{operation="put",outcome="done"}"#, 1.0);
    is(r#"rondo_requests_total{outcome="refused"}"#, 0.0);
    is("rondo_refusals_total", 0.0);
    for goal in ["0.001", "0.005", "0.01", "0.1", "1.0"] {
        assert!(metric_in(&text, &format!(r#"rondo_request_latency_seconds_bucket{{le="{goal}"}}"#)) <= 2.0);
    }
    is("rondo_request_latency_seconds_count", 2.0);
    is(r#"rondo_keyspace_latency_seconds_count{keyspace="default"}"#, 2.0);
}

/// The samples of an answer; comments are left out.
fn samples(text: &str) -> BTreeMap<&str, &str> {
    text.lines().filter(|line| !line.starts_with('#')).filter_map(|line| line.rsplit_once(' ')).collect()
}

#[test]
fn both_formats_have_the_same_series_and_openmetrics_ends_where_it_ends() {
    let mut cluster = busy_node();
    let admin = cluster.node(0).admin;
    let accept =
        "host: localhost\r\naccept: application/openmetrics-text;version=1.0.0,text/plain;version=0.0.4;q=0.5\r\n";
    let (_, open) = http(admin, "GET /metrics", accept, "").expect("a scrape is answered");
    let text = scrape(admin);
    assert!(open.ends_with("\n# EOF\n") && !text.contains("# EOF"));
    assert!(samples(&open).keys().eq(samples(&text).keys()));
}

#[test]
fn every_series_occurs_once_and_stands_with_its_family() {
    let text = scrape(busy_node().node(0).admin);
    assert!(["shard=\"0\"", "shard=\"1\"", "_bucket{"].iter().all(|part| text.contains(part)), "{text}");
    let (mut heads, mut seen, mut family) = (Vec::new(), BTreeMap::new(), "");
    for line in text.lines() {
        if let Some(head) = line.strip_prefix("# TYPE ") {
            family = head.split(' ').next().expect("a name");
            assert!(!heads.contains(&family), "{family} begins twice");
            heads.push(family);
        } else if !line.starts_with('#') {
            assert!(line.starts_with(family), "{line} stands under {family}");
            let (series, value) = line.rsplit_once(' ').expect("a value");
            assert!(value.parse::<f64>().is_ok_and(f64::is_finite), "{line}");
            assert_eq!(seen.insert(series, value), None, "{series} occurs twice");
        }
    }
}

#[test]
fn thousands_of_headers_are_refused_and_the_next_scrape_is_answered() {
    let mut cluster = busy_node();
    let admin = cluster.node(0).admin;
    let headers: String = (0..5000).map(|number| format!("h{number}: v\r\n")).collect();
    let refused = http(admin, "GET /metrics", &headers, "");
    assert!(refused.is_none_or(|(status, _)| status == 431), "a crowd of headers was taken in");
    scrape(admin);
}

#[test]
fn many_scrapes_at_once_are_all_answered_while_requests_go_on() {
    let mut cluster = busy_node();
    let (admin, client) = (cluster.node(0).admin, cluster.node(0).client);
    std::thread::scope(|scope| {
        let scrapers: Vec<_> = (0..32).map(|_| scope.spawn(|| (0..20).for_each(|_| drop(scrape(admin))))).collect();
        let mut client = RawClient::greeted(client);
        while scrapers.iter().any(|scraper| !scraper.is_finished()) {
            assert!(matches!(client.ask(&get("key")), DataAnswer::Found { .. }));
            assert_eq!(http_get(admin, "/health/ready"), Some((200, "ready\n".to_owned())));
        }
    });
}

#[test]
fn a_scrape_every_tenth_of_a_second_on_one_connection_sees_counters_that_only_grow() {
    let mut cluster = busy_node();
    let mut connection = Http::connect(cluster.node(0).admin);
    let mut last = 0.0;
    for _ in 0..30 {
        let answer = connection.ask("GET /metrics", "", b"");
        let cpu = metric_in(&String::from_utf8_lossy(&answer.body), "process_cpu_seconds_total");
        assert!(last <= cpu, "{last} and then {cpu}");
        last = cpu;
        // The interval sets the scrape rate; it does not wait for a condition.
        std::thread::park_timeout(Duration::from_millis(100));
    }
}
