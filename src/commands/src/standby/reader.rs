//! Reads what all members of a cluster hold of a range of tokens.
//!
//! A read returns the last token that it covers. Nothing is kept between reads, so they survive changes of the ring.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU16;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use bytes::BytesMut;
use rondo_client::{Error, Login};
use rondo_common::admin_api::users::CA;
use rondo_common::exit::{Exit, Failure};
use rondo_common::site_connections::SiteConnections;
use rondo_protocol::causality::Hlc;
use rondo_protocol::node::{NodeId, ShardIndex};
use rondo_protocol::object::{EncodedObject, KeyedObject};
use rondo_protocol::ring::{ObjectKey, Token, TokenRange, VNode, VNodeBits};
use rondo_protocol::standby::limits::{PASS_INTERVAL, PULL_BYTES_MAX, PULL_BYTES_MIN};
use rondo_protocol::standby::{
    DescribeQuery, ObjectMark, PullOutcome, PullPage, PullQuery, PullSelection, SiteDescription, StandbyReply,
    StandbyRequest,
};
use rondo_protocol::topology::{Member, Topology};
use tokio::task::JoinSet;

use super::stall::StallTimer;
use crate::connection::admin_client::send;
use crate::connection::http_client::AdminAddress;
use crate::limits::{COMPARED_BYTES, COMPARISON_STALL_MAX, SITE_CHANGE_WITHIN};

pub(super) struct SiteReader {
    connections: Arc<SiteConnections>,
    addresses: Vec<String>,
    /// Empty for all keyspaces.
    pub(super) keyspaces: Vec<String>,
    /// True if no object may be missed, not even a hint that is delivered during a read.
    pub(super) reads_twice: bool,
    /// The nodes behind `addresses`, which are not asked at the addresses that they advertise.
    given: BTreeMap<NodeId, Arc<str>>,
    layout: Mutex<Arc<SiteLayout>>,
    /// True once all members have answered a read.
    has_read: AtomicBool,
}

pub(super) struct SiteLayout {
    pub(super) topology: Topology,
    routes: BTreeMap<NodeId, (Arc<str>, NonZeroU16)>,
}

/// The merged objects of all members, up to the token `upto`.
pub(super) struct HeldObjects {
    pub(super) objects: BTreeMap<ObjectKey, EncodedObject>,
    pub(super) upto: Token,
    /// The latest wall clock of a member when it began to read.
    pub(super) wall: Hlc,
}

/// Connections to the cluster behind `admin`, and to the other sites that it trusts. The operator's CA file has verified
/// the admin port, which names the authorities of the nodes' own certificates. They use TLS if `login` does.
pub(super) fn connections_via(admin: &AdminAddress, login: Login) -> Result<Arc<SiteConnections>, Failure> {
    let answer = login.tls().map(|_| send(admin, &CA, ())).transpose()?;
    // A cluster without users has no authority.
    let pem = answer.filter(|answer| answer.http.status == 200).map(|answer| answer.http.body).unwrap_or_default();
    SiteConnections::of_cluster(login, &pem).map(Arc::new).map_err(|why| Failure::new(Exit::Refused, why))
}

impl SiteReader {
    pub(super) async fn open(connections: &Arc<SiteConnections>, addresses: &[String]) -> Result<SiteReader, String> {
        let connections = Arc::clone(connections);
        let (first, _) = connections.describe(addresses, DescribeQuery::default()).await?;
        let (mut given, mut answering) = (BTreeMap::new(), Vec::new());
        for address in addresses {
            let query = DescribeQuery { cluster_id: first.cluster_id, known_epoch: u64::MAX, link_request: None };
            let described = connections.describe(std::slice::from_ref(address), query).await.ok();
            if let Some((described, at)) = described.filter(|(described, _)| described.cluster_id == first.cluster_id) {
                given.insert(described.node, at);
                answering.push(address.clone());
            }
        }
        let layout = Mutex::new(Arc::new(SiteLayout::of(first, &given)?));
        Ok(SiteReader {
            connections,
            addresses: answering,
            keyspaces: Vec::new(),
            reads_twice: false,
            given,
            layout,
            has_read: AtomicBool::new(false),
        })
    }

