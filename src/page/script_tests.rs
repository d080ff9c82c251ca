//! Compares the fields that the page's scripts read with the OpenAPI file of the admin port.

use std::collections::BTreeSet;

use super::SCRIPTS;
use crate::admin_api::tests::documented_answer;

/// The fields that the scripts read: the route, the JSON pointer of an object, and the fields of that object.
const READ: &[(&str, &str, &str)] = &[
    ("/overview", "", "name rack epoch uptime_seconds version commit ring_fingerprint summary backup members history"),
    ("/overview", "", "keyspaces cores healing events"),
    ("/overview", "/summary", "is_well text remedy"),
    ("/overview", "/backup", "text"),
    ("/overview", "/members/0", "name rack state is_out_of_reach requests_per_second in_flight clock_ahead_millis"),
    ("/overview", "/history", "interval_seconds ended_unix_ms reads writes failed read_micros write_micros"),
    ("/overview", "/history/read_micros", "p50 p99 p999"),
    ("/overview", "/history/write_micros", "p50 p99 p999"),
    ("/overview", "/keyspaces/0", "name keys bytes is_estimate compression_ratio"),
    ("/overview", "/cores/0", "shard busy_share requests_per_second connections"),
    ("/overview", "/healing", "behind comparisons comparisons_left objects_taken_over bytes_taken_over hint_bytes"),
    ("/overview", "/events/0", "unix_ms text is_trouble"),
    ("/ring", "", "fingerprint vnodes nodes keyspaces owners"),
    ("/ring", "/nodes/0", "name rack owned_vnodes"),
    ("/ring", "/keyspaces/0", "name"),
    ("/hotkeys", "", "keys"),
    ("/hotkeys", "/keys/0", "keyspace key key_base64 share"),
    ("/key", "", "do_agree token vnode replicas"),
    ("/key", "/replicas/0", "node state digest versions"),
    ("/key", "/replicas/0/versions/0", "written_unix_ms written_by value_bytes expires_unix_ms"),
    ("/keys", "", "keys cursor"),
    ("/keys", "/keys/0", "key key_base64"),
    ("/values", "", "key key_base64 values"),
    ("/values", "/values/0", "value value_base64 bytes expires_at"),
];

/// The lowercase properties that the scripts read from the browser and from their own objects.
const NOT_FROM_THE_NODE: &str = "body children closest content dataset error hidden left length message ok onclick \
                                 prefix style target title top width";

#[test]
fn every_field_that_the_page_reads_is_documented() {
    for (route, object, fields) in READ {
        let answer = documented_answer(&format!("GET {route}"));
        for field in fields.split(' ') {
            assert!(answer.pointer(&format!("{object}/{field}")).is_some(), "{route} has no {object}/{field}");
        }
    }
}

/// The scripts name their own things in camel case. So a lowercase word is taken for a field if it has an underscore,
/// or if it follows a dot and is not called. A single word in a destructuring pattern is not found this way.
#[test]
fn the_list_of_fields_follows_the_scripts() {
    let lines = SCRIPTS.iter().flat_map(|script| script.lines()).filter(|line| !line.trim_start().starts_with('/'));
    let script = lines.collect::<Vec<_>>().join("\n").replace("...", " ").replace("www.w3.org", "").replace("\".", "");
    let (mut words, mut read, mut before) = (BTreeSet::new(), BTreeSet::new(), ' ');
    let is_separator = |character: char| !character.is_ascii_alphanumeric() && character != '_';
    for piece in script.split_inclusive(is_separator) {
        let (word, after) = (piece.trim_end_matches(is_separator), piece.chars().last().unwrap_or(' '));
        let is_lowercase = word.starts_with(char::is_lowercase) && !word.contains(char::is_uppercase);
        if is_lowercase && (word.contains('_') || before == '.' && after != '(') {
            read.insert(word);
        }
        words.insert(word);
        before = after;
    }
    let listed: BTreeSet<&str> = READ.iter().flat_map(|(.., fields)| fields.split(' ')).collect();
    assert_eq!(listed.difference(&words).next(), None, "the scripts do not read it");
    assert_eq!(read.difference(&listed).copied().collect::<Vec<_>>().join(" "), NOT_FROM_THE_NODE);

    let routes =
        script.split("ask(").skip(1).filter_map(|call| call.strip_prefix(['"', '`'])?.split(['"', '?']).next());
    assert_eq!(routes.collect::<BTreeSet<_>>(), READ.iter().map(|(route, ..)| *route).collect());
}
