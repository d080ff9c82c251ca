//! Routes the requests of another cluster: a pull to the core, and a link request to the control plane.

use rondo_protocol::Event;
use rondo_protocol::now::Now;
use rondo_protocol::standby::{DescribeQuery, PullOutcome, SiteDescription, StandbyReply, StandbyRequest, StandbyTask};
use rondo_protocol::ticket::Origin;
use rondo_protocol::wire::SiteSummary;
use rondo_protocol::wire::reply::Refusal;

use super::Shard;
use crate::output::Outputs;

impl Shard {
    /// Sets what clients are told about standbys.
    pub fn set_site_summary(&mut self, summary: SiteSummary) {
        self.status.set_site(summary);
    }

    /// Serves a request whose right was checked. Returns `None` if an [`Output::Standby`] will answer it.
    ///
    /// [`Output::Standby`]: crate::Output::Standby
    pub fn serve_standby(
        &mut self,
        now: Now,
        origin: Origin,
        request: StandbyRequest,
        out: &mut Outputs,
    ) -> Option<StandbyReply> {
        match request {
            StandbyRequest::Pull(query) => {
                self.handle(now, Event::Standby { origin, task: Box::new(StandbyTask::Pull(query)) }, out);
                None
            }
            StandbyRequest::Describe(query) => Some(match self.describe(now, *query, out) {
                Some(description) => StandbyReply::Described(Box::new(description)),
                None => StandbyReply::Pulled(PullOutcome::Refused(Refusal::BadRequest)),
            }),
        }
    }

    /// Describes this cluster, and proposes the change that `query` asks for. Returns `None` on all shards but the
    /// first.
    fn describe(&mut self, now: Now, query: DescribeQuery, out: &mut Outputs) -> Option<SiteDescription> {
        // Another cluster may have this address by now. It describes itself, so that the standby notices, and changes
        // nothing.
        let is_meant = query.cluster_id == self.view().cluster_id;
        let link_request = query.link_request.filter(|_| is_meant);
        // The reply does not wait for the proposal. The standby sees its effect in a later description.
        let objection = self.with_control(now, out, |control, cx| {
            link_request.and_then(|link_request| control.propose_link_request(cx, link_request).err())
        })?;
        let topology = self.decided()?;
        let is_known = is_meant && topology.epoch <= query.known_epoch;
        Some(SiteDescription {
            cluster_id: topology.cluster_id,
            epoch: topology.epoch,
            node: self.view().me,
            topology: (!is_known).then(|| Box::new(topology.for_other_site())),
            nodes: self.topology().nodes,
            progress: self.core.site_progress(),
            objection: objection.unwrap_or_default(),
        })
    }
}
