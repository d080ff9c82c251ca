//! Lets a connection rest after a large request or a page of a feed, while its shard is congested and has other clients.
//!
//! Admission control cannot do that. Receiving a large request costs nearly half as much as serving it, even if it is
//! then refused. And one large request at each coordinator is enough to delay every small one at their replicas. The
//! next request of a resting connection stays in its socket.

use core::time::Duration;

use rondo_protocol::now::Instant;
use rondo_protocol::ticket::Ticket;

use super::Connections;
use super::limits::{REST_FACTOR, REST_MAX, REST_MIN};

impl Connections {
    /// Handles the answer to a large request of `client`, which has taken `took`.
    #[cold]
    pub(super) fn rest_after(&mut self, client: Ticket, took: Duration, now: Instant) {
        let Some(connection) = self.all.get_mut(client) else { return };
        if self.fair_share.has_suffering_neighbours(now) && !connection.is_resting {
            connection.is_resting = true;
            self.resting.push((now + (REST_FACTOR * took).clamp(REST_MIN, REST_MAX), client));
        }
    }

    pub(super) fn end_rests(&mut self, now: Instant) {
        for (_, client) in self.resting.extract_if(.., |(until, _)| *until <= now).collect::<Vec<_>>() {
            if let Some(connection) = self.all.get_mut(client) {
                connection.is_resting = false;
                self.list(client);
            }
        }
    }
}
