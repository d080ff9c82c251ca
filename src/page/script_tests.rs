//! Compares the fields that the page's scripts read with the OpenAPI file of the admin port.

use std::collections::BTreeSet;

use rondo_common::admin_api::samples::documented_answer;

use super::SCRIPTS;

/// The fields that the scripts read: the route, the JSON pointer of an object, and the fields of that object.
const READ: &[(&str, &str, &str)] = &[
    ("/overview", "", "name rack epoch uptime_seconds version commit summary backup members history"),
    ("/overview", "", "keyspaces cores healing events site"),
    ("/overview", "/site", "is_well sentences role term links"),
    ("/overview", "/summary", "is_well text remedy moving is_only_moving others"),
    ("/overview", "/summary/moving", "done_percent"),
    ("/overview", "/backup", "text"),
    ("/overview", "/members/0", "name rack state is_out_of_reach requests_per_second in_flight clock_ahead_millis"),
    ("/overview", "/history", "interval_seconds ended_unix_ms reads writes failed read_micros write_micros"),
    ("/overview", "/history/read_micros", "p50 p99 p999"),
    ("/overview", "/history/write_micros", "p50 p99 p999"),
    ("/overview", "/keyspaces/0", "name keys bytes is_estimate compression_ratio"),
    ("/overview", "/cores/0", "shard busy_share requests_per_second connections"),
    ("/overview", "/healing", "behind comparisons comparisons_left objects_taken_over bytes_taken_over hint_bytes"),
    ("/overview", "/events/0", "unix_ms text is_trouble"),
    ("/cluster/load", "", "members imbalance history unanswered"),
    ("/cluster/load", "/members/0", "name kept_share requests_per_second p99_micros cpu_share busiest_core_share"),
    ("/cluster/load", "/members/0", "memory_bytes memory_bound_bytes disk_bytes disk_free_bytes disk_full_in_seconds"),
    ("/cluster/load", "/history", "interval_seconds ended_unix_ms reads writes failed read_micros write_micros"),
    ("/cluster/load", "/unanswered/0", "node why"),
    ("/cluster/slow", "", "window_seconds objective_micros requests late cause other_causes slowest unanswered"),
    ("/cluster/slow", "/cause", "kind text remedy"),
    ("/cluster/slow", "/slowest/0", "unix_ms node shard operation user address protocol key bytes took_micros"),
    ("/cluster/slow", "/slowest/0", "queue_micros disk_micros replicas_micros reply_micros"),
    ("/cluster/slow", "/slowest/0/key", "keyspace text base64 is_cut"),
    ("/cluster/clients", "", "users connections unsupported unanswered"),
    ("/cluster/clients", "/unsupported/0", "command user reason calls"),
    ("/cluster/clients", "/users/0", "name connections requests_per_second bytes_per_second refused_per_second"),
    ("/cluster/clients", "/connections/0", "id user address protocol name age_seconds"),
    ("/cluster/clients", "/connections/0", "requests_per_second bytes_per_second"),
    ("/admin/quotas", "", "users keyspaces"),
    ("/admin/quotas", "/users/0", "name requests_per_second bytes_per_second is_suspended"),
    ("/admin/quotas", "/keyspaces/0", "name bytes_max bytes"),
    ("/cluster/hotkeys", "", "by_requests by_bytes unanswered"),
    ("/cluster/hotkeys", "/by_requests/0", "key per_second share"),
    ("/cluster/hotkeys", "/by_bytes/0", "key per_second share"),
    ("/cluster/bigkeys", "", "is_running share_done searched_unix_ms unreadable by_size by_siblings unanswered"),
    ("/cluster/bigkeys", "/by_size/0", "key bytes"),
    ("/cluster/bigkeys", "/by_siblings/0", "key bytes siblings"),
    ("/cluster/commands", "", "commands unanswered"),
    ("/cluster/commands", "/commands/0", "unix_ms node user address command is_certain"),
    ("/key", "", "do_agree token vnode replicas"),
    ("/key", "/replicas/0", "node state digest versions"),
    ("/key", "/replicas/0/versions/0", "written_unix_ms written_by value_bytes expires_unix_ms"),
    ("/keys", "", "keys cursor"),
    ("/keys", "/keys/0", "key key_base64"),
    ("/values", "", "key key_base64 values"),
    ("/values", "/values/0", "value value_base64 bytes expires_at"),
];

/// The lowercase properties that the scripts read from the browser and from their own objects.
const NOT_FROM_THE_NODE: &str = "body children compare content dataset error hidden left length message ok onclick \
                                 prefix said status style target title top width";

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
    let script = lines.collect::<Vec<_>>().join("\n").replace("...", " ").replace("\".", "");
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

    let calls = ["ask(", "poll("].into_iter().flat_map(|function| script.split(function).skip(1));
    let routes = calls.filter_map(|call| call.strip_prefix(['"', '`'])?.split(['"', '?']).next());
    assert_eq!(routes.collect::<BTreeSet<_>>(), READ.iter().map(|(route, ..)| *route).collect());
}
