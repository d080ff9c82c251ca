//! `CLIENT LIST` and `SLOWLOG`, which need all shards of the node.
//!
//! An [`Inquiry`] visits each shard, which adds what it knows, and returns to the shard of its connection. A user
//! without the right to monitor sees only its own connections and requests, and any user only the keys that it may read.

use core::cmp::Reverse;
use core::time::Duration;
use std::sync::Arc;

use rondo_protocol::access::{ANONYMOUS, GuardedAction};
use rondo_protocol::limits::REQUEST_TIMEOUT_DEFAULT;
use rondo_protocol::now::{Instant, Now};
use rondo_redis::{InquiryTopic, Reply, SLOWLOG_ENTRIES_MAX, SLOWLOG_FROM_MICROS};

use super::commands::{BEGUN, Progress};
use super::inquiry::Inquiry;
use super::tasks::{Task, TaskKind};
use super::{RedisClient, RedisFront};
use crate::clients::connection::Connection;
use crate::clients::limits::CLIENT_LIST_BYTES_MAX;
use crate::clients::{ClientWork, Connections, RequestKind, SlowRequest};

impl RedisClient<'_> {
    pub(super) fn begin_inquiry(&mut self, topic: InquiryTopic) -> Progress {
        let principal = self.connection().principal;
        let accounts = &self.connections.accounts;
        if topic == InquiryTopic::SlowReset && !accounts.access().allows(principal, GuardedAction::Administer) {
            self.fail("NOPERM this user has no permission to reset the slow log: it needs the right --admin");
            return BEGUN;
        }
        let inquiry = Inquiry {
            home: self.connections.shard,
            client: self.state.client,
            number: self.state.replies.next_number(),
            principal,
            only_user: self.only_visible_user(),
            topic,
            lines: String::new(),
            slow: Vec::new(),
        };
        self.begin_task(TaskKind::Inquiry { until: self.now + REQUEST_TIMEOUT_DEFAULT }, None);
        Progress::Begun(Some(ClientWork::Inquiry(Box::new(inquiry))))
    }

    /// The connection's own user, unless that has the right to monitor and so may see all users.
    pub(super) fn only_visible_user(&mut self) -> Option<Arc<str>> {
        let (principal, account) = (self.connection().principal, self.connection().account);
        let accounts = &self.connections.accounts;
        (!accounts.access().allows(principal, GuardedAction::Monitor)).then(|| Arc::clone(&accounts.get(account).name))
    }

    /// Fails an inquiry that has not returned in time, because a shard is stalled or its inbox was full.
    pub(super) fn end_late_inquiry(&mut self) {
        if matches!(self.state.task, Some(Task { kind: TaskKind::Inquiry { until }, .. }) if until <= self.now) {
            self.fail_task("TRYAGAIN a shard of this node has not answered");
        }
    }

    fn end_inquiry(&mut self, inquiry: &Inquiry, now: Now) {
        if self.state.task.as_ref().is_none_or(|task| task.number != inquiry.number) {
            return;
        }
        let mut out = Vec::new();
        let mut reply = Reply::new(&mut out, self.state.session.protocol());
        match inquiry.topic {
            InquiryTopic::Clients { .. } if CLIENT_LIST_BYTES_MAX < inquiry.lines.len() => {
                reply.error("ERR too many connections to list; `rondo clients` shows the busiest");
            }
            InquiryTopic::Clients { .. } => reply.text(&inquiry.lines),
            InquiryTopic::SlowCount => reply.integer(inquiry.slow.len() as i64),
            InquiryTopic::SlowReset => reply.ok(),
            InquiryTopic::SlowRequests { count } => {
                reply.array(count.min(inquiry.slow.len()));
                for request in inquiry.slow.iter().take(count) {
                    let action = GuardedAction::Read(&request.keyspace);
                    let may_see_key = self.connections.accounts.access().allows(inquiry.principal, action);
                    append_entry(request, may_see_key, now, &mut reply);
                }
            }
        }
        self.end_task(&out);
    }
}

