//! Makes Redis commands wait for their user's quota, because Redis clients do not retry a refusal.
//!
//! A command is admitted or waits as a whole, and so does a transaction. A listing or a flush waits before each step. The
//! connections of a user continue in the order in which they began to wait. Each operation is charged when it enters its
//! lane, so the next command of a pipeline sees the charge, and joining changes no count.

use std::collections::BTreeMap;

use rondo_protocol::now::Instant;
use rondo_protocol::wire::quota::QuotaRefusal;

use super::lanes::{KeyAction, KeyOperation};
use super::texts::error_of;
use super::{RedisClient, RedisFront};
use crate::clients::Connections;
use crate::clients::accounts::AccountIndex;
use crate::clients::connection::ConnectionStage;
use crate::clients::limits::REDIS_QUOTA_WAIT_MAX;

#[derive(Debug)]
pub(super) enum QuotaDecision {
    Admitted,
    /// A tick wakes the connection when it is its turn.
    Waits,
    /// The error for the client.
    Refused(String),
}

impl RedisClient<'_> {
    /// Decides whether the connection's next command, or the next step of its task, may start.
    #[inline]
    pub(super) fn ask_quota(&mut self) -> QuotaDecision {
        let is_free = !self.connections.accounts.has_quotas() || self.state.transaction.is_some();
        if is_free && self.state.quota_since.is_none() { QuotaDecision::Admitted } else { self.decide_by_quota() }
    }

    #[cold]
    fn decide_by_quota(&mut self) -> QuotaDecision {
        let (client, since) = (self.state.client, self.state.quota_since.take());
        since.inspect(|since| _ = self.shared.over_quota.remove(&(*since, client.to_u64())));
        let Connections { all, accounts, .. } = &mut *self.connections;
        let connection = all.get_mut(client).expect("the state is removed with its connection");
        let Err(refusal) = accounts.get_mut(connection.account).allowance(self.state.lanes.len(), self.now) else {
            return QuotaDecision::Admitted;
        };
        // A client that has hung up may have sent the command again, and a late first copy would undo its later writes.
        let may_wait = connection.stage == ConnectionStage::Serving && !self.shared.is_leaving;
        let began = since.unwrap_or(self.now);
        if refusal == QuotaRefusal::Suspended || !may_wait || began + REDIS_QUOTA_WAIT_MAX <= self.now {
            connection.count_refusal(accounts, true, false);
            return QuotaDecision::Refused(error_of(&refusal.reply(), false).unwrap_or_default());
        }
        if since.is_none() {
            connection.count_delay(accounts);
        }
        (self.state.quota_since, self.state.is_woken) = (Some(began), false);
        self.shared.over_quota.insert((began, client.to_u64()), client);
        QuotaDecision::Waits
    }

    /// The error for a command of a suspended user, who may only log in as another one or leave. A transaction is refused
    /// at its `EXEC`.
    #[inline]
    pub(super) fn refusal_if_suspended(&mut self, arguments: &rondo_redis::Arguments) -> Option<String> {
        let Connections { all, accounts, .. } = &mut *self.connections;
        let connection = accounts.has_quotas().then(|| all.get_mut(self.state.client))??;
        let is_exempt = || ["AUTH", "HELLO", "QUIT", "RESET", "MULTI"].iter().any(|name| arguments.is(0, name));
        if !accounts.get(connection.account).is_suspended() || !self.state.session.takes_plain_reads() || is_exempt() {
            return None;
        }
        connection.count_refusal(accounts, true, false);
        self.fail_running_transaction();
        error_of(&QuotaRefusal::Suspended.reply(), false)
    }

    /// Charges an operation, and appends it to its lane.
    #[inline]
    pub(super) fn enqueue(&mut self, operation: KeyOperation) {
        let requests = if let KeyAction::Transaction(edit) = &operation.action { edit.operations() } else { 1 };
        self.charge(requests, operation.bytes());
        self.state.lanes.push(operation);
    }

    #[inline]
    pub(super) fn charge(&mut self, requests: usize, bytes: usize) {
        let Connections { all, accounts, .. } = &mut *self.connections;
        let connection = all.get_mut(self.state.client).expect("the state is removed with its connection");
        connection.charge(accounts, requests as u64, bytes as u64);
    }
}

impl RedisFront {
    /// Wakes the waiting connections that their quota admits, oldest first, and those that must stop waiting.
    pub(super) fn wake_for_quotas(&mut self, connections: &mut Connections, now: Instant) {
        let (mut allowances, mut due) = (BTreeMap::new(), Vec::new());
        let is_leaving = self.shared.is_leaving;
        self.shared.over_quota.retain(|(since, _), client| {
            let Some(connection) = connections.all.get(*client) else { return false };
            let account = connections.accounts.get_mut(connection.account);
            let left = allowances.entry(connection.account).or_insert_with(|| match account.allowance(0, now) {
                Ok(count) => count,
                Err(QuotaRefusal::Rate { .. }) => 0,
                Err(QuotaRefusal::Suspended | QuotaRefusal::KeyspaceFull) => usize::MAX,
            });
            let is_over = connection.stage != ConnectionStage::Serving || *since + REDIS_QUOTA_WAIT_MAX <= now;
            let is_due = 0 < *left || is_over || is_leaving;
            *left = left.saturating_sub(1);
            due.extend(is_due.then_some(*client));
            !is_due
        });
        for client in due {
            self.wake(connections, client, now, |_| {});
        }
    }

    /// The account of each connection that waits for its quota.
    pub(in crate::clients) fn accounts_waiting(&self, connections: &Connections) -> Vec<AccountIndex> {
        self.shared.over_quota.values().filter_map(|client| Some(connections.all.get(*client)?.account)).collect()
    }
}
