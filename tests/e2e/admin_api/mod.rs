//! Compares the answers of a real node's admin port with the OpenAPI file, and with those of the last release.

pub mod tour;

use rondo_common::admin_api::spec::{fields_of, golden, schemas_of, type_of};
use serde_json::Value;

use crate::support::{TestCluster, http_get};
use tour::Tour;

/// Lists the places where `today` lacks a field of `released`, or gives it another type. `null` fits every type.
pub fn breaches(released: &Value, today: &Value, place: &str) -> Vec<String> {
    match (released, today) {
        (Value::Null, _) | (_, Value::Null) => Vec::new(),
        (Value::Object(released), Value::Object(today)) => {
            let of_field = |(name, value): (&String, &Value)| match today.get(name) {
                Some(now) => breaches(value, now, &format!("{place}.{name}")),
                None => vec![format!("{place}.{name} is missing")],
            };
            released.iter().flat_map(of_field).collect()
        }
        (Value::Array(released), Value::Array(today)) => {
            // The fields of a job depend on its kind.
            let counterpart = |item: &Value| today.iter().find(|now| now["kind"] == item["kind"]);
            released.iter().filter_map(|item| Some(breaches(item, counterpart(item)?, place))).flatten().collect()
        }
        _ if type_of(released) == type_of(today) => Vec::new(),
        _ => vec![format!("{place} was {released}, and is {today}")],
    }
}

#[test]
fn a_node_answers_as_documented_and_with_every_released_field() {
    let mut cluster = TestCluster::lay_out(3, 1);
    let tour = Tour::start(&mut cluster);
    let (_, ring) = http_get(cluster.nodes()[0].admin, "/ring").expect("it answers");
    assert!(ring.starts_with(r#"{"cluster_id":"#), "fields are in alphabetical order: {ring}");
    let answers = tour.finish(&mut cluster);
    for (name, answer) in &answers {
        for field in fields_of(schemas_of(name).1, answer, "").unwrap_or_else(|why| panic!("{name}: {why}")) {
            assert!(field.is_present || !field.is_required, "{name} lacks {} ({})", field.pointer, field.name);
        }
    }
    for (name, released) in golden() {
        let today = answers.get(&name).unwrap_or_else(|| panic!("{name} has no answer"));
        assert_eq!(breaches(&released, today, ""), [""; 0], "{name}");
    }
}

#[test]
fn a_renamed_or_retyped_field_is_noticed() {
    let released = &golden()["GET /admin/cluster"];
    for (old, new) in [(r#""steps_left""#, r#""steps""#), (r#""weight":1"#, r#""weight":1.0"#)] {
        let changed = serde_json::from_str(&released.to_string().replace(old, new)).expect("it is JSON");
        assert!(!breaches(released, &changed, "").is_empty(), "{new}");
        assert!(fields_of(schemas_of("GET /admin/cluster").1, &changed, "").is_err(), "{new}");
    }
}
