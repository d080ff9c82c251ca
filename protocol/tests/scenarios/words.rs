//! Formats effects for scenarios.

use rondo_protocol::effect::{Effect, Record};
use rondo_protocol::node::NodeId;
use rondo_protocol::object::{EncodedObject, SiblingKind};
use rondo_protocol::wire::peer::{FetchAnswer, PeerMessage};
use rondo_protocol::wire::reply::{DataReply, Receipt};
use rondo_protocol::wire::request::DataRequest;

/// The names of nodes, keys and requests.
pub(crate) struct Names<'a> {
    pub(crate) node: &'a dyn Fn(NodeId) -> String,
    pub(crate) key: &'a dyn Fn(&[u8]) -> String,
    pub(crate) request: &'a dyn Fn(u64) -> String,
    pub(crate) lsn_offset: u64,
}

impl Names<'_> {
    pub(crate) fn effect(&self, effect: &Effect) -> String {
        match effect {
            Effect::Reply { origin, reply, .. } => format!("reply {} {}", (self.request)(origin.0), self.reply(reply)),
            Effect::KeyInspected { origin, outcome: Ok(holdings) } => {
                let said = holdings.iter().map(|holding| {
                    let answer = holding.answer.as_ref().map_or("silent".to_owned(), fetched);
                    format!(" {} {answer}", (self.node)(holding.node))
                });
                format!("roll {}:{}", (self.request)(origin.0), said.collect::<String>())
            }
            Effect::KeyInspected { origin, outcome: Err(refusal) } => {
                format!("roll {} refused {refusal:?}", (self.request)(origin.0))
            }
            Effect::Send { to, epoch: 1, message } => {
                format!("send {} {}", (self.node)(to.node), self.message(message))
            }
            Effect::Send { to, epoch, message } => {
                format!("send {} {} in {epoch}", (self.node)(to.node), self.message(message))
            }
            Effect::Changes { outcome, .. } => format!("{outcome:?}"),
            Effect::Load { key, .. } => format!("load {}", (self.key)(key.key())),
            Effect::Append { lsn, record: Record::Object { key, object } } => {
                format!("append {} {} {}", lsn.0 - self.lsn_offset, (self.key)(key.key()), versions(object))
            }
            Effect::Append { lsn, record: Record::HlcBound(_) } => format!("append {} bound", lsn.0 - self.lsn_offset),
            Effect::Append { lsn, record: Record::Removed { key } } => {
                format!("append {} {} removed", lsn.0 - self.lsn_offset, (self.key)(key.key()))
            }
            Effect::Scan { .. } | Effect::ScanSince { .. } | Effect::ScanAmong { .. } => "scan".to_owned(),
            Effect::Import(step) => format!("import {}", step.chunks.len()),
            Effect::ImportObjects(import) => format!("import {}", import.pages.len()),
            Effect::DropRanges { ranges, .. } => format!("drop {}", ranges.len()),
            Effect::Export { .. } => "export".to_owned(),
            Effect::Healed { .. } => "healed".to_owned(),
            Effect::RolledBack { .. } => "rolled back".to_owned(),
            Effect::CheckFailed(failed) => format!("failed check {}", failed.check.word()),
            Effect::Standby { .. } => "standby".to_owned(),
            Effect::Disconnect { peer } => format!("disconnect {}", (self.node)(peer.node)),
        }
    }

    fn message(&self, message: &PeerMessage) -> String {
        match message {
            PeerMessage::Replicate { key, object, terms, .. } => {
                let absent =
                    if terms.absent.is_empty() { String::new() } else { format!(" absent={}", terms.absent.count()) };
                format!("replicate {} {}{absent}", (self.key)(key.key()), versions(object))
            }
            PeerMessage::WriteConflict { .. } => "conflict".to_owned(),
            PeerMessage::Bound { .. } => "bound".to_owned(),
            PeerMessage::Lease { absences, hinted, .. } => {
                format!("lease{} hinted={}", if *absences == 0 { "" } else { " absent" }, hinted.len())
            }
            PeerMessage::Replicated { outcome: Ok(()), .. } => "replicated ok".to_owned(),
            PeerMessage::Replicated { outcome: Err(refusal), .. } => format!("replicated {refusal:?}"),
            PeerMessage::Fetch { key, digest_only: true, .. } => format!("fetch-digest {}", (self.key)(key.key())),
            PeerMessage::Fetch { key, digest_only: false, .. } => format!("fetch {}", (self.key)(key.key())),
            PeerMessage::Fetched { answer, doubt: None, .. } => format!("fetched {}", fetched(answer)),
            PeerMessage::Fetched { answer, doubt: Some(doubt), .. } => {
                format!("fetched {} doubted={} owing={}", fetched(answer), doubt.nodes.count(), doubt.owing.count())
            }
            PeerMessage::Forward { request, .. } => match &**request {
                DataRequest::Get { key, .. } => format!("forward get {}", (self.key)(key.key())),
                DataRequest::Put { key, .. } => format!("forward put {}", (self.key)(key.key())),
                DataRequest::Delete { key, .. } => format!("forward delete {}", (self.key)(key.key())),
                DataRequest::Change { key, .. } => format!("forward change {}", (self.key)(key.key())),
                DataRequest::Edit { .. } | DataRequest::WatchGet { .. } | DataRequest::ListKeys { .. } => {
                    format!("{request:?}")
                }
            },
            PeerMessage::Forwarded { reply, .. } => format!("forwarded {}", self.reply(reply)),
            PeerMessage::Stale { key, holder } => format!("stale {} {}", (self.key)(key.key()), (self.node)(*holder)),
            PeerMessage::ListKeys { .. } => "list-keys".to_owned(),
            PeerMessage::Missed => "missed".to_owned(),
            PeerMessage::HintsHeld { bytes, .. } => format!("hints-held {bytes}"),
            other => format!("{other:?}"),
        }
    }

    fn reply(&self, reply: &DataReply) -> String {
        match reply {
            DataReply::Found { receipt, object, .. } => {
                format!("found {} {}", versions(object), by(receipt))
            }
            DataReply::NotFound { receipt, object, .. } => {
                let tombstones = if object.is_some() { " deleted" } else { "" };
                format!("notfound{tombstones} {}", by(receipt))
            }
            DataReply::Stored { receipt, .. } => format!("stored {}", by(receipt)),
            DataReply::Changed { receipt, object, .. } => format!("changed {} {}", versions(object), by(receipt)),
            DataReply::Conflict { receipt, object, .. } => format!("conflict {} {}", versions(object), by(receipt)),
            DataReply::Refused { refusal, retry_after: None } => format!("refused {refusal:?}"),
            DataReply::Refused { refusal, retry_after: Some(_) } => format!("refused {refusal:?} for-now"),
            DataReply::Unknown { receipt } => format!("unknown {}", by(receipt)),
            DataReply::Keys { keys, .. } => format!("keys {}", keys.len()),
            DataReply::Edited { .. } | DataReply::Watched { .. } => format!("{reply:?}"),
        }
    }
}

fn by(receipt: &Receipt) -> String {
    format!("answered={}{}", receipt.answered, if receipt.strict { "" } else { " sloppy" })
}

fn fetched(answer: &FetchAnswer) -> String {
    match answer {
        FetchAnswer::Nothing => "nothing".to_owned(),
        FetchAnswer::Digest(_) => "digest".to_owned(),
        FetchAnswer::Object(object) => versions(object),
        FetchAnswer::Covered => "covered".to_owned(),
        FetchAnswer::Checked(object) => format!("checked {}", versions(object)),
        FetchAnswer::Refused(refusal) => format!("{refusal:?}"),
    }
}

/// `v=1` for one value, `v=1|2` for two in dot order, `v=†` for a tombstone, `v=1~` for a value that expires.
fn versions(object: &EncodedObject) -> String {
    let words = object.siblings().map(|sibling| match sibling.kind {
        SiblingKind::Value(value) => String::from_utf8_lossy(value).into_owned(),
        SiblingKind::Expiring(value, _) => format!("{}~", String::from_utf8_lossy(value)),
        SiblingKind::Tombstone => "†".to_owned(),
    });
    format!("v={}", words.collect::<Vec<_>>().join("|"))
}
