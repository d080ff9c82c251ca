//! `FLUSHDB` and `FLUSHALL`: lists the keys a page at a time and deletes each with a quorum, as a client could do
//! itself.
//!
//! ```text
//!    ╭───────────────next page, or next keyspace──────────────╮
//!    ▼                                                        │
//! listing a page ──all shards have answered──► deleting its keys ──► OK
//! ```
//! A page is retried if nodes were too busy. Keys that other clients write concurrently may survive. Later commands of
//! the same connection wait for the flush.

use core::num::NonZeroU16;
use std::sync::Arc;

use bytes::Bytes;
use rondo_protocol::key_list::{KeyCursor, KeyPage, KeyPageBuilder, KeyQuery};
use rondo_protocol::now::Instant;
use rondo_protocol::ring::{ObjectKey, VNodeBits};
use rondo_protocol::view::{ClusterView, ConflictPolicy, Keyspace};
use rondo_protocol::wire::quota::QuotaRefusal;
use rondo_protocol::wire::reply::{DataReply, Refusal};
use rondo_protocol::wire::request::{DataRequest, RequestOptions};
use rondo_redis::{Flushed, KeyCommand, Lifetimes, Protocol, database_of};

use super::RedisClient;
use super::edit::KeyEdit;
use super::tasks::{FollowUp, TaskKind, TaskProgress};
use super::texts::error_of;
use crate::clients::limits::{REDIS_FLUSH_KEYS, REDIS_FLUSH_WITHIN};

/// The state of a running `FLUSHDB` or `FLUSHALL`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Flush {
    flushed: Flushed,
    /// The remaining keyspaces; the first is being emptied.
    keyspaces: Vec<(Bytes, ConflictPolicy)>,
    /// The listing cursor for the current page of keys to delete.
    cursor: KeyCursor,
    /// The key listing cursor at which the next page of keys to flush starts.
    next: KeyCursor,
    /// The page that is being listed; `None` while its keys are being deleted.
    page: Option<KeyPageBuilder>,
    /// The number of keys being deleted; 0 while a page is being listed.
    deleting: u64,
    deleted: u64,
    /// The time after which the flush starts no further page of keys.
    until: Instant,
}

impl RedisClient<'_> {
    /// Starts a `FLUSHDB` of the `selected` keyspace, or a `FLUSHALL` if that is `None`.
    pub(super) fn begin_flush(&mut self, flushed: Flushed, selected: Option<&Keyspace>, view: &ClusterView) {
        let is_flushed = |keyspace: &&Keyspace| match selected {
            Some(selected) => selected.name == keyspace.name,
            None => database_of(&keyspace.name).is_some() && keyspace.policy != ConflictPolicy::Siblings,
        };
        let named = |keyspace: &Keyspace| (Bytes::copy_from_slice(keyspace.name.as_bytes()), keyspace.policy);
        let (keyspaces, until) =
            (view.keyspaces.iter().filter(is_flushed).map(named).collect(), self.now + REDIS_FLUSH_WITHIN);
        let mut flush = Flush {
            flushed,
            keyspaces,
            cursor: KeyCursor::START,
            next: KeyCursor::START,
            page: None,
            deleting: 0,
            deleted: 0,
            until,
        };
        let Some(query) = flush.query() else { return self.reply(|reply| reply.ok()) };
        let requests = flush.begin_page(query, self.connections.layout, self.now);
        self.begin_task(TaskKind::Flush(Box::new(flush)), Some(FollowUp::Requests(requests)));
    }
}

