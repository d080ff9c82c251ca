//! Runs the node's [`SiteWatch`]: sends its queries, and proposes its changes.

use rondo_common::site_connections::ask_site;
use rondo_protocol::causality::Hlc;
use rondo_protocol::node::NodeId;
use rondo_protocol::now::{Instant, Now};
use rondo_protocol::standby::limits::SILENT_SITE_ASKED_EVERY;
use rondo_protocol::standby::standing::{SiteContacts, SiteStanding};
use rondo_protocol::standby::watch::{SiteVerdict, SiteWatch};
use rondo_protocol::topology::history::SiteHistory;
use rondo_protocol::topology::site::SiteChange;
use rondo_protocol::topology::{Topology, TopologyChange};
use rondo_shards::{Node, NodeStatus};
use tokio::task::JoinSet;

pub(super) struct SiteWatcher {
    watch: SiteWatch,
    /// Each query ends with the ID of its site.
    queries: JoinSet<(u64, Option<SiteStanding>)>,
    /// The epoch and the time of the last proposal.
    proposed: Option<(u64, Instant)>,
    /// Since when this node has had news for the stored history.
    has_news_since: Option<Instant>,
    verdict: SiteVerdict,
}

impl SiteWatcher {
    pub(super) fn new(history: &SiteHistory, now: Now) -> SiteWatcher {
        let (watch, verdict) = (SiteWatch::new(history, now), SiteVerdict::Clear);
        SiteWatcher { watch, queries: JoinSet::new(), proposed: None, has_news_since: None, verdict }
    }

    /// Takes a new topology of the node.
    pub(super) fn adopt(&mut self, before: &Topology, own: &Topology) {
        if self.watch.adopt(before, own) {
            self.queries = JoinSet::new();
        }
        self.has_news_since.take_if(|_| before.options.history != own.options.history);
    }

    /// Takes the answers that have arrived, and sends the queries that are due.
    pub(super) fn step(&mut self, node: &Node, own: &Topology, contacts: &SiteContacts, now: Now) -> SiteVerdict {
        while let Some(ended) = self.queries.try_join_next() {
            ended
                .into_iter()
                .for_each(|(cluster_id, answer)| self.watch.on_answer(own, cluster_id, answer, now.instant));
        }
        for site in self.watch.due(own, contacts, now.instant) {
            let own = own.clone();
            self.queries.spawn(async move { (site.cluster_id, ask_site(&own, site).await) });
        }
        let has_proposed = |(epoch, at)| epoch == own.epoch && now.instant < at + SILENT_SITE_ASKED_EVERY;
        if !self.proposed.is_some_and(has_proposed)
            && let Some(change) = self.watch.next_change(own, node.view().me, now)
            && self.has_turn(&change, own, node.view().me, now.instant)
        {
            self.proposed = Some((own.epoch, now.instant));
            node.propose(TopologyChange::Site(change));
        }
        let verdict = self.watch.verdict(own, contacts, now);
        if verdict != self.verdict {
            super::report::dispute(&verdict).into_iter().for_each(|sentence| tracing::error!("{sentence}"));
            self.verdict = verdict.clone();
        }
        verdict
    }

    /// All keepers get the same news. They store it in turns, because competing proposals delay an operator's change.
    fn has_turn(&mut self, change: &SiteChange, own: &Topology, me: NodeId, now: Instant) -> bool {
        let is_news = matches!(change, SiteChange::Remember { .. } | SiteChange::Forget { .. });
        let turn = own.keepers().iter().position(|keeper| *keeper == me).unwrap_or(0) as u32;
        !is_news || *self.has_news_since.get_or_insert(now) + SILENT_SITE_ASKED_EVERY * (1 + 2 * turn) <= now
    }

    /// The Redis address of a node of the primary, if that is another site. The members here name different ones.
    pub(super) fn redis_master(&self, own: &Topology, me: NodeId, now: Instant) -> Option<String> {
        let addresses = &self.watch.primary(own, now)?.contacts.redis;
        addresses.get(me.0 as usize % addresses.len().max(1)).cloned()
    }
}

/// The client addresses that the members advertise, in an order that is the same on all of them.
fn member_addresses(status: NodeStatus) -> Vec<String> {
    let others = status.peers.into_iter().filter_map(|peer| peer.client_addr);
    let mut addresses: Vec<String> = others.chain([status.advertised]).collect();
    addresses.sort_unstable();
    addresses.dedup();
    addresses
}

/// The contacts of a node of `own`, whose links have come as far as `progress`.
pub(super) fn contacts_of(node: &Node, own: &Topology, progress: Vec<(u64, Hlc)>) -> SiteContacts {
    let followed_at =
        own.site.link().iter().flat_map(|link| link.addresses.iter().chain(&link.learnt)).cloned().collect();
    SiteContacts { addresses: member_addresses(node.status()), redis: node.redis_addresses(), followed_at, progress }
}
