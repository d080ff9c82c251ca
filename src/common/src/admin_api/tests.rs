//! Compares the types with the OpenAPI file, and with the golden answers of the last release.

use std::collections::BTreeSet;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};

use super::samples::{example, operations};
use super::spec::{SPEC, fields_of, golden, resolved, schemas_of};
use super::{HttpRequest, Route, backups, cluster, damage, decode, jobs, json_of, keys, keyspaces, log_levels};
use super::{insight, overview, quotas, restart, ring, standby, status, users};

/// Parses JSON into a type, and serializes it again.
type RoundTrip = fn(&Value) -> Result<Value, String>;

/// The types of one operation.
struct Check {
    name: &'static str,
    /// Encodes the typed request that corresponds to a JSON body; `None` if there is no such request.
    request: Box<dyn Fn(Value) -> Option<HttpRequest>>,
    answer: RoundTrip,
}

const CONFIRMATION: &str = "POST /admin/users remove 409";

/// The kinds of job, with the schemas and types of their results.
const RESULTS: [(&str, &str, RoundTrip); 5] = [
    ("backup", "BackupResult", round_trip::<jobs::BackupResult>),
    ("cluster-backup", "ClusterBackupResult", round_trip::<jobs::ClusterBackupResult>),
    ("prune", "PruneResult", round_trip::<jobs::PruneResult>),
    ("scrub", "ScrubResult", round_trip::<jobs::ScrubResult>),
    ("repair", "RepairResult", round_trip::<jobs::RepairResult>),
];

