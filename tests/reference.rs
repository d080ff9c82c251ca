//! Compares the JSON fields that docs/reference.md describes with those that a node answers, in both directions.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::support::{TestCluster, eventually, http_json};

/// The fields in the table of one path, with the objects that hold them: `shards`, `shards.store`, `shards.store.runs`.
fn described(path: &str) -> BTreeSet<String> {
    let (_, table) = include_str!("../docs/reference.md").split_once(&format!("### `{path}`\n")).expect("a table");
    let mut fields = BTreeSet::new();
    for row in table.lines().take_while(|line| !line.starts_with('#')).filter_map(|line| line.strip_prefix("| `")) {
        let (names, meaning) = row.split_once("` |").expect("two columns");
        assert!(meaning != " |", "{path}: {names} has no description");
        let first_parent =
            names.split('`').next().and_then(|first| first.rsplit_once('.')).map_or("", |(parent, _)| parent);
        for name in names.split("`, `") {
            let parent = if name.starts_with('.') { first_parent } else { "" };
            let field = format!("{parent}{name}").replace("[]", "");
            fields.extend(field.match_indices('.').map(|(end, _)| field[..end].to_owned()));
            assert!(fields.insert(field), "{path}: {name} is described twice");
        }
    }
    fields
}

fn collect(answer: &Value, parent: &str, fields: &mut BTreeSet<String>) {
    for item in answer.as_array().into_iter().flatten() {
        collect(item, parent, fields);
    }
    for (name, value) in answer.as_object().into_iter().flatten() {
        let field = if parent.is_empty() { name.clone() } else { format!("{parent}.{name}") };
        collect(value, &field, fields);
        fields.insert(field);
    }
}

#[test]
fn the_reference_describes_every_json_field_and_no_other() {
    let mut cluster = TestCluster::start_with(3, 1, "sweep-interval-seconds = 1\n");
    let admin = cluster.node(0).admin;
    // Events are changes between two samples, so one sample must precede the kill.
    assert!(eventually(|| http_json(admin, "/overview").is_some_and(|page| page["history"]["ended_unix_ms"] != 0)));
    // A missing member and a deleted key fill the lists that are empty while all is well.
    cluster.node(2).kill();
    assert!(cluster.rondo(&["put", "key", "value"]).status.success());
    assert!(cluster.rondo(&["delete", "another"]).status.success());
    for path in ["/status", "/ring", "/overview", "/key"] {
        let (described, mut answered) = (described(path), BTreeSet::new());
        let queries = if path == "/key" { ["?key=key", "?key=%ff"] } else { [""; 2] };
        eventually(|| {
            let answers = queries.iter().filter_map(|query| http_json(admin, &format!("{path}{query}")));
            answers.for_each(|answer| collect(&answer, "", &mut answered));
            described.is_subset(&answered)
        });
        let differing: Vec<_> = described.symmetric_difference(&answered).collect();
        assert!(differing.is_empty(), "{path}: only described or only answered: {differing:?}");
    }
}
