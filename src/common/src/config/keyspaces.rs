//! The keyspaces of a configuration: `default` always exists, the others come from `[[keyspace]]` tables.

use std::time::Duration;

use rondo_protocol::limits::{KEYSPACE_NAME_BYTES_MAX, REPLICAS_MAX};
use rondo_protocol::view::{ConflictPolicy, Keyspace};
use rondo_protocol::wire::request::{Level, QuorumKind};
use toml::Value;

use rondo_protocol::limits::REPLICAS_DEFAULT;

use super::keys::KeyspaceKeys;
use super::problem::{Complaint, Problems};
use crate::text::{parse_ttl, ttl_word};

/// The keyspace that exists without being declared.
pub const DEFAULT_KEYSPACE: &str = "default";

/// Validates the declared keyspaces, and returns them together with the default keyspace, sorted by name.
pub(super) fn resolve_keyspaces(said: &[KeyspaceKeys], problems: &mut Problems) -> Vec<Keyspace> {
    let mut keyspaces: Vec<Keyspace> = Vec::new();
    for (index, keys) in said.iter().enumerate() {
        let place = format!("keyspace.{index}");
        let keyspace = resolve_one(keys, &place, problems);
        if keyspaces.iter().any(|known| known.name == keyspace.name) {
            let what = format!("the keyspace {:?} is declared twice", keyspace.name);
            problems.add(&format!("{place}.name"), what, "remove or rename one of the two keyspaces");
            continue;
        }
        keyspaces.push(keyspace);
    }
    if !keyspaces.iter().any(|known| known.name == DEFAULT_KEYSPACE) {
        keyspaces.push(with_defaults(DEFAULT_KEYSPACE));
    }
    keyspaces.sort_by(|a, b| a.name.cmp(&b.name));
    keyspaces
}

/// Returns the names of the declared keyspaces that are compressed, sorted.
pub(super) fn resolve_compressed(said: &[KeyspaceKeys], problems: &mut Problems) -> Vec<String> {
    let mut is_compressed = |(index, keys): &(usize, &KeyspaceKeys)| {
        let Some(word) = &keys.compression else { return false };
        let found =
            parse_compression(word).map_err(|remedy| (format!("unknown compression {word:?}"), remedy.to_owned()));
        problems.take(&format!("keyspace.{index}.compression"), found) == Some(true)
    };
    let mut names: Vec<String> =
        said.iter().enumerate().filter(&mut is_compressed).map(|(_, keys)| keys.name.clone()).collect();
    names.sort();
    names
}

/// A keyspace with the default settings.
pub fn with_defaults(name: &str) -> Keyspace {
    Keyspace {
        name: name.to_owned(),
        replicas: REPLICAS_DEFAULT,
        read: Level::Quorum,
        write: Level::Quorum,
        quorum: QuorumKind::Sloppy,
        policy: ConflictPolicy::Lww,
        ttl: None,
        ttl_max: None,
        options: Default::default(),
    }
}

fn resolve_one(keys: &KeyspaceKeys, place: &str, problems: &mut Problems) -> Keyspace {
    let mut keyspace = with_defaults(&keys.name);
    if !is_keyspace_name(&keyspace.name) {
        let what = format!("the keyspace name {:?} is not allowed", keyspace.name);
        let remedy = format!("use 1 to {KEYSPACE_NAME_BYTES_MAX} lower-case letters, digits, dashes and underscores");
        problems.add(&format!("{place}.name"), what, remedy);
    }
    if let Some(word) = &keys.policy {
        let unknown =
            || (format!("unknown conflict policy {word:?}"), "choose \"lww\", \"siblings\" or \"register\"".to_owned());
        let policy = parse_policy(word).ok_or_else(unknown);
        keyspace.policy = problems.take(&format!("{place}.policy"), policy).unwrap_or(keyspace.policy);
    }
    if let Some(word) = &keys.quorum {
        let unknown = || (format!("unknown quorum {word:?}"), "choose \"strict\" or \"sloppy\"".to_owned());
        let quorum = parse_quorum(word).ok_or_else(unknown);
        keyspace.quorum = problems.take(&format!("{place}.quorum"), quorum).unwrap_or(keyspace.quorum);
    }
    if let Some(replicas) = keys.replicas {
        if (1..=REPLICAS_MAX as i64).contains(&replicas) {
            keyspace.replicas = replicas as u8;
        } else {
            problems.add(
                &format!("{place}.replicas"),
                format!("replicas is {replicas}, which is out of range"),
                format!("choose 1 to {REPLICAS_MAX}"),
            );
        }
    }
    let mut level = |what: &str, said: &Option<Value>| {
        let said = said.as_ref()?;
        let found = resolve_level(what, said, keyspace.replicas);
        problems.take(&format!("{place}.{what}"), found)
    };
    keyspace.read = level("read", &keys.read).unwrap_or(Level::Quorum);
    keyspace.write = level("write", &keys.write).unwrap_or(Level::Quorum);
    let mut time = |what: &str, said: &Option<String>| {
        let wrong =
            |remedy| (format!("{what} is {:?}, which is not a valid TTL", said.as_deref().unwrap_or_default()), remedy);
        let found = said.as_deref().map(parse_lifetime).transpose().map_err(wrong);
        problems.take(&format!("{place}.{what}"), found).flatten().flatten()
    };
    keyspace.ttl = time("ttl", &keys.ttl);
    keyspace.ttl_max = time("ttl-max", &keys.ttl_max);
    if keyspace.lifetime(keyspace.ttl).is_err() {
        let what = "`ttl` is longer than `ttl-max`".to_owned();
        problems.add(&format!("{place}.ttl"), what, "choose a shorter `ttl`, or a longer `ttl-max`");
    }
    keyspace
}