fn checks() -> Vec<Check> {
    let key = |_| Some(keys::KeyQuery { keyspace: "default".to_owned(), key: vec![1] });
    vec![
        check("GET /status", status::STATUS, nothing),
        check("GET /ring", ring::RING, nothing),
        check("GET /overview", overview::OVERVIEW, nothing),
        check("GET /key", keys::KEY, key),
        check("GET /keys", keys::KEYS, nothing),
        check("GET /values", keys::VALUES, key),
        check("GET /hotkeys", keys::HOT_KEYS, nothing),
        check("GET /cluster/slow", insight::SLOW, |_| Some(insight::SlowQuery { seconds: 1, objective_micros: 20 })),
        check("GET /cluster/clients", insight::CLIENTS, |_| Some(Some("shop".to_owned()))),
        check("POST /cluster/clients/close", insight::CLOSE_CLIENT, whole),
        check("GET /cluster/hotkeys", insight::CLUSTER_HOT_KEYS, nothing),
        check("GET /cluster/bigkeys", insight::BIG_KEYS, nothing),
        check("POST /cluster/bigkeys", insight::FIND_BIG_KEYS, nothing),
        check("GET /cluster/load", insight::LOAD, nothing),
        check("GET /cluster/space", super::space::SPACE, nothing),
        check("GET /cluster/commands", insight::COMMANDS, nothing),
        check("POST /cluster/reload", insight::RELOAD, nothing),
        check("GET /cluster/restart", restart::RESTART_STATE, nothing),
        check("POST /cluster/restart", restart::PLAN_RESTART, whole),
        check("POST /cluster/restart/step", restart::RESTART_STEP, whole),
        check("POST /cluster/restart/end", restart::END_RESTART, nothing),
        check("GET /admin/quotas", quotas::QUOTAS, nothing),
        check("POST /admin/quotas/user", quotas::LIMIT_USER, whole),
        check("POST /admin/quotas/keyspace", quotas::LIMIT_KEYSPACE, whole),
        check("GET /admin/retime", super::retime::FUTURE_KEYS, |_| Some(0)),
        check("POST /admin/retime", super::retime::RETIME, whole),
        check("GET /admin/jobs", jobs::JOBS, nothing),
        check("POST /admin/jobs/{id}/cancel", jobs::CANCEL_JOB, |_| Some(7)),
        check("POST /admin/backup", jobs::BACKUP, without_do),
        check("POST /admin/scrub", jobs::SCRUB, without_do),
        check("POST /admin/repair", jobs::REPAIR, without_do),
        check("GET /admin/backup/schedule", backups::SCHEDULE, nothing),
        check("POST /admin/backup/schedule set", backups::SET_SCHEDULE, whole),
        check("POST /admin/backup/schedule off", backups::SET_SCHEDULE, whole),
        check("POST /admin/restore", backups::RESTORE, without_do),
        check("GET /admin/log-levels", log_levels::LOG_LEVELS, nothing),
        check("POST /admin/log-levels", log_levels::SET_LOG_LEVELS, without_do),
        check("GET /admin/cluster", cluster::CLUSTER, nothing),
        check("POST /admin/cluster/init", cluster::INIT, nothing),
        check("POST /admin/cluster rebalance", cluster::REBALANCE, without_do),
        check("POST /admin/cluster set-rack", cluster::SET_RACK, without_do),
        check("POST /admin/cluster replace", cluster::REPLACE, without_do),
        check("POST /admin/cluster recover", cluster::RECOVER, without_do),
        check("POST /admin/cluster advise", cluster::ADVISE, nothing),
        check("POST /admin/cluster abort", cluster::ABORT, nothing),
        check("POST /admin/cluster remove", cluster::REMOVE_MEMBER, name),
        check("POST /admin/cluster create-keyspace", keyspaces::CREATE_KEYSPACE, without_do),
        check("POST /admin/cluster alter-keyspace", keyspaces::ALTER_KEYSPACE, without_do),
        check("POST /admin/cluster drop-keyspace", keyspaces::DROP_KEYSPACE, name),
        check("GET /admin/standby", standby::SITE, nothing),
        check("POST /admin/standby follow", standby::FOLLOW, without_do),
        check("POST /admin/standby fence", standby::FENCE, nothing),
        check("POST /admin/standby switch", standby::SWITCH, without_do),
        check("POST /admin/standby promote", standby::PROMOTE, without_do),
        check("POST /admin/standby detach", standby::DETACH, without_do),
        check("POST /admin/standby forget", standby::FORGET, name),
        check("POST /admin/standby limit", standby::LIMIT, without_do),
        check("POST /admin/standby limit_rate", standby::LIMIT_RATE, without_do),
        check("GET /admin/damage", damage::DAMAGE, nothing),
        check("GET /admin/damage/keys", damage::DAMAGED_KEYS, |_| Some("default".to_owned())),
        check("POST /admin/damage/accept", damage::ACCEPT_LOSS, without_do),
        check("GET /admin/users", users::USERS, nothing),
        check("POST /admin/users create", users::CREATE_USER, without_do),
        check("POST /admin/users set", users::SET_USER, without_do),
        check("POST /admin/users remove", users::REMOVE_USER, without_do),
        check("POST /admin/users allow_switch", users::ALLOW_SWITCH, without_do),
        check("POST /admin/users renew_ca", users::RENEW_CA, nothing),
        check("POST /admin/users add_ca", users::ADD_CA, nothing),
        check("POST /admin/users retire_ca", users::RETIRE_CA, nothing),
        Check {
            answer: round_trip::<users::NeededConfirmation>,
            ..check(CONFIRMATION, users::REMOVE_USER, without_do)
        },
    ]
}

fn check<Q: 'static, A: Serialize + DeserializeOwned + 'static>(
    name: &'static str,
    route: Route<Q, A>,
    request: fn(Value) -> Option<Q>,
) -> Check {
    Check { name, request: Box::new(move |body| Some(route.encode(request(body)?))), answer: round_trip::<A> }
}

fn round_trip<A: Serialize + DeserializeOwned>(json: &Value) -> Result<Value, String> {
    decode::<A>(&json.to_string()).map(|typed| json_of(&typed))
}

fn nothing(_: Value) -> Option<()> {
    Some(())
}

fn name(body: Value) -> Option<String> {
    body["name"].as_str().map(str::to_owned)
}

fn whole<Q: DeserializeOwned>(body: Value) -> Option<Q> {
    serde_json::from_value(body).ok()
}

fn without_do<Q: DeserializeOwned>(body: Value) -> Option<Q> {
    whole(without(&body, "/do"))
}

fn without(json: &Value, pointer: &str) -> Value {
    let (mut json, (parent, name)) = (json.clone(), pointer.rsplit_once('/').expect("a pointer"));
    json.pointer_mut(parent).and_then(Value::as_object_mut).expect("an object").remove(name);
    json
}

