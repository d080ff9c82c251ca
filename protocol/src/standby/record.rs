//! The link requests that belong on a primary's record of commands: a new standby, a pause and a handover.
//!
//! A standby repeats its request until it sees the effect, and the primary does not wait for the proposal. So a request
//! is recorded if its effect was absent when it arrived, and appears afterwards.

use crate::topology::Site;
use crate::topology::site::{LinkRequest, SiteRole};

impl LinkRequest {
    /// True if this request may yet change `site` in a way that belongs on the record.
    pub fn is_pending_at(&self, site: &Site) -> bool {
        let is_possible = match self {
            LinkRequest::Enrol(_) => site.is_primary(),
            LinkRequest::Pause(_) => site.role == SiteRole::Primary,
            LinkRequest::Cancel(_) => false,
            LinkRequest::HandOver(handover) => site.role == SiteRole::Paused(handover.pause),
        };
        is_possible && !self.has_changed(site)
    }

    /// True if `site` shows the effect of this request, or that of a later step.
    pub fn has_changed(&self, site: &Site) -> bool {
        let follows = |cluster_id| site.link().is_some_and(|link| link.cluster_id == cluster_id);
        match self {
            LinkRequest::Enrol(enrolment) => site.is_linked_with(enrolment.cluster_id),
            LinkRequest::Pause((standby, switch)) | LinkRequest::Cancel((standby, switch)) => {
                follows(*standby) || site.standby(*standby).is_some_and(|known| *switch <= known.last_switch)
            }
            LinkRequest::HandOver(handover) => follows(handover.pause.standby),
        }
    }

    /// The request as one line of the record. The other cluster has chosen the addresses, so they are escaped.
    pub fn command_text(&self) -> String {
        match self {
            LinkRequest::Enrol(enrolment) => {
                format!("standby enrol cluster={:016x} address={:?}", enrolment.cluster_id, enrolment.address)
            }
            LinkRequest::Pause((standby, switch)) => format!("standby pause cluster={standby:016x} switch={switch}"),
            LinkRequest::Cancel((standby, switch)) => format!("standby cancel cluster={standby:016x} switch={switch}"),
            LinkRequest::HandOver(handover) => {
                format!(
                    "standby hand-over cluster={:016x} addresses={:?}",
                    handover.pause.standby, handover.link.addresses
                )
            }
        }
    }
}
