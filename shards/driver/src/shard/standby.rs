//! Routes the requests of another cluster: a pull to the core, and a link request to the control plane.

use rondo_protocol::Event;
use rondo_protocol::now::Now;
use rondo_protocol::standby::standing::{SiteStanding, is_standing_query, standing_query};
use rondo_protocol::standby::watch::SiteVerdict;
use rondo_protocol::standby::{DescribeQuery, PullOutcome, SiteDescription, StandbyReply, StandbyRequest, StandbyTask};
use rondo_protocol::ticket::Origin;
use rondo_protocol::wire::reply::Refusal;
use rondo_protocol::wire::{Frame, Opcode, begin_frame};

use super::Shard;
use crate::cluster::node_status::SiteNotice;
use crate::output::Outputs;

impl Shard {
    /// Makes a primary refuse writes until [`Shard::set_site_notice`] says that its node has asked the other sites. Must
    /// precede the first request.
    pub fn await_sites(&mut self) {
        let verdict = SiteVerdict::at_start(self.view().site.is_primary(), &self.view().history());
        self.set_site_notice(SiteNotice { verdict, ..SiteNotice::default() });
    }

    pub fn set_site_notice(&mut self, notice: SiteNotice) {
        self.core.hold_writes(notice.verdict.holds_writes());
        self.status.set_site(notice);
    }

    pub fn site_notice(&self) -> &SiteNotice {
        self.status.site()
    }

    /// The answer to a [standing query](rondo_protocol::standby::standing).
    pub fn standing(&self) -> SiteStanding {
        let view = self.view();
        SiteStanding::new(view.cluster_id, &view.site, view.history(), self.site_notice().contacts.clone())
    }

    /// The reply to a first frame with which another site asks for this one's role. `None` for other frames.
    pub fn answer_site_query(&self, Frame { header, body }: &Frame) -> Option<Vec<u8>> {
        let view = self.view();
        let answer = match &body[..] {
            _ if header.known_opcode().ok() != Some(Opcode::Standby) => return None,
            query if query == standing_query(view.cluster_id) => self.standing().to_bytes(),
            query if is_standing_query(query) => Vec::new(),
            _ => return None,
        };
        let mut out = Vec::new();
        let reply = begin_frame(&mut out, Opcode::StandbyReply, header.request_id);
        out.extend(answer);
        reply.finish(&mut out);
        Some(out)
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