fn resolve_level(what: &str, said: &Value, replicas: u8) -> Result<Level, Complaint> {
    let level = match said {
        Value::String(word) => word.parse().ok(),
        Value::Integer(count) => count.to_string().parse().ok(),
        Value::Float(_) | Value::Boolean(_) | Value::Datetime(_) | Value::Array(_) | Value::Table(_) => None,
    };
    match level {
        Some(Level::Count(count)) if count > replicas => Err((
            format!("{what} requires {count} replicas, but the keyspace has {replicas}"),
            format!("choose 1 to {replicas}, or raise `replicas`"),
        )),
        Some(level) => Ok(level),
        None => {
            let remedy = "choose \"one\", \"quorum\", \"all\" or a number from 1".to_owned();
            Err((format!("{what} is {said}, which is not a valid consistency level"), remedy))
        }
    }
}

impl KeyspaceKeys {
    /// The table that declares `keyspace`.
    pub(super) fn of(keyspace: &Keyspace, is_compressed: bool) -> KeyspaceKeys {
        KeyspaceKeys {
            name: keyspace.name.clone(),
            policy: Some(policy_word(keyspace.policy).to_owned()),
            replicas: Some(keyspace.replicas.into()),
            read: Some(level_word(keyspace.read).into()),
            write: Some(level_word(keyspace.write).into()),
            quorum: Some(quorum_word(keyspace.quorum).to_owned()),
            ttl: keyspace.ttl.map(|ttl| ttl_word(Some(ttl))),
            ttl_max: keyspace.ttl_max.map(|ttl| ttl_word(Some(ttl))),
            compression: is_compressed.then(|| compression_word(true).to_owned()),
        }
    }
}

/// Parses a time to live of a keyspace. `None` means that values never expire.
pub fn parse_lifetime(said: &str) -> Result<Option<Duration>, String> {
    parse_ttl(said).map(|ttl| Some(ttl).filter(|ttl| *ttl != Duration::MAX))
}

/// Returns the name of a consistency level, in the form that [`Level::from_str`](core::str::FromStr) parses.
pub fn level_word(level: Level) -> String {
    match level {
        Level::Default => "default".to_owned(),
        Level::One => "one".to_owned(),
        Level::Quorum => "quorum".to_owned(),
        Level::All => "all".to_owned(),
        Level::Count(count) => count.to_string(),
    }
}

/// Returns the name of a quorum kind: strict or sloppy. The default kind is sloppy.
pub fn quorum_word(quorum: QuorumKind) -> &'static str {
    match quorum {
        QuorumKind::Strict => "strict",
        QuorumKind::Default | QuorumKind::Sloppy => "sloppy",
    }
}

/// The name of a conflict policy.
pub fn policy_word(policy: ConflictPolicy) -> &'static str {
    match policy {
        ConflictPolicy::Lww => "lww",
        ConflictPolicy::Siblings => "siblings",
        ConflictPolicy::Register => "register",
    }
}

/// Parses the name of a conflict policy.
pub fn parse_policy(word: &str) -> Option<ConflictPolicy> {
    ConflictPolicy::ALL.into_iter().find(|policy| policy_word(*policy) == word)
}

/// Parses the name of a kind of quorum.
pub fn parse_quorum(word: &str) -> Option<QuorumKind> {
    [QuorumKind::Strict, QuorumKind::Sloppy].into_iter().find(|kind| quorum_word(*kind) == word)
}

/// The name of a compression setting.
pub fn compression_word(is_on: bool) -> &'static str {
    if is_on { "zstd" } else { "off" }
}

/// Parses a compression setting, and returns whether it is on. The error is the remedy.
pub fn parse_compression(word: &str) -> Result<bool, &'static str> {
    [true, false].into_iter().find(|is_on| compression_word(*is_on) == word).ok_or("choose \"zstd\" or \"off\"")
}

/// True if `name` is a valid keyspace name.
pub fn is_keyspace_name(name: &str) -> bool {
    let allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"_-".contains(&byte);
    !name.is_empty() && name.len() <= KEYSPACE_NAME_BYTES_MAX && name.bytes().all(allowed)
}
