//! Tells Redis clients that another site takes the writes, in the two ways in which Redis Sentinel does.
//!
//! 1. The former master closes its connections. Most libraries then ask their Sentinels, and some send the unanswered
//!    commands again. So a connection is closed only while none of those can have taken effect.
//! 2. Subscribers get `+switch-master` once the node knows the new master.

use rondo_protocol::now::Instant;
use rondo_protocol::ticket::Ticket;
use rondo_protocol::topology::site::SiteRole;

use super::{RedisConnection, RedisFront};
use crate::clients::connections::Connections;

/// The role and the master that Redis clients were last told.
#[derive(Debug, Default)]
pub(super) struct Announced {
    /// True during the pause of a switch, in which no write is applied.
    is_paused: bool,
    /// `None` for this node.
    master: Option<(String, u16)>,
}

impl RedisFront {
    pub(in crate::clients) fn set_role(&mut self, connections: &mut Connections, role: &SiteRole, now: Instant) {
        let (node, announced) = (&mut self.shared.node, &mut self.shared.announced);
        let was_paused = core::mem::replace(&mut announced.is_paused, matches!(role, SiteRole::Paused(_)));
        let is_standby = !matches!(role, SiteRole::Primary | SiteRole::Paused(_));
        if core::mem::replace(&mut node.is_standby, is_standby) == is_standby {
            return;
        }
        for (_, state) in self.states.iter_mut() {
            state.must_reconnect = is_standby && !state.session.follows_read_only_error();
        }
        // The commands that wait have waited through the pause, unless a later one has its reply.
        self.close_outdated(connections, now, |state| was_paused && state.may_all_be_repeated());
        self.announce(connections, now);
    }

    pub(in crate::clients) fn set_master(
        &mut self,
        connections: &mut Connections,
        master: Option<(String, u16)>,
        now: Instant,
    ) {
        self.shared.node.master = master;
        if self.shared.node.is_standby {
            self.close_outdated(connections, now, |_| false);
        }
        self.announce(connections, now);
    }

    /// Closes the connections from the time as a master that are idle, or whose commands `may_be_repeated`.
    fn close_outdated(
        &mut self,
        connections: &mut Connections,
        now: Instant,
        may_be_repeated: impl Fn(&RedisConnection) -> bool,
    ) {
        let outdated = self.states.iter().filter(|state| state.must_reconnect && !state.session.listens_to_sentinel());
        let closed = outdated.filter(|state| !state.has_unanswered() || may_be_repeated(state));
        for client in closed.map(|state| state.client).collect::<Vec<Ticket>>() {
            self.wake(connections, client, now, |redis| {
                redis.state.must_reconnect = false;
                redis.end(None);
            });
        }
    }

    fn announce(&mut self, connections: &mut Connections, now: Instant) {
        let (node, announced) = (&self.shared.node, &mut self.shared.announced);
        // Another node of the same primary is no new master.
        if node.is_standby == announced.master.is_some() || node.is_standby && node.master.is_none() {
            return;
        }
        let former = core::mem::replace(&mut announced.master, node.master.clone().filter(|_| node.is_standby));
        let (node, listeners) = (node.clone(), self.states.iter().filter(|state| state.session.listens_to_sentinel()));
        for client in listeners.map(|state| state.client).collect::<Vec<Ticket>>() {
            self.wake(connections, client, now, |redis| {
                let session = redis.state.session.clone();
                redis.reply(|reply| session.announce_master(former.as_ref(), &node, reply));
            });
        }
    }
}

impl RedisConnection {
    /// True if no unanswered command has had an effect, given that no write was applied for a while.
    fn may_all_be_repeated(&self) -> bool {
        self.replies.bytes() == 0 && self.transaction.is_none() && self.task.is_none()
    }
}
