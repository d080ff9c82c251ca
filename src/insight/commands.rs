//! The record of the commands that have changed members, keyspaces, users or settings.
//!
//! Each member stores a copy, so the record survives the loss of the member that received a command. That member sends
//! the entry to all others. A member that misses it gets it from the next comparison, which happens once a minute and for
//! each listing. Copies merge by union, and drop their oldest entries beyond [`COMMANDS_BYTES_MAX`].

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hasher};
use std::path::PathBuf;
use std::sync::Mutex;

use rondo_common::admin_api::insight::{CommandList, RecordedCommand, Unanswered};
use rondo_common::admin_api::json_of;
use rondo_common::clock::unix_millis;
use rondo_shards::Node;
use rondo_shards::limits::SECOND;
use rondo_storage::{Keyring, read_commands, write_commands};
use serde_json::Value;

use super::questions::Answers;
use super::{Insight, locked};
use crate::calls::Question;
use crate::limits::{AUDIT_COMMAND_CHARACTERS_MAX, COMMANDS_BYTES_MAX};

#[derive(Default)]
pub(crate) struct CommandRecord(Mutex<CommandHistory>);

#[derive(Default)]
struct CommandHistory {
    /// Oldest first.
    commands: BTreeSet<RecordedCommand>,
    /// The data directory, once the node serves.
    directory: Option<(PathBuf, Keyring)>,
}

/// Puts a command of `user` at `address` on record. `node` is `None` while the node does not serve.
pub(crate) fn record(
    insight: &Insight,
    node: Option<&Node>,
    (user, address): (&str, String),
    command: &str,
    is_certain: bool,
) {
    let entry = RecordedCommand {
        unix_ms: unix_millis(),
        node: node.map(|node| node.status().name).unwrap_or_default(),
        user: user.to_owned(),
        address,
        command: command.chars().take(AUDIT_COMMAND_CHARACTERS_MAX).collect(),
        is_certain,
    };
    insight.commands.merge([entry.clone()]);
    if let Some(node) = node {
        let news = Question::Commands { news: vec![entry], digest: None };
        insight.ask_within::<Value>(node, (&news, SECOND), |_| true);
    }
}

/// Records the keyspaces that Redis clients have created by using a database.
pub(super) fn record_first_uses(insight: &Insight, node: &Node) {
    let mut seen = BTreeSet::new();
    for first in node.take_first_uses().into_iter().filter(|first| seen.insert(first.keyspace.clone())) {
        let from = first.from.map(|from| from.to_string()).unwrap_or_default();
        let command = format!("redis create-keyspace name={}", first.keyspace);
        crate::http_server::log_own_command((&first.user, &from), &command);
        record(insight, Some(node), (&first.user, from), &command, true);
    }
}

/// Records the links and switches that standbys have asked of this cluster.
pub(super) fn record_link_requests(insight: &Insight, node: &Node) {
    for sent in node.take_granted_link_requests() {
        let (from, command) = (sent.from.map(|from| from.to_string()).unwrap_or_default(), sent.request.command_text());
        crate::http_server::log_own_command((&sent.user, &from), &command);
        record(insight, Some(node), (&sent.user, from), &command, true);
    }
}

pub(crate) fn report(insight: &Insight, node: &Node) -> CommandList {
    let unanswered = compare(insight, node, |_| true);
    CommandList { commands: locked(&insight.commands.0).commands.iter().rev().cloned().collect(), unanswered }
}

/// Compares the record with that of one peer. `turn` selects it.
pub(super) fn compare_with_one(insight: &Insight, node: &Node, turn: u64) {
    let peers: Vec<_> = node.status().peers.into_iter().filter(|peer| peer.is_up).collect();
    if let Some(peer) = peers.iter().cycle().nth(turn as usize % peers.len().max(1)) {
        compare(insight, node, |name| name == peer.name);
    }
}

fn compare(insight: &Insight, node: &Node, is_asked: impl Fn(&str) -> bool) -> Vec<Unanswered> {
    let digest = Some(locked(&insight.commands.0).digest());
    let question = Question::Commands { news: Vec::new(), digest };
    let Answers { of, unanswered } = insight.ask::<Vec<RecordedCommand>>(node, &question, is_asked);
    insight.commands.merge(of.into_iter().flat_map(|(_, commands)| commands));
    unanswered
}