    pub(super) fn layout(&self) -> Arc<SiteLayout> {
        Arc::clone(&self.layout.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// The time before which this standby has all writes of its primary.
    pub(super) async fn as_of(&self) -> Result<Hlc, String> {
        let query =
            DescribeQuery { cluster_id: self.layout().topology.cluster_id, known_epoch: u64::MAX, link_request: None };
        let (described, _) = self.connections.describe(&self.addresses, query).await?;
        Ok(described.progress.first().map_or(Hlc(0), |(_, as_of)| *as_of))
    }

    pub(super) async fn marks(&self, tokens: TokenRange) -> Result<(BTreeSet<ObjectMark>, Token), String> {
        let (pages, upto) = self.read(tokens, &PullSelection::Marks).await?;
        Ok((pages.into_iter().flat_map(|page| page.marks).collect(), upto))
    }

    /// Reads the objects within `tokens` that have one of `prefixes`.
    pub(super) async fn objects(&self, tokens: TokenRange, prefixes: &[u64]) -> Result<HeldObjects, String> {
        let (pages, upto) = self.read(tokens, &PullSelection::Prefixes(prefixes.to_vec())).await?;
        let (layout, wall) = (self.layout(), pages.iter().map(|page| page.wall).max().unwrap_or_default());
        let mut objects = BTreeMap::<ObjectKey, EncodedObject>::new();
        for KeyedObject { key, object } in pages.into_iter().flat_map(|page| page.objects) {
            let Some(keyspace) = layout.topology.keyspace(&String::from_utf8_lossy(key.keyspace())) else { continue };
            let merge =
                |known: &mut EncodedObject| *known = known.merge(&object, keyspace.policy, &mut BytesMut::new());
            objects.entry(key).and_modify(merge).or_insert(object);
        }
        Ok(HeldObjects { objects, upto, wall })
    }

    async fn read(&self, tokens: TokenRange, selection: &PullSelection) -> Result<(Vec<PullPage>, Token), String> {
        let (mut pages, upto) = self.read_with_retries(tokens, selection).await?;
        if !self.reads_twice {
            return Ok((pages, upto));
        }
        // The members are not read at one instant. A hint may reach its replica after that was read, and leave its
        // holder before that is read. The second read finds it at the replica.
        let (again, upto) = self.read_with_retries(TokenRange { last: upto, ..tokens }, selection).await?;
        pages.extend(again);
        Ok((pages, upto))
    }

    async fn read_with_retries(
        &self,
        tokens: TokenRange,
        selection: &PullSelection,
    ) -> Result<(Vec<PullPage>, Token), String> {
        // A member that fails from the start is reported soon.
        let limit = if self.has_read.load(Ordering::Relaxed) { COMPARISON_STALL_MAX } else { SITE_CHANGE_WITHIN };
        let mut failures = StallTimer::new(limit);
        loop {
            let why = match self.read_once(tokens, selection).await {
                Ok(pages) => {
                    let next = pages.iter().filter_map(|page| page.next).min();
                    let upto = next.map_or(Some(tokens.last), |next| (tokens.first < next).then(|| Token(next.0 - 1)));
                    if let Some(upto) = upto {
                        self.has_read.store(true, Ordering::Relaxed);
                        return Ok((pages, upto));
                    }
                    "a shard reads nothing".to_owned()
                }
                Err(why) => format!(
                    "{why}\n  this needs all members of both clusters: `rondo status` there says how to repair that one"
                ),
            };
            if failures.is_stalled((), Instant::now()) {
                return Err(why);
            }
            tokio::time::sleep(PASS_INTERVAL).await;
            // If no node answers, the next read fails too, and gives the reason.
            if let Ok((described, _)) = self.connections.describe(&self.addresses, DescribeQuery::default()).await
                && described.cluster_id == self.layout().topology.cluster_id
            {
                *self.layout.lock().unwrap_or_else(PoisonError::into_inner) =
                    Arc::new(SiteLayout::of(described, &self.given)?);
            }
        }
    }

    async fn read_once(&self, tokens: TokenRange, selection: &PullSelection) -> Result<Vec<PullPage>, String> {
        let (layout, mut asked) = (self.layout(), JoinSet::new());
        let mut sources = Vec::new();
        for member @ Member { name, .. } in layout.topology.present() {
            let (address, shards) = layout.routes.get(&member.id()).ok_or_else(|| format!("{name} does not answer"))?;
            let parts = parts_of(selection, tokens, (layout.topology.vnode_bits, *shards));
            sources.extend(parts.into_iter().map(|part| (member, address, *shards, part)));
        }
        let bytes_max = (COMPARED_BYTES / sources.len().max(1)).clamp(PULL_BYTES_MIN, PULL_BYTES_MAX) as u32;
        for (member @ Member { name, .. }, address, shards, (shard, selection)) in sources {
            let request = StandbyRequest::Pull(Box::new(PullQuery {
                cluster_id: layout.topology.cluster_id,
                epoch: layout.topology.epoch,
                node: member.id(),
                shard,
                shards,
                tokens,
                keyspaces: self.keyspaces.clone(),
                selection,
                bytes_max,
                progress: (0, Hlc(0)),
            }));
            let (connections, address, name) = (Arc::clone(&self.connections), Arc::clone(address), name.clone());
            asked.spawn(async move {
                match connections.ask(&address, shard, &request).await.map_err(|why| format!("{name} at {why}"))? {
                    StandbyReply::Pulled(PullOutcome::Page(page)) => Ok(*page),
                    StandbyReply::Pulled(PullOutcome::Refused(refusal)) => {
                        Err(format!("{name} at {address}: {}", Error::Refused { refusal, retry_after: None }))
                    }
                    _ => Err(format!("{name} at {address} has answered another request")),
                }
            });
        }
        asked.join_all().await.into_iter().collect()
    }
}

/// The shards of a member that own selected tokens, each with its part of `selection`. The others are not asked, so that
/// the pages of a narrow range are large.
fn parts_of(
    selection: &PullSelection,
    tokens: TokenRange,
    (bits, shards): (VNodeBits, NonZeroU16),
) -> BTreeMap<ShardIndex, PullSelection> {
    let PullSelection::Prefixes(prefixes) = selection else {
        let vnodes = (bits.vnode(tokens.first).0..=bits.vnode(tokens.last).0).map(VNode);
        return vnodes.map(|vnode| (bits.shard_of(vnode, shards), selection.clone())).collect();
    };
    // One shard is always asked, because each read states the member's clock.
    let first = prefixes.first().map_or(tokens.first, |prefix| ObjectMark::tokens(*prefix).first);
    let mut owned = BTreeMap::from([(bits.shard_at(first, shards), Vec::new())]);
    for prefix in prefixes {
        owned.entry(bits.shard_at(ObjectMark::tokens(*prefix).first, shards)).or_default().push(*prefix);
    }
    owned.into_iter().map(|(shard, prefixes)| (shard, PullSelection::Prefixes(prefixes))).collect()
}

impl SiteLayout {
    /// Identifies the data of the site. It differs after a keyspace was created or dropped, a data directory was
    /// declared lost, or the site has taken over.
    pub(super) fn identity(&self) -> String {
        let Topology { cluster_id, site, lost, .. } = &self.topology;
        let keyspaces = Some(&site.keyspace_ids);
        let lost: Vec<u64> = lost.iter().map(|lost| lost.disk).collect();
        format!("{cluster_id:x} {} {keyspaces:?} {lost:x?}", site.term)
    }

    fn of(described: SiteDescription, given: &BTreeMap<NodeId, Arc<str>>) -> Result<SiteLayout, String> {
        let topology = *described.topology.ok_or("a node has not described its cluster")?;
        let routes = described
            .nodes
            .into_iter()
            .filter_map(|node| Some((node.id, (given.get(&node.id).cloned().or(node.client_addr)?, node.shards?))));
        Ok(SiteLayout { topology, routes: routes.collect() })
    }
}
