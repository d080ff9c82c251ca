//! Asks and answers the questions of a report, which are calls of the kind [`CallKind::Insight`].

use std::time::Duration;

use rondo_common::admin_api::insight::Unanswered;
use rondo_common::admin_api::json_of;
use rondo_protocol::node::NodeId;
use rondo_shards::{Node, PeerStatus};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::{Insight, big_keys, clients, evidence, future_keys, hot_keys, load, slow, space, trend};
use crate::calls::json::ask_meanwhile;
use crate::calls::{CallKind, Question, RestartCall};
use crate::limits::{INSIGHT_COMMAND_WITHIN, INSIGHT_WITHIN};

pub(super) struct Answers<A> {
    /// The names and answers of the members, sorted by name.
    pub(super) of: Vec<(String, A)>,
    pub(super) unanswered: Vec<Unanswered>,
}

/// The reason for an answer that is missing because of a shard.
pub(super) const SILENT_SHARD: &str = "a shard is not responding";

impl Insight {
    /// Answers the call of another member.
    pub(crate) fn answer_call(&self, node: &Node, question: &Value) -> Result<Value, String> {
        let unknown = |error| format!("that node does not understand the request ({error}): upgrade it");
        self.answer(node, &Question::deserialize(question).map_err(unknown)?)
    }

    fn answer(&self, node: &Node, question: &Question) -> Result<Value, String> {
        Ok(match question {
            Question::Slow(query) => json_of(&slow::of_node(self, node, *query)),
            Question::Evidence(period) => json_of(&evidence::of_node(self, node, *period)),
            Question::Clients { user } => json_of(&clients::of_node(self, node, user.as_deref()).ok_or(SILENT_SHARD)?),
            Question::Close { connection } => clients::close_here(self, node, *connection).ok_or(SILENT_SHARD)?.into(),
            Question::HotKeys => json_of(&hot_keys::of_node(node).ok_or(SILENT_SHARD)?),
            Question::BigKeys { starts } => json_of(&big_keys::of_node(self, node, *starts)?),
            Question::FutureKeys { page } => json_of(&future_keys::of_node(node, *page).ok_or(SILENT_SHARD)?),
            Question::Load => json_of(&load::of_node(self, node).ok_or(SILENT_SHARD)?),
            Question::Trend => json_of(&trend::of_node(self, node).ok_or(SILENT_SHARD)?),
            Question::Space => json_of(&space::of_node(node)),
            Question::Commands { news, digest } => json_of(&self.commands.exchange(news, *digest)),
            Question::Reload => json_of(&self.settings.as_ref().ok_or("the node has no settings")?.reload(Some(node))),
            Question::Restart(call) => {
                let restarter = self.restarter.as_ref().ok_or("the node has no program")?;
                restarter.answer(*call, node, self.jobs.is_backing_up())?
            }
        })
    }

    pub(super) fn ask_all<A: DeserializeOwned>(&self, node: &Node, question: &Question) -> Answers<A> {
        self.ask(node, question, |_| true)
    }

    /// Asks the members whose names `is_asked` accepts, which may include this node.
    pub(super) fn ask<A: DeserializeOwned>(
        &self,
        node: &Node,
        question: &Question,
        is_asked: impl Fn(&str) -> bool,
    ) -> Answers<A> {
        // A command is worth a longer wait than a report, because its outcome is unknown otherwise.
        let is_command = matches!(question, Question::Close { .. } | Question::Reload)
            || matches!(question, Question::Restart(call) if *call != RestartCall::State);
        self.ask_within(node, (question, if is_command { INSIGHT_COMMAND_WITHIN } else { INSIGHT_WITHIN }), is_asked)
    }

    pub(super) fn ask_within<A: DeserializeOwned>(
        &self,
        node: &Node,
        (question, within): (&Question, Duration),
        is_asked: impl Fn(&str) -> bool,
    ) -> Answers<A> {
        let status = node.status();
        let is_member = |peer: &&PeerStatus| !status.view.written_off.contains(&peer.node) && is_asked(&peer.name);
        let (up, down): (Vec<&PeerStatus>, Vec<_>) = status.peers.iter().filter(is_member).partition(|peer| peer.is_up);
        let members: Vec<NodeId> = up.iter().map(|peer| peer.node).collect();
        let own = || is_asked(&status.name).then(|| (&status.name, self.answer(node, question)));
        let (own, others) = ask_meanwhile(node, (CallKind::Insight, within), (&members, &json_of(question)), own);
        let others =
            up.iter().zip(others).map(|(peer, answer)| (&peer.name, answer.map_err(|error| error.to_string())));
        let down = down.iter().map(|peer| (&peer.name, Err(Unanswered::UNREACHABLE.to_owned())));
        let mut all: Vec<_> = own.into_iter().chain(others).chain(down).collect();
        all.sort_by_key(|(name, _)| *name);
        let mut answers = Answers { of: Vec::new(), unanswered: Vec::new() };
        for (name, answer) in all {
            match answer
                .and_then(|json| A::deserialize(json).map_err(|error| format!("its answer is invalid: {error}")))
            {
                Ok(answer) => answers.of.push((name.clone(), answer)),
                Err(why) => answers.unanswered.push(Unanswered { node: name.clone(), why }),
            }
        }
        answers
    }
}
