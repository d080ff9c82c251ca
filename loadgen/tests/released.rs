//! Reads the records and results of released versions.

use serde_json::{Value, json};

use crate::support::{Lab, count};

#[test]
fn a_record_of_version_1_is_verified_and_continued() {
    let lab = Lab::new();
    lab.write("r", include_str!("golden/record-0.4.0.txt"));
    lab.expect("verify --record r --prefix old", 1, "wrong: old000000000002 missing");
    lab.write("r", "rondo-loadgen record 1\nA 0 5\nU 7 6\nA 1 7\nA 2 9");
    lab.met("load -k 1 --prefix old --record r");
    lab.expect("verify --record r --prefix old", 1, "3 keys read, 2 of them must hold something, 1 wrong");
}

#[test]
fn the_parts_of_version_0_5_are_merged() {
    let lab = Lab::new();
    lab.write("run-1.json", include_str!("golden/part-1-0.5.0.json"));
    lab.write("run-2.json", include_str!("golden/part-2-0.5.0.json"));
    lab.expect("report run-1.json run-2.json", 0, "their own clocks are believed");
    let done = ["run-1.json", "run-2.json"].map(|name| count(&lab.read(name)["done"]));
    assert_eq!(lab.met("report run-1.json run-2.json")["done"], done[0] + done[1]);
    lab.expect("report met.json --baseline run-1.json --baseline run-2.json", 0, "+0.0%");
}

#[test]
fn earlier_results_are_reported_and_serve_as_baselines() {
    let lab = Lab::new();
    let mut old: Value = serde_json::from_str(include_str!("golden/result-0.4.0.json")).expect("JSON");
    let new = lab.met("run -k 3 --rate 100 --duration 100ms --warmup 0s --timeout 60s");
    for path in ["", "/get", "/load_generator", "/low_steal", "/timeline/0"] {
        for field in old.pointer(path).and_then(Value::as_object).expect("an object").keys() {
            assert!(new.pointer(&format!("{path}/{field}")).is_some(), "{path}/{field} is gone");
        }
    }
    lab.write("a.json", old.to_string());
    // Until version 0.2 a second had only these fields.
    let second =
        json!({ "second": 1, "done": 9, "failed": 0, "retries": 0, "backlog": 0, "connections": 1, "p99_micros": 5 });
    old["timeline"] = json!([second, second, second]);
    lab.write("b.json", old.to_string());
    lab.expect("report a.json b.json met.json", 0, "version 0.4 or earlier");
    lab.expect("report a.json --baseline b.json", 0, "get p99");
    old["failed"] = json!(4);
    lab.write("b.json", old.to_string());
    lab.expect("report b.json", 1, "missed (b: p99=1s)");
}