/// The schema and the type of every answer and of every job's result.
fn answer_types() -> Vec<(&'static str, &'static Value, RoundTrip)> {
    let results =
        SPEC["components"]["schemas"]["JobReport"]["properties"]["result"]["anyOf"].as_array().expect("a list");
    let schema = |name: &str| results.iter().find(|one| one["$ref"] == format!("#/components/schemas/{name}"));
    let results = RESULTS.map(|(kind, name, round_trip)| (kind, schema(name).expect(name), round_trip));
    checks().into_iter().map(|check| (check.name, schemas_of(check.name).1, check.answer)).chain(results).collect()
}

#[test]
fn every_documented_json_operation_has_types() {
    let mut documented = BTreeSet::from([CONFIRMATION.to_owned()]);
    for (name, _) in operations().filter(|(name, _)| !schemas_of(name).1.is_null()) {
        let command = |one| format!("{name} {}", resolved(one)["properties"]["do"]["const"].as_str().expect("a word"));
        match schemas_of(&name).0["oneOf"].as_array() {
            Some(commands) => documented.extend(commands.iter().map(command)),
            None => documented.extend([name.clone()]),
        }
    }
    assert_eq!(documented, checks().iter().map(|check| check.name.to_owned()).collect());
}

#[test]
fn the_request_types_have_the_documented_fields() {
    for Check { name, request, .. } in checks() {
        let schema = resolved(schemas_of(name).0);
        let documented = example(schema, false);
        let (method, target, body) = match request(documented.clone()).expect(name) {
            HttpRequest::Get { target } => ("GET", target, Value::Null),
            HttpRequest::Post { target, body } => ("POST", target, body),
        };
        let path = target.split('?').next().expect("a path").replace('7', "{id}");
        assert_eq!(name.split(' ').take(2).collect::<Vec<_>>(), [method, &path]);
        assert_eq!(body, documented, "{name}");
        assert!(request(example(schema, true)).is_some(), "{name} with nulls");
        for field in documented.as_object().into_iter().flat_map(Map::keys).filter(|field| *field != "do") {
            let is_required = schema["required"].as_array().is_some_and(|names| names.contains(&json!(field)));
            assert_eq!(request(without(&documented, &format!("/{field}"))).is_none(), is_required, "{name}: {field}");
        }
    }
}

#[test]
fn the_answer_types_have_the_documented_fields() {
    for (name, schema, round_trip) in answer_types() {
        for documented in [example(schema, false), example(schema, true)] {
            assert_eq!(round_trip(&documented), Ok(documented), "{name}");
        }
    }
}

#[test]
fn the_answers_of_the_last_release_parse() {
    let types = answer_types();
    let parse = |name: &str, answer: &Value| types.iter().find(|(known, ..)| *known == name).expect(name).2(answer);
    let answers = golden();
    let jobs = answers["GET /admin/jobs"]["jobs"].as_array().expect("a list");
    let results = jobs.iter().map(|job| (job["kind"].as_str().expect("a word"), &job["result"]));
    for (name, answer) in answers.iter().map(|(name, answer)| (name.as_str(), answer)).chain(results) {
        assert_eq!(parse(name, answer).err(), None, "{name}");
    }
}

#[test]
fn a_missing_field_is_an_error_if_it_is_documented_as_required() {
    for (name, schema, round_trip) in answer_types() {
        let documented = example(schema, false);
        let fields = fields_of(schema, &documented, "").expect(name);
        // The result of a job is parsed separately.
        for field in fields.iter().filter(|field| !field.pointer.contains("/result/")) {
            let error = round_trip(&without(&documented, &field.pointer)).err();
            assert_eq!(error.is_some(), field.is_required, "{name} without {}: {error:?}", field.name);
            let word = field.pointer.rsplit('/').next().expect("a name");
            assert!(error.iter().all(|error| error.contains(&format!("missing field `{word}`"))), "{error:?}");
        }
    }
}

#[test]
fn every_integer_of_the_openapi_files_has_64_bits() {
    fn check(value: &serde_json::Value) {
        let is_integer = value["type"] == "integer" || value["type"][0] == "integer";
        assert!(!is_integer || value["format"] == "int64", "generated clients would use 32 bits for {value}");
        value
            .as_object()
            .into_iter()
            .flat_map(|object| object.values())
            .chain(value.as_array().into_iter().flatten())
            .for_each(check);
    }
    for file in
        [include_str!("../../../../docs/spec/admin-openapi.json"), include_str!("../../../../docs/spec/openapi.json")]
    {
        check(&serde_json::from_str(file).expect("it is JSON"));
    }
}
