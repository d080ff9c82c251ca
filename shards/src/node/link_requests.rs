//! The link requests of standbys that wait for their effect, before they go on the record of commands.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use rondo_protocol::standby::StandbyRequest;
use rondo_protocol::topology::site::LinkRequest;
use rondo_protocol::view::ClusterView;

use crate::limits::{LINK_REQUEST_EFFECT_WITHIN, LINK_REQUESTS_PENDING_MAX};
use crate::node::Node;

/// A change that a standby has asked of this cluster, and its sender.
#[derive(Debug)]
pub struct SentLinkRequest {
    pub request: LinkRequest,
    pub user: Arc<str>,
    pub from: Option<SocketAddr>,
    arrived: Instant,
}

#[derive(Debug, Default)]
pub(crate) struct LinkRequests(Mutex<Vec<SentLinkRequest>>);

impl LinkRequests {
    /// Remembers the link request in an admitted `request`, if it may change the site of `view`.
    pub(crate) fn note(
        &self,
        request: &StandbyRequest,
        view: &ClusterView,
        sender: impl FnOnce() -> Option<(Arc<str>, Option<SocketAddr>)>,
    ) {
        let StandbyRequest::Describe(query) = request else { return };
        let is_pending =
            |request: &&LinkRequest| query.cluster_id == view.cluster_id && request.is_pending_at(&view.site);
        let Some(request) = query.link_request.as_ref().filter(is_pending) else { return };
        let Some((user, from)) = sender() else { return };
        let (mut pending, text) = (self.lock(), request.command_text());
        if let Some(known) = pending.iter_mut().find(|known| known.user == user && known.request.command_text() == text)
        {
            known.arrived = Instant::now();
        } else if pending.iter().filter(|known| known.user == user).count() < LINK_REQUESTS_PENDING_MAX {
            pending.push(SentLinkRequest { request: request.clone(), user, from, arrived: Instant::now() });
        }
    }

    fn lock(&self) -> MutexGuard<'_, Vec<SentLinkRequest>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Node {
    /// Returns the link requests that have taken effect since the last call, in the order of their arrival.
    pub fn take_granted_link_requests(&self) -> Vec<SentLinkRequest> {
        let view = self.view();
        let mut pending = self.local.link_requests.lock();
        let granted = pending.extract_if(.., |sent| sent.request.has_changed(&view.site)).collect();
        pending.retain(|sent| sent.arrived.elapsed() < LINK_REQUEST_EFFECT_WITHIN);
        granted
    }
}
