//! What a read must find, and what is not the cluster's fault.

use rondo_client::{Options, blocking};
use rondo_fake_server::Behaviour;
use rondo_test_common::eventually;

use crate::support::{Lab, ends};

/// 200 operations.
const RUN: &str = "run --rate 1000 --duration 200ms --warmup 0s --timeout 60s";

fn put(lab: &Lab, key: &str, value: &[u8]) {
    let client = blocking::Client::connect(&[lab.server.address()]).expect("the server answers");
    client.put(key, value.to_vec(), &Options::new()).expect("stored");
}

#[test]
fn an_absent_key_misses_if_an_objective_a_load_or_a_write_says_that_it_exists() {
    let lab = Lab::new();
    lab.write("load.json", lab.met("load -k 5").to_string());
    lab.server.behave(Behaviour::Hiding);
    lab.expect(&format!("{RUN} -k 5 --reads 1 --slo misses=0%"), 1, "missed (misses=0%)");
    lab.expect(&format!("{RUN} -k 5 --reads 1 --json run.json"), 0, "add --slo misses=0%");
    lab.expect("report load.json run.json", 1, "missed (run: 200 reads of loaded keys found nothing)");
    for other in ["-k 6", "-k 5 --prefix other", "-k 5 --ttl 1h", "-k 5 --slo misses=100%"] {
        lab.met(&format!("{RUN} --reads 1 {other}"));
        lab.expect("report load.json met.json", 0, "");
    }
    let writing = "run -k 1 --reads 0.5 --duration 1s --warmup 0s --timeout 60s";
    lab.expect(writing, 1, "had no value, although it must exist");
    lab.met(&format!("{writing} --slo misses=100%"));
}

#[test]
fn a_run_finds_that_its_acknowledged_writes_are_not_read() {
    let lab = Lab::new();
    let process = lab.start_until("run -k 50 --reads 0.5 --rate 500 --duration 3s --warmup 0s --timeout 60s", 400);
    lab.server.behave(Behaviour::Forgetting);
    ends(process, 1, "had an older value than the acknowledged one");
}

#[test]
fn a_report_finds_a_value_from_before_its_load_without_a_record() {
    let lab = Lab::new();
    lab.met("load -k 5");
    for (behaviour, status, words) in [(Behaviour::Forgetting, 1, "from before the load"), (Behaviour::Proper, 0, "")] {
        lab.server.behave(behaviour);
        lab.write("load.json", lab.met("load -k 5").to_string());
        for reader in ["verify -k 5", &format!("{RUN} -k 5 --reads 1")] {
            lab.met(reader);
            lab.expect("report load.json met.json", status, words);
        }
    }
}

#[test]
fn a_wrong_value_in_the_warmup_misses() {
    let lab = Lab::new();
    put(&lab, "key-000000000000", b"cut");
    let process = lab.start_until("run -k 1 --reads 1 --rate 20 --warmup 3s --duration 1s --timeout 60s", 2);
    lab.met("load -k 1");
    ends(process, 1, "had a value that is too short");
}

#[test]
fn short_values_are_checked_and_an_empty_one_needs_its_size() {
    let lab = Lab::new();
    lab.met("load -k 20 -s 1-23");
    lab.met("verify -k 20");
    put(&lab, "key-000000000007", b"0123456789");
    lab.expect("verify -k 20", 1, "wrong: key-000000000007 short");
    lab.met("load -k 20 -s 0");
    lab.expect("verify -k 20", 1, "20 keys had a value that is too short");
    lab.met("verify -k 20 -s 0");
}

#[test]
fn a_users_own_values_are_read_and_not_called_damaged() {
    let lab = Lab::new();
    lab.write("keys.txt", "a\nb\t40\nc\n");
    for (key, value) in [("a", &[0; 99][..]), ("b", &[b'x'; 40]), ("c", b"1")] {
        put(&lab, key, value);
    }
    let run = format!("{RUN} --keys-file keys.txt --reads 1 --slo errors=0%,misses=0%");
    assert_eq!(lab.met(&run)["unchecked"], 200);
    lab.expect(&format!("{run} --foreign-values reject"), 1, "a value of another writer");
    lab.expect(
        "verify --keys-file keys.txt --json a.json",
        2,
        "verdict: none (3 keys had a value that cannot be checked",
    );
    lab.expect("report a.json met.json", 2, "verdict: none (a: 3 keys");
    lab.met("verify --keys-file keys.txt --foreign-values accept");
    put(&lab, "b", &[b'x'; 39]);
    lab.expect("verify --keys-file keys.txt --foreign-values accept", 1, "wrong: b short");
}

#[test]
fn a_report_knows_that_the_loaded_keys_of_a_file_hold_no_values_of_a_user() {
    let lab = Lab::new();
    lab.write("keys.txt", "a\nb\n");
    lab.write("load.json", lab.met("load --keys-file keys.txt").to_string());
    lab.write("keys.txt", "b\na\n");
    put(&lab, "a", b"");
    put(&lab, "b", b"");
    lab.met(&format!("{RUN} --keys-file keys.txt --reads 1"));
    lab.expect("report load.json met.json", 1, "200 reads of loaded keys found a short or foreign value");
    lab.expect("verify --keys-file keys.txt --json a.json", 2, "verdict: none");
    lab.expect("report load.json a.json", 1, "found a short or foreign value");
}

#[test]
fn values_of_version_0_5_name_the_line_of_their_key() {
    let lab = Lab::new();
    // A value of key number 1 is what that version wrote for the second line.
    let puts = lab.server.requests_during(|| lab.met("load -k 2 --part 1/2"));
    let [rondo_wire::message::request::DataRequest::Put { value, .. }] = &puts[..] else { panic!("{puts:?}") };
    put(&lab, "b", value);
    lab.write("keys.txt", "a\nb\n");
    lab.met("verify --keys-file keys.txt --part 1/2");
    lab.write("keys.txt", "b\n");
    lab.expect("verify --keys-file keys.txt", 2, "cannot be checked");
}

#[test]
fn an_expired_key_is_not_called_lost() {
    let lab = Lab::new();
    lab.met("load -k 3 --record r");
    lab.met("load -k 3 --ttl 1ms");
    assert!(eventually(|| lab.start("verify -k 3").wait_with_output().is_ok_and(|output| !output.status.success())));
    lab.expect("verify -k 3 --ttl 1ms", 2, "perhaps after an expiry");
    assert_ne!(lab.met("verify --record r --ttl 1ms")["expired"], 0);
    lab.expect("verify --record r --ttl 1h", 1, "no value, although it must exist");
}
