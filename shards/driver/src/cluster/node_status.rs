//! The state of the node and the cluster that a shard reports to clients.

use std::sync::Arc;

use rondo_protocol::ShardCore;
use rondo_protocol::cluster::Links;
use rondo_protocol::cluster::gossip::MemberView;
use rondo_protocol::node::{NodeId, ShardIndex};
use rondo_protocol::now::Now;
use rondo_protocol::standby::standing::SiteContacts;
use rondo_protocol::standby::watch::SiteVerdict;
use rondo_protocol::topology::{BackupAge, MoveProgress};
use rondo_protocol::trouble::Troubles;
use rondo_protocol::view::ClusterView;
use rondo_protocol::wire::{HelloExtras, Limits, ServerHello, SiteSummary, SyncState, TopologyReply};

use super::introduction::Introduction;

#[derive(Debug, Default)]
pub(crate) struct NodeStatus {
    sync: SyncState,
    /// The health problems of all shards of this node, combined.
    troubles: Troubles,
    /// The health problems of all other cluster members, combined.
    troubles_of_others: Troubles,
    backup_age: BackupAge,
    move_progress: MoveProgress,
    site: SiteNotice,
}

/// The node's findings about the other sites, for each of its shards.
#[derive(Clone, Debug, Default)]
pub struct SiteNotice {
    pub summary: SiteSummary,
    pub verdict: SiteVerdict,
    pub contacts: SiteContacts,
    /// The Redis address of a node of the primary, if that is another site.
    pub redis_master: Option<String>,
}

impl NodeStatus {
    pub(crate) fn set_own(&mut self, sync: SyncState, troubles: Troubles) {
        (self.sync, self.troubles) = (sync, troubles);
    }

    pub(crate) fn set_troubles_of_others(&mut self, me: NodeId, members: &[MemberView]) {
        let others = members.iter().filter(|member| member.node != me);
        self.troubles_of_others = others.map(MemberView::troubles).fold(Troubles::default(), Troubles::and);
    }

    pub(crate) fn set_backup_age(&mut self, age: BackupAge) {
        self.backup_age = age;
    }

    pub(crate) fn set_move_progress(&mut self, progress: MoveProgress) {
        self.move_progress = progress;
    }

    pub(crate) fn set_site(&mut self, site: SiteNotice) {
        self.site = site;
    }

    pub(crate) fn site(&self) -> &SiteNotice {
        &self.site
    }

    /// Builds the reply to a client's `HELLO`. `version` is the connection's protocol version.
    pub(crate) fn server_hello(
        &self,
        now: Now,
        version: u8,
        shard: ShardIndex,
        introduction: &Introduction,
        core: &ShardCore,
        links: &Links,
    ) -> ServerHello {
        let view = core.view();
        let known = |all: Troubles| if version < 5 { all.without_those_of_requests() } else { all };
        ServerHello {
            version,
            node: view.me,
            node_name: view.ring.node(view.me).map(|node| node.name.clone()).unwrap_or_default(),
            cluster_id: view.cluster_id,
            shard,
            shards: introduction.shards.get(),
            clock: now.instant,
            limits: Limits::OURS,
            topology: self.topology(introduction, view, links),
            admin: introduction.admin.clone(),
            troubles: known(self.troubles),
            extras: Some(HelloExtras {
                program: introduction.program.to_owned(),
                troubles_of_others: known(self.troubles_of_others),
                backup: self.backup_age,
                clock: core.clock_report(now),
                moving: view.next.as_ref().map(|_| self.move_progress),
                site: self.site.summary.clone(),
                site_fields: view.site.fields((view.cluster_id, &view.history()), &self.site.verdict),
            }),
        }
    }

    /// Returns the cluster topology in the form that is sent to clients.
    pub(crate) fn topology(&self, introduction: &Introduction, view: &ClusterView, links: &Links) -> TopologyReply {
        let Introduction { shards, client_addr, .. } = introduction;
        let topology = TopologyReply::new(view.epoch, &view.ring, &view.keyspaces, |node| {
            if node.id == view.me {
                (node.client_addr, node.shards, node.up) = (client_addr.clone(), Some(*shards), true);
                return;
            }
            let (shards, client_addr) = links.told_by(node.id).unzip();
            (node.client_addr, node.shards) = (client_addr.flatten().map(Arc::from), shards);
            node.up = links.is_up(node.id);
        });
        TopologyReply { sync: self.sync, ..topology }
    }
}
