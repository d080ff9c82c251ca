//! Reads the OpenAPI file of the admin port and the golden answers of the last release, for tests.
//!
//! An answer is named by its method and path, the `do` of its request, and its HTTP status unless that is a success:
//! `GET /status`, `POST /admin/users remove 409`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use serde_json::Value;

/// The commit of the last release.
pub const LAST_RELEASE: &str = "36835af1";

pub static SPEC: LazyLock<Value> = LazyLock::new(|| {
    serde_json::from_str(include_str!("../../../../docs/spec/admin-openapi.json")).expect("it is JSON")
});

/// A documented field of an object in an answer.
pub struct Field {
    /// Its JSON pointer in the answer.
    pub pointer: String,
    /// The schema of the object and the field's name: `NodeReport.commit`.
    pub name: String,
    pub is_required: bool,
    pub is_present: bool,
}

pub fn golden_path() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../../tests/golden/admin/{LAST_RELEASE}.json"))
}

/// The answers of a released node, by name.
pub fn golden() -> BTreeMap<String, Value> {
    serde_json::from_slice(&std::fs::read(golden_path()).expect("the file exists")).expect("it is JSON")
}

pub fn resolved(schema: &'static Value) -> &'static Value {
    let Some(reference) = schema["$ref"].as_str() else { return schema };
    SPEC.pointer(&reference[1..]).unwrap_or_else(|| panic!("{reference} is not defined"))
}

/// The schemas of the request and of the answer. Each is `null` if there is no JSON.
pub fn schemas_of(name: &str) -> (&'static Value, &'static Value) {
    let words: Vec<&str> = name.split(' ').collect();
    let operation = &SPEC["paths"][words[1]][words[0].to_lowercase()];
    let json = |body: &'static Value| &body["content"]["application/json"]["schema"];
    let (request, responses) = (json(&operation["requestBody"]), &operation["responses"]);
    let success = json(responses.get("200").unwrap_or(&responses["202"]));
    let Some(command) = words.get(2) else { return (request, success) };
    let mut commands = request["oneOf"].as_array().into_iter().flatten().map(resolved);
    let request = commands.find(|one| one["properties"]["do"]["const"] == *command);
    let request = request.unwrap_or_else(|| panic!("{name} is not documented"));
    match words.get(3) {
        Some(status) => (request, json(&responses[*status])),
        None => (request, request.get("x-response").unwrap_or(success)),
    }
}

/// Lists the documented fields of all objects in `value`. Fails if it has an undocumented field, or a wrong type.
pub fn fields_of(reference: &'static Value, value: &Value, pointer: &str) -> Result<Vec<Field>, String> {
    let schema = resolved(reference);
    if let Some(choices) = schema["anyOf"].as_array() {
        let tried: Vec<_> = choices.iter().map(|choice| fields_of(choice, value, pointer)).collect();
        let errors: Vec<String> = tried.iter().filter_map(|one| one.as_ref().err().cloned()).collect();
        return tried.into_iter().flatten().next().ok_or_else(|| errors.join(", or "));
    }
    let found = type_of(value);
    let is_listed = schema["type"].as_array().is_some_and(|types| types.contains(&found.into()));
    let is_known_word = schema["enum"].as_array().is_none_or(|words| words.contains(value));
    if !(schema["type"] == found || is_listed) || !is_known_word {
        return Err(format!("{pointer} is {value}, but documented as {}", schema["type"]));
    }
    let mut fields = Vec::new();
    for (index, item) in value.as_array().into_iter().flatten().enumerate() {
        fields.extend(fields_of(&schema["items"], item, &format!("{pointer}/{index}"))?);
    }
    let Some(object) = value.as_object() else { return Ok(fields) };
    for (name, item) in object {
        let pointer = format!("{pointer}/{name}");
        let documented = schema["properties"].get(name).or(schema.get("additionalProperties"));
        fields.extend(fields_of(documented.ok_or_else(|| format!("{pointer} is not documented"))?, item, &pointer)?);
    }
    let owner = reference["$ref"].as_str().and_then(|reference| reference.rsplit('/').next()).unwrap_or_default();
    fields.extend(schema["properties"].as_object().into_iter().flatten().map(|(name, _)| Field {
        pointer: format!("{pointer}/{name}"),
        name: format!("{owner}.{name}"),
        is_required: schema["required"].as_array().is_some_and(|names| names.contains(&name.as_str().into())),
        is_present: object.contains_key(name),
    }));
    Ok(fields)
}

/// The type by its name in JSON Schema. A `number` is written with a fraction, even if it is whole.
pub fn type_of(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(number) if number.is_f64() => "number",
        Value::Number(_) => "integer",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    }
}