/// Appends an entry of `SLOWLOG GET`: id, Unix time, microseconds, the command, the client's address and its name.
fn append_entry(request: &SlowRequest, may_see_key: bool, now: Now, reply: &mut Reply<'_>) {
    let command = match request.kind {
        RequestKind::Get => "GET",
        RequestKind::Put => "SET",
        RequestKind::Delete => "DEL",
        RequestKind::Batch => "BATCH",
    };
    reply.array(6);
    reply.integer((request.ended.0 / 1000) as i64);
    reply.integer((now.wall.minus(now.instant - request.ended).millis() / 1000) as i64);
    reply.integer(request.took.as_micros() as i64);
    reply.array(2);
    reply.bulk(command.as_bytes());
    reply.bulk(if may_see_key { &request.key } else { b"(redacted)" });
    reply.bulk(request.client.from.map(|from| from.to_string()).unwrap_or_default().as_bytes());
    reply.bulk(request.client.name.as_bytes());
}

impl RedisFront {
    /// Adds this shard's part to an inquiry.
    pub(in crate::clients) fn inform(&mut self, connections: &Connections, inquiry: &mut Inquiry, now: Now) {
        let only_user = inquiry.only_user.clone();
        let is_shown = |user: &str| only_user.as_deref().is_none_or(|only| only == user);
        match &inquiry.topic {
            InquiryTopic::Clients { ids } => {
                for connection in connections.all.iter().filter(|connection| connection.is_client()) {
                    let is_wanted =
                        ids.as_ref().is_none_or(|ids| ids.binary_search(&(connection.label.id as i64)).is_ok());
                    let has_space = inquiry.lines.len() <= CLIENT_LIST_BYTES_MAX;
                    if is_wanted && has_space && is_shown(&connections.accounts.get(connection.account).name) {
                        inquiry.lines += &self.line_of(connections, connection, now);
                    }
                }
            }
            InquiryTopic::SlowReset => self.shared.slowlog_since = now.instant,
            InquiryTopic::SlowRequests { .. } | InquiryTopic::SlowCount => {
                let earlier = connections.activity.latest_first().map(|second| &second.slow);
                let requests = [&connections.slow].into_iter().chain(earlier).flat_map(|slow| &slow.slowest);
                let is_logged = |request: &&SlowRequest| {
                    let is_slow = Duration::from_micros(SLOWLOG_FROM_MICROS) <= request.took;
                    is_slow && self.shared.slowlog_since < request.ended && is_shown(&request.user)
                };
                inquiry.slow.extend(requests.filter(is_logged).take(SLOWLOG_ENTRIES_MAX).cloned());
                inquiry.slow.sort_by_key(|request| Reverse(request.ended));
                inquiry.slow.truncate(SLOWLOG_ENTRIES_MAX);
            }
        }
    }

    pub(in crate::clients) fn answer_inquiry(&mut self, connections: &mut Connections, inquiry: &Inquiry, now: Now) {
        self.wake(connections, inquiry.client, now.instant, |redis| redis.end_inquiry(inquiry, now));
    }

    /// The line of `CLIENT LIST` for a connection of any protocol.
    fn line_of(&self, connections: &Connections, connection: &Connection, now: Now) -> String {
        let head = match self.session_of(connection) {
            Some(session) => session.describe(now.wall.millis()),
            None => describe_binary(connection, &connections.accounts.get(connection.account).name, now.instant),
        };
        let total = connection.meter.total;
        format!("{head} tot-cmds={} tot-bytes={}\n", total.requests, total.bytes)
    }
}

fn describe_binary(connection: &Connection, user: &str, now: Instant) -> String {
    let label = &connection.label;
    // Clients split a line at spaces and at equals signs.
    let name = label.name.replace(|character: char| !character.is_ascii_graphic() || character == '=', "_");
    let (id, from) = (label.id, label.from.map(|from| from.to_string()).unwrap_or_default());
    let (age, user) = ((now - label.since).as_secs(), if user == ANONYMOUS { "default" } else { user });
    format!(
        "id={id} addr={from} fd=-1 name={name} age={age} idle=0 flags=N db=0 sub=0 psub=0 multi=-1 cmd=NULL user={user} \
         lib-name=rondo lib-ver= resp=0"
    )
}