impl Flush {
    /// Advances the flush with the answers to its last requests, which either listed a page of keys or deleted those
    /// keys. Returns the next requests, or the flush's final reply or error.
    pub(super) fn take(
        &mut self,
        answers: &[&DataReply],
        layout: (VNodeBits, NonZeroU16),
        now: Instant,
    ) -> TaskProgress {
        let refused = if let Some(mut page) = self.page.take() {
            match page.on_answers(answers.iter().copied(), now) {
                Ok(None) => return TaskProgress::More(self.page.insert(page).requests(layout.0, layout.1)),
                Ok(Some(KeyPage { next, keys, .. })) => {
                    self.next = next;
                    if !keys.is_empty() {
                        self.deleting = keys.len() as u64;
                        return TaskProgress::More(self.deletes(keys));
                    }
                    None
                }
                Err(refused) => Some((error_of(&refused, true), is_worth_repeating(&refused))),
            }
        } else {
            let deleted = core::mem::take(&mut self.deleting);
            let refused =
                answers.iter().filter_map(|answer| Some((error_of(answer, false)?, is_worth_repeating(answer))));
            let refused = refused.min_by_key(|(_, is_worth_repeating)| *is_worth_repeating);
            self.deleted += if refused.is_none() { deleted } else { 0 };
            refused.map(|(error, is_worth_repeating)| (Some(error), is_worth_repeating))
        };
        match refused {
            None => self.cursor = self.next,
            // Retry by listing the same page again, which returns the keys that are not deleted yet.
            Some((_, true)) if now < self.until => {
                return self.query().map_or_else(done, |query| TaskProgress::More(self.begin_page(query, layout, now)));
            }
            Some((error, _)) => {
                return TaskProgress::Failed(
                    error.unwrap_or_else(|| "ERR the keys to delete could not be listed; some may remain".to_owned()),
                );
            }
        }
        if self.cursor.is_end() {
            self.keyspaces.remove(0);
        }
        let Some(query) = self.query() else { return done() };
        if self.until <= now {
            let (command, deleted) = (self.flushed.command(), self.deleted);
            return TaskProgress::Failed(format!(
                "ERR timed out after deleting {deleted} keys, and more may remain: send {command} again"
            ));
        }
        TaskProgress::More(self.begin_page(query, layout, now))
    }

    fn begin_page(
        &mut self,
        query: KeyQuery,
        (bits, shards): (VNodeBits, NonZeroU16),
        now: Instant,
    ) -> Vec<DataRequest> {
        self.page.insert(KeyPageBuilder::new(query, now)).requests(bits, shards)
    }

    /// Returns the key listing query for the current page, or `None` if all keyspaces have been emptied.
    fn query(&self) -> Option<KeyQuery> {
        let (keyspace, _) = self.keyspaces.first()?;
        let (options, prefix) = (RequestOptions::default(), Bytes::new());
        Some(KeyQuery { keyspace: keyspace.clone(), options, cursor: self.cursor, prefix, keys_max: REDIS_FLUSH_KEYS })
    }

    fn deletes(&self, keys: Vec<ObjectKey>) -> Vec<DataRequest> {
        let is_register = self.keyspaces.first().is_some_and(|(_, policy)| *policy == ConflictPolicy::Register);
        let (command, lifetimes) = (KeyCommand::Delete, Lifetimes::default());
        let edit = Arc::new(KeyEdit { command, lifetimes, protocol: Protocol::Resp2 });
        let delete = |key| match is_register {
            true => DataRequest::Edit { key, options: RequestOptions::default(), edit: Arc::clone(&edit) as _ },
            false => DataRequest::Delete { key, options: RequestOptions::default(), context: Bytes::new() },
        };
        keys.into_iter().map(delete).collect()
    }
}

fn done() -> TaskProgress {
    TaskProgress::Reply(b"+OK\r\n".to_vec())
}

/// True if a delete or key listing should be retried. That is the case if its outcome is unknown, or if it was refused
/// for a transient reason such as overload.
fn is_worth_repeating(answer: &DataReply) -> bool {
    match answer {
        DataReply::Unknown { .. } => true,
        // A retry would come at once, and be refused again.
        _ if QuotaRefusal::in_reply(answer).is_some() => false,
        DataReply::Refused { refusal, .. } => {
            matches!(refusal, Refusal::Busy | Refusal::EpochTooOld | Refusal::DeadlinePassed)
        }
        _ => false,
    }
}