/// Describes a command in one line: the words of its route and its `do`, and then its arguments.
pub(crate) fn describe(route: &str, params: &Value) -> String {
    let words = route.split('/').filter(|word| !["", "admin"].contains(word)).chain(params["do"].as_str());
    let is_given = |value: &Value| !value.is_null() && value.as_array().is_none_or(|list| !list.is_empty());
    let arguments = params.as_object().into_iter().flatten().filter(|(name, value)| *name != "do" && is_given(value));
    // `false` is the default of all flags but one.
    let arguments = arguments.filter(|(name, value)| **value != false || *name == "is_suspended");
    let arguments = arguments.map(|(name, value)| match value.as_str() {
        Some(text) if text.chars().all(|character| character.is_ascii_graphic()) => format!("{name}={text}"),
        Some(text) => format!("{name}={text:?}"),
        None => format!("{name}={value}"),
    });
    words.map(str::to_owned).chain(arguments).collect::<Vec<_>>().join(" ")
}

impl CommandRecord {
    /// Loads the stored record, and stores it again, which applies a new cluster key. A record that cannot be read is
    /// fetched from the other members.
    pub(super) fn open(&self, directory: PathBuf, keyring: Keyring) {
        let stored = read_commands(&directory, &keyring).map_err(|error| error.to_string()).and_then(|bytes| {
            let parse = |bytes: Vec<u8>| serde_json::from_slice::<Vec<RecordedCommand>>(&bytes);
            bytes.map(parse).transpose().map_err(|error| error.to_string())
        });
        let stored = stored.inspect_err(|error| {
            tracing::warn!(error, "cannot read the record of commands; the other members have copies")
        });
        let mut history = locked(&self.0);
        history.directory = Some((directory, keyring));
        history.add(stored.ok().flatten().unwrap_or_default());
        history.store();
    }

    /// Adds `news`. Returns the whole record if it differs from the one with `digest`.
    pub(super) fn exchange(&self, news: &[RecordedCommand], digest: Option<u64>) -> Vec<RecordedCommand> {
        self.merge(news.iter().cloned());
        let history = locked(&self.0);
        let differs = digest.is_some_and(|digest| digest != history.digest());
        if differs { history.commands.iter().cloned().collect() } else { Vec::new() }
    }

    fn merge(&self, commands: impl IntoIterator<Item = RecordedCommand>) {
        let mut history = locked(&self.0);
        if history.add(commands) {
            history.store();
        }
    }
}

impl CommandHistory {
    /// Returns whether any command was new.
    fn add(&mut self, commands: impl IntoIterator<Item = RecordedCommand>) -> bool {
        let before = self.commands.len();
        self.commands.extend(commands);
        if self.commands.len() == before {
            return false;
        }
        let bytes_of = |command: &RecordedCommand| json_of(command).to_string().len() + 1;
        let mut bytes: usize = self.commands.iter().map(bytes_of).sum();
        while COMMANDS_BYTES_MAX < bytes
            && let Some(oldest) = self.commands.pop_first()
        {
            bytes -= bytes_of(&oldest);
        }
        true
    }

    /// Members whose programs hash differently exchange whole records, which is only slower.
    fn digest(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        self.commands.iter().for_each(|command| hasher.write_u64(command.unix_ms));
        hasher.finish()
    }

    fn store(&self) {
        let Some((directory, keyring)) = self.directory.as_ref().filter(|_| !self.commands.is_empty()) else { return };
        if let Err(error) = write_commands(directory, keyring, json_of(&self.commands).to_string().as_bytes()) {
            tracing::warn!(%error, "cannot store the record of commands; the log and the other members have them");
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn command(unix_ms: u64) -> RecordedCommand {
        let [node, user, address, command] = ["n1", "ops", "10.0.0.1:9", &"x".repeat(900)].map(str::to_owned);
        RecordedCommand { unix_ms, node, user, address, command, is_certain: true }
    }

    #[test]
    fn copies_that_received_the_commands_in_any_order_agree_on_the_newest() {
        let (one, other) = (CommandRecord::default(), CommandRecord::default());
        one.merge((0..400).map(command));
        other.merge((300..500).rev().map(command));
        let digest = |record: &CommandRecord| Some(locked(&record.0).digest());
        one.merge(other.exchange(&[], digest(&one)));
        other.merge(one.exchange(&[], digest(&other)));
        assert_eq!(other.exchange(&[], digest(&one)), [], "nothing is sent between equal copies");
        let history = &locked(&one.0).commands;
        assert!(json_of(history).to_string().len() <= COMMANDS_BYTES_MAX + 1 && 150 < history.len());
        assert!(history.iter().map(|command| command.unix_ms).eq(500 - history.len() as u64..500));
    }

    #[test]
    fn a_command_is_one_line_of_plain_text() {
        let params =
            json!({ "do": "create", "name": "a b\n", "read": [], "write": ["carts"], "admin": false, "ttl": null });
        assert_eq!(describe("/admin/users", &params), r#"users create name="a b\n" write=["carts"]"#);
    }
}
