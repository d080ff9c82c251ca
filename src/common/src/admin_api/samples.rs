//! Answers of the admin port for tests: those that the OpenAPI file describes, and those of the latest release.

use std::collections::BTreeSet;

use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};

use super::decode;
use super::spec::{SPEC, golden, resolved, schemas_of};

/// The method and path of each documented operation.
pub fn documented_routes() -> BTreeSet<String> {
    operations().map(|(name, _)| name).collect()
}

/// An answer with every field that the OpenAPI file documents.
pub fn documented_answer(name: &str) -> Value {
    example(schemas_of(name).1, false)
}

/// An answer of the latest release.
pub fn released_answer<A: DeserializeOwned>(name: &str) -> A {
    decode(&golden()[name].to_string()).expect("it is valid")
}

pub(super) fn operations() -> impl Iterator<Item = (String, &'static Value)> {
    SPEC["paths"].as_object().into_iter().flatten().flat_map(|(path, methods)| {
        let methods = methods.as_object().into_iter().flatten();
        methods.map(move |(method, operation)| (format!("{} {path}", method.to_uppercase()), operation))
    })
}

/// Builds a value with every documented field. With `nulls`, those that may be `null` are, unless they hold objects.
pub(super) fn example(schema: &'static Value, nulls: bool) -> Value {
    let schema = resolved(schema);
    let mut given = [&schema["const"], &schema["enum"][0], &schema["examples"][0]].into_iter();
    if let Some(given) = given.find(|given| !given.is_null()) {
        return given.clone();
    }
    if nulls && schema["type"][1] == "null" {
        return Value::Null;
    }
    match schema["type"].as_str().or(schema["type"][0].as_str()) {
        None => schema["anyOf"].get(0).map_or(Value::Null, |first| example(first, nulls)),
        Some("boolean") => json!(true),
        Some("integer") => json!(1),
        Some("number") => json!(0.5),
        Some("string") => json!("text"),
        Some("array") => json!([example(&schema["items"], nulls)]),
        Some(_) => match schema["properties"].as_object() {
            Some(fields) => {
                fields.iter().map(|(name, field)| (name.clone(), example(field, nulls))).collect::<Map<_, _>>().into()
            }
            None => json!({ "n1": example(&schema["additionalProperties"], nulls) }),
        },
    }
}
