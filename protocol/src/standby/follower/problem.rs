//! Why a standby does not advance. Each text fits into a string of the wire, and names the remedy.

use crate::ring::TokenRange;
use crate::topology::site::{LinkStage, PrimaryLink, SiteError};
use crate::topology::{Release, Topology};
use crate::wire::reply::Refusal;

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(super) enum LinkProblem {
    #[error("the primary has not answered yet")]
    Unheard,
    #[error("no node of the primary answers: {0}")]
    Unreachable(String),
    #[error("another cluster answers at {0}: give the primary's address to `rondo standby follow`")]
    OtherCluster(String),
    #[error(
        "the primary was restored to an earlier state, so this standby has writes that it lacks: keep them with \
         `rondo standby promote --even-if-alive`, or copy again with `rondo standby follow --discard`"
    )]
    Restored,
    #[error(
        "the followed cluster is not the primary of this data: run `rondo standby rejoin` with an address of the current \
         one, which saves what only this cluster has"
    )]
    RoleChanged,
    #[error("{}", SiteError::Expired)]
    Expired,
    #[error("{}", SiteError::Forgotten)]
    Forgotten,
    #[error("{}", SiteError::LostCopies)]
    LostCopies,
    #[error("the primary refuses: {0}")]
    Objection(String),
    #[error(
        "the keyspaces of the primary are being created; a name that is used again needs all members of this cluster"
    )]
    Mirroring,
    #[error("a promotion has begun and not ended: repeat `rondo standby promote` or `rondo standby detach`")]
    Halted,
    #[error("too few replicas of the primary answer: {0}")]
    NoMajority(String),
    #[error("this cluster refuses the copies ({0:?}); `rondo status` shows its troubles")]
    CopyRefused(Refusal),
    #[error("the copies are ahead of the clocks of this cluster, or too few of its voting members answer")]
    NoLease,
    #[error(
        "a wrong clock has dated a version in the keyspace {0} far ahead, so it is copied only at that time, or after \
         `rondo cluster retime --yes` at the primary; all other \
         writes are copied"
    )]
    Deferred(String),
    #[error("no voting member of this cluster answers")]
    NoKeeper,
}

/// Why the standby `own` cannot copy from `primary`, as its status says it.
pub fn link_problem(own: &Topology, primary: &Topology) -> Option<String> {
    judge(own, own.site.link()?, primary).err().map(|problem| problem.to_string())
}

/// Checks that the standby `own` may copy from `primary`. The problems that need an operator come first.
pub(super) fn judge(own: &Topology, link: &PrimaryLink, primary: &Topology) -> Result<(), LinkProblem> {
    let saved = link.coverage.least(TokenRange::ALL).epoch;
    if link.stage == LinkStage::Halted {
        Err(LinkProblem::Halted)
    } else if link.has_lost_copies {
        Err(LinkProblem::LostCopies)
    } else if primary.epoch < saved.max(link.mirrored) {
        // The standby has seen a later epoch of this primary.
        Err(LinkProblem::Restored)
    } else if own.is_kept_by_resumed(primary) {
        Err(LinkProblem::Mirroring)
    } else if !primary.site.is_primary() || primary.site.term != own.site.term {
        Err(LinkProblem::RoleChanged)
    } else if primary.site.released(Release::Forgotten).any(|standby| standby.cluster_id == own.cluster_id) {
        Err(LinkProblem::Forgotten)
    } else if saved < primary.sweeps.swept.epoch {
        // Invariant 4: after two sweeps, the primary may have purged a tombstone that the standby lacks.
        Err(LinkProblem::Expired)
    } else if !own.mirrors(primary) {
        // Invariant 6. The leader proposes the missing settings.
        Err(LinkProblem::Mirroring)
    } else {
        Ok(())
    }
}
