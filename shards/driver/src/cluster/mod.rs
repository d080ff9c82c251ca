//! The parts of a shard that deal with other nodes: links, the control plane and quotas.

pub(crate) mod admission;
pub(crate) mod control;
pub(crate) mod introduction;
pub(crate) mod link_delays;
pub(crate) mod node_status;
pub(crate) mod peer_links;
pub(crate) mod placement;
pub(crate) mod proposals;
pub(crate) mod quotas;
pub(crate) mod readmission;
pub(crate) mod redis_cluster;
mod rest_timer;
pub(crate) mod send_delay;
mod site_duties;
mod suspension_timer;
pub(crate) mod sweep_blockers;
