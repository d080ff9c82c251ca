//! The page of `report`, and the outages of nodes that it shows.

use std::process::Command;

use rondo_fake_server::FakeServer;
use rondo_test_common::{eventually, skip};
use serde_json::{Value, json};

use crate::support::{Lab, json};

#[test]
fn a_result_says_when_a_node_did_not_answer() {
    let servers = FakeServer::start_cluster(3, 1);
    let result = std::thread::scope(|scope| {
        let running = scope.spawn(|| json(&servers[0], "run --rate 100 --duration 5s --warmup 0s --timeout 60s", 0));
        assert!(eventually(|| 10 < servers[2].requests()));
        servers[2].stop();
        running.join().expect("the run ends")
    });
    let [outage] = &result["outages"].as_array().expect("a list")[..] else { panic!("{}", result["outages"]) };
    assert!(outage["node"] == "fake-2" && outage["rack"] == "rack-2", "{outage}");
    let times = [
        &result["timeline"][0]["began_at_unix_seconds"],
        &outage["began_at_unix_seconds"],
        &outage["ended_at_unix_seconds"],
    ];
    assert!(times.map(Value::as_f64).is_sorted_by(|a, b| a < b), "{times:?}");
}

#[test]
#[ignore = "second tier: needs Chromium"]
fn the_page_begins_with_the_verdict_and_draws_each_step_even_after_two_days() {
    let lab = Lab::new();
    lab.write("load.json", lab.met("load -k 100").to_string());
    lab.expect("run -k 100 --rate 100 --duration 2s --warmup 0s --slo max=1ns --json long.json", 1, "");
    let mut long = lab.read("long.json");
    let second = |number: u64| json!({ "began_at_unix_seconds": number, "done": 100, "failed": 0, "p99_micros": 9 });
    (long["timeline"], long["mergeable"]) = (Value::from_iter((0..48 * 3600).map(second)), Value::Null);
    long["outages"] =
        json!([{ "node": "<n1>", "rack": "a", "began_at_unix_seconds": 3600, "ended_at_unix_seconds": 3690 }]);
    lab.write("long.json", long.to_string());
    lab.write("old.json", include_str!("golden/result-0.4.0.json"));
    lab.expect("report load.json long.json old.json", 1, "missed (long: max=1ns)");
    let text = std::fs::read_to_string(lab.path("report.html")).expect("a page");
    assert!(text.len() < 300_000 && !text.contains("src=") && !text.contains("href="), "small, and loads nothing");
    lab.expect("report report.html", 2, "pass files written by --json");

    let mut browser = Command::new("chromium");
    browser.args(["--headless", "--no-sandbox", "--disable-gpu", "--enable-logging=stderr", "--dump-dom"]);
    let Ok(drawn) = browser.arg(format!("file://{}", lab.path("report.html").display())).output() else {
        return skip("the look of the page: there is no chromium");
    };
    let (document, log) = (String::from_utf8_lossy(&drawn.stdout), String::from_utf8_lossy(&drawn.stderr));
    let body = document.split("<script").next().expect("a start").replace("&nbsp;", " ");
    let [head, load, long, _old, compared] = Vec::from_iter(body.split("<section"))[..] else {
        panic!("{body}\n{log}")
    };
    assert!(
        head.contains("Verdict: missed") && head.contains("<b>long</b>: max=1ns") && !log.contains("CONSOLE"),
        "{log}"
    );
    for words in ["aria-label=\"Requests per second\"", ">48 h<", "class=\"down\"", "&lt;n1&gt;", "1 min 30 s"] {
        assert!(long.contains(words), "{words}");
    }
    assert!(load.contains("<path") && !load.contains(" h<") && compared.contains("Percentiles of get"));
}
