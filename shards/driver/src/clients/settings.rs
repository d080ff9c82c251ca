//! Passes the settings of the node and the cluster to the client connections: layout, keyspaces, users and quotas.

use core::num::NonZeroU16;
use core::time::Duration;
use std::collections::BTreeMap;

use rondo_protocol::access::LoginError;
use rondo_protocol::now::Instant;
use rondo_protocol::ring::VNodeBits;
use rondo_protocol::ticket::Ticket;
use rondo_protocol::view::{ClusterView, Keyspace, Keyspaces};
use rondo_protocol::wire::quota::QuotaDemand;
use rondo_protocol::wire::{ErrorCode, ErrorReply};
use rondo_redis::{NodeFacts, database_of};

use super::Clients;
use super::connection::Connection;
use super::connections::Connections;
use super::standby::ReadOnly;
use crate::cluster::quotas::QuotaShares;
use crate::limits::QUOTA_INTERVAL;

/// Methods that update what the connections know about the node and the cluster.
impl Clients {
    /// Sets how the node divides the ring between its shards, so that key listings query all shards.
    pub fn set_layout(&mut self, bits: VNodeBits, shards: NonZeroU16) {
        self.connections.layout = (bits, shards);
    }

    /// The facts about the node that are reported to Redis clients.
    pub fn node_facts(&mut self) -> &mut NodeFacts {
        self.redis.node_facts()
    }

    /// Makes Redis commands wait for newly created keyspaces, which other shards may not know yet. A keyspace is new if
    /// it is in `keyspaces` but not in the previous list, `former`.
    pub fn await_keyspaces(&mut self, keyspaces: &[Keyspace], former: &Keyspaces) {
        let is_new = |keyspace: &&Keyspace| former.named(keyspace.name.as_bytes()).is_none();
        self.redis.await_keyspaces(keyspaces.iter().filter(is_new));
    }

    /// Sets the keyspaces that are ready for requests, and gives each its own request counters. The caller must ensure
    /// that no shard of the node receives a request for one of them before it knows that keyspace.
    pub fn set_keyspaces(&mut self, keyspaces: &[Keyspace], now: Instant) {
        self.connections.answers.add_keyspaces(keyspaces.iter().map(|keyspace| keyspace.name.as_str()));
        let databases = &mut self.redis.node_facts().databases;
        *databases = keyspaces.iter().filter_map(|keyspace| database_of(&keyspace.name)).collect();
        databases.sort_unstable();
        self.redis.keyspaces_arrived(&mut self.connections, now);
    }

    /// Applies the users, the quotas and the role of `view`, and ends the connections whose principal is not valid in it. Call it
    /// after [`Clients::set_layout`].
    pub fn set_users(&mut self, view: &ClusterView, now: Instant) {
        self.connections.read_only = ReadOnly::of(&view.site);
        self.connections.not_primary = ReadOnly::unless_primary(view);
        self.redis.set_role(&mut self.connections, &view.site.role, now);
        self.connections.keyspaces.clone_from(&view.keyspaces);
        let Connections { accounts, all, layout, .. } = &mut self.connections;
        let (access, shards) = (&view.access, view.ring.nodes().len() * usize::from(layout.1.get()));
        let has_new_users = *accounts.access() != **access;
        accounts.set_rules(access, (&view.quotas, shards), now);
        // A user may have logged in at the first shard before this shard knew the user.
        for (_, connection) in
            all.iter_mut().filter(|(_, connection)| has_new_users && access.knows(connection.principal))
        {
            connection.account = accounts.index_of(connection.principal);
        }
        let is_gone = |connection: &Connection| {
            !connection.codec.demand().is_some_and(|demand| demand.needs_login) && !access.knows(connection.principal)
        };
        let gone = self.connections.all.iter_mut().filter(|(_, connection)| is_gone(connection));
        let gone: Vec<Ticket> = gone.map(|(client, _)| client).collect();
        for client in gone {
            let message = LoginError::Needed.to_string();
            let error = ErrorReply { code: ErrorCode::Authentication, ends_connection: true, message };
            self.connections.end_with(client, &error, now);
            self.redis.wake(&mut self.connections, client, now, |redis| redis.drop_input());
        }
    }

    /// Sets the node of another site that Redis clients are told to use. Call it regularly.
    pub fn set_redis_master(&mut self, master: Option<(String, u16)>, now: Instant) {
        self.redis.set_master(&mut self.connections, master, now);
    }

    /// Sets the time from which a request counts in [`SlowRequests::over_threshold`]. By default none does.
    ///
    /// [`SlowRequests::over_threshold`]: super::SlowRequests::over_threshold
    pub fn set_slow_after(&mut self, after: Duration) {
        self.connections.slow_after = after;
    }

    /// Sets the limit for new connections. Open ones stay open.
    pub fn set_connections_max(&mut self, connections_max: usize) {
        self.connections.connections_max = connections_max;
    }

    /// Measures the demand of the users with quotas, for [`Shard::quota_use`](crate::Shard::quota_use). Call it on each
    /// tick. Returns `None` if there are no quotas, or no report is due.
    pub fn take_demand(&mut self, now: Instant) -> Option<BTreeMap<u64, QuotaDemand>> {
        let is_due = self.connections.accounts.has_quotas() && QUOTA_INTERVAL <= now - self.demand_taken_at;
        is_due.then(|| {
            self.demand_taken_at = now;
            let waiting = self.redis.accounts_waiting(&self.connections);
            self.connections.accounts.take_demand(&waiting, now)
        })
    }

    /// Applies the answer of [`Shard::share_quotas`](crate::Shard::share_quotas).
    pub fn set_shares(&mut self, shares: QuotaShares, now: Instant) {
        self.connections.accounts.set_shares(shares, now);
    }
}
