//! The refusals for connections whose `HELLO` has asked to be served only by a primary.
//!
//! Such a client lists several sites. It gets the refusal of a standby for reads too, so that it reads nothing stale
//! after a switch. It also gets it during the pause, which it then waits out without spending its budget of retries.

use rondo_protocol::standby::STANDBY_REFUSAL;
use rondo_protocol::ticket::Ticket;
use rondo_protocol::topology::site::SiteRole;
use rondo_protocol::view::ClusterView;

use super::Connections;
use super::standby::ReadOnly;

impl ReadOnly {
    /// Like [`ReadOnly::of`], for a client that wants only the primary.
    pub(super) fn unless_primary(view: &ClusterView) -> Option<ReadOnly> {
        let reason = match &view.site.role {
            SiteRole::Primary if view.history().is_lone_copy(&view.site) => format!(
                "{STANDBY_REFUSAL} that was detached, and is a separate copy: a program that is to use it lists no other site"
            ),
            SiteRole::Primary => return None,
            SiteRole::Paused(_) => format!("{STANDBY_REFUSAL} to be, and has paused for a switch"),
            SiteRole::Fenced => format!("{STANDBY_REFUSAL} to be, and no listed site has taken over"),
            SiteRole::Standby(link) => format!("{STANDBY_REFUSAL}, and follows the primary at {}", link.name()),
        };
        Some(ReadOnly { reason, refuses_reads: true })
    }
}

impl Connections {
    /// The restriction that the role of the cluster puts on `client`, a connection of the binary protocol.
    #[inline]
    pub(super) fn read_only_for(&self, client: Ticket) -> Option<&ReadOnly> {
        let not_primary = self.not_primary.as_ref()?;
        if self.all.get(client)?.needs_primary { Some(not_primary) } else { self.read_only.as_ref() }
    }
}
