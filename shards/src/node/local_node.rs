//! Immutable facts about the local node that all its shards share.

use core::num::NonZeroU16;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};

use rondo_driver::clients::{NodeFacts, RedisRules};
use rondo_driver::{RedisReach, host_and_port};
use rondo_protocol::causality::Hlc;
use rondo_protocol::cluster::KnownAddresses;
use rondo_protocol::node::NodeId;
use rondo_protocol::topology::{BackupAge, MoveProgress};
use rondo_protocol::topology::{Member, Topology};
use rondo_protocol::trouble::{Trouble, Troubles};
use rondo_protocol::wire::AdminPort;

use crate::clock::Clock;
use crate::config::{NodeConfig, Tuning};
use crate::join::Invitations;
use crate::node::call_queue::CallQueue;
use crate::node::descriptors::DescriptorBudget;
use crate::node::first_uses::FirstUses;
use crate::node::link_requests::LinkRequests;
use crate::node::start_error::{StartError, contradiction};
use crate::security::anonymous_clients::AnonymousClients;
use crate::security::certificate::ServerCertificate;
use crate::security::cluster_proof::ClusterProof;
use crate::security::tls::NodeTls;

#[derive(Debug)]
pub(crate) struct LocalNode {
    pub(crate) cluster: String,
    pub(crate) program: &'static str,
    pub(crate) name: String,
    pub(crate) rack: String,
    pub(crate) node: NodeId,
    /// The start time of the process, which distinguishes it from earlier and later starts of the same node.
    pub(crate) life: u64,
    pub(crate) shards: NonZeroU16,
    pub(crate) advertised: String,
    /// The port for Redis clients; 0 if there is none.
    pub(crate) redis_port: u16,
    /// The address at which other machines reach the Redis port, if they can.
    pub(crate) redis_addr: Option<Arc<str>>,
    pub(crate) redis_rules: RedisRules,
    redis_master_names: Vec<String>,
    /// True if the operator has configured the address advertised to clients.
    has_advertise: bool,
    /// This node's configured peer address, and the addresses where other members may be found.
    pub(crate) addresses: KnownAddresses,
    /// Incoming calls for the admin service.
    pub(crate) calls: CallQueue,
    pub(crate) first_uses: FirstUses,
    pub(crate) invitations: Invitations,
    pub(crate) link_requests: LinkRequests,
    pub(crate) admin: Option<AdminPort>,
    /// As of the start.
    pub(crate) descriptors: DescriptorBudget,
    pub(crate) rewinds_clock: bool,
    /// The settings that can change, as they were at the start.
    pub(crate) tuning: Tuning,
    pub(crate) clock: Clock,
    pub(crate) tls: Arc<NodeTls>,
    /// True if anonymous clients may connect from other machines; see [`NodeConfig`].
    pub(crate) is_open: bool,
    pub(crate) anonymous_clients: Arc<AnonymousClients>,
    pub(crate) certificate: Arc<ServerCertificate>,
    pub(crate) proof: ClusterProof,
    /// True if this node has no cluster key in common with other members; see [`Trouble::ClusterKeyApart`]. Set by the
    /// admin service.
    pub(crate) is_key_apart: AtomicBool,
    /// True if the port for REST and gRPC has lately refused requests because of overload.
    pub(crate) is_port_overloaded: AtomicBool,
    /// The CPU quota of the process, in thousandths of a core.
    pub(crate) quota_millicores: AtomicU32,
    /// Two timestamps from [`BackupAge`]: when the last complete backup started (`good_at`), and when the next one
    /// becomes overdue (`overdue_at`). The admin service, which makes the backups, sets them.
    pub(crate) backup_age: [AtomicU64; 2],
    /// The fields of [`MoveProgress`], which the admin service sets.
    pub(crate) move_progress: [AtomicU64; 2],
}

/// Rejects a contradictory configuration.
pub(crate) fn check(config: &NodeConfig) -> Result<(), StartError> {
    let mut names: Vec<&str> = config.keyspaces.iter().map(|keyspace| keyspace.name.as_str()).collect();
    names.sort_unstable();
    let twice = names.windows(2).find(|pair| pair[0] == pair[1]);
    twice.map_or(Ok(()), |twice| Err(contradiction(format!("the keyspace {:?} is declared twice", twice[0]))))
}

impl LocalNode {
    /// Returns the unchanging information about this node that is reported to Redis clients.
    pub(crate) fn redis_facts(&self) -> NodeFacts {
        let mut master_names = self.redis_master_names.clone();
        master_names.extend(Some(self.cluster.clone()).filter(|name| !self.redis_master_names.contains(name)));
        NodeFacts {
            version: env!("CARGO_PKG_VERSION"),
            port: self.redis_port,
            advertised: self.redis_addr.as_deref().filter(|_| self.has_advertise).and_then(host_and_port),
            master_names,
            process_id: std::process::id(),
            started_at: Hlc(self.life).millis(),
            rules: self.redis_rules,
            ..NodeFacts::default()
        }
    }

    /// Builds the description of the local node just before it starts to serve. `own` is the node's entry in the
    /// topology. The tuple holds its listen addresses for clients, peers and Redis clients.
    pub(crate) fn new(
        config: &NodeConfig,
        topology: &Topology,
        own: &Member,
        (listen, peer_listen, redis_listen): (SocketAddr, SocketAddr, Option<SocketAddr>),
        tls: Arc<NodeTls>,
        descriptors: DescriptorBudget,
    ) -> LocalNode {
        let advertised = config.advertise.clone().unwrap_or_else(|| listen.to_string());
        let peer_addr = config.peer_addr.clone().unwrap_or_else(|| peer_listen.to_string());
        let admin = |address: SocketAddr| AdminPort { address: address.to_string().into(), client_port: listen.port() };
        // Other machines cannot connect to a wildcard address such as 0.0.0.0.
        let is_reachable =
            |address: &String| address.parse::<SocketAddr>().map_or(true, |address| !address.ip().is_unspecified());
        let own_addr = Some(peer_addr).filter(is_reachable);
        let reach = |redis| RedisReach { redis, listen, advertised: &advertised, peer: own_addr.as_deref() }.address();
        let redis_addr = redis_listen.and_then(reach);
        let clock = Clock::start();
        let inviter = Member { peer_addr: own_addr.clone().unwrap_or_else(|| own.peer_addr.clone()), ..own.clone() };
        LocalNode {
            program: config.program,
            cluster: topology.cluster.clone(),
            name: own.name.clone(),
            rack: own.rack.clone(),
            node: own.id(),
            life: clock.now().wall.0,
            shards: config.shards,
            advertised,
            redis_port: redis_listen.map_or(0, |address| address.port()),
            redis_addr,
            redis_master_names: config.redis.iter().flat_map(|port| port.master_names.clone()).collect(),
            has_advertise: config.advertise.is_some(),
            redis_rules: config.redis.as_ref().map(|port| port.rules).unwrap_or_default(),
            addresses: KnownAddresses {
                own: own_addr.map(Into::into),
                named: config.join.iter().map(|address| address.as_str().into()).collect(),
            },
            calls: CallQueue::default(),
            first_uses: FirstUses::default(),
            invitations: Invitations::new(topology, inviter),
            link_requests: LinkRequests::default(),
            admin: config.admin_listen.map(admin),
            descriptors,
            rewinds_clock: config.rewinds_clock,
            tuning: Tuning::of(config),
            clock,
            tls,
            is_open: config.is_open,
            anonymous_clients: Arc::clone(&config.anonymous_clients),
            certificate: Arc::clone(&config.certificate),
            proof: ClusterProof::new(config.cluster_keys.as_ref()),
            is_key_apart: AtomicBool::new(false),
            is_port_overloaded: AtomicBool::new(false),
            quota_millicores: AtomicU32::new(u32::MAX),
            backup_age: Default::default(),
            move_progress: Default::default(),
        }
    }

    pub(crate) fn move_progress(&self) -> MoveProgress {
        let [done, seconds] = self.move_progress.each_ref().map(|field| field.load(Ordering::Relaxed));
        MoveProgress { done_permille: done as u16, seconds_left: seconds as u32 }
    }

    pub(crate) fn backup_age(&self) -> BackupAge {
        let [good_at, overdue_at] = self.backup_age.each_ref().map(|time| time.load(Ordering::Relaxed));
        BackupAge { good_at, overdue_at }
    }

    /// The CPU quota of the process in cores. It is huge if there is none.
    pub(crate) fn cpu_quota(&self) -> f64 {
        f64::from(self.quota_millicores.load(Ordering::Relaxed)) / 1000.0
    }

    /// Returns the troubles that belong to no shard, at the time `unix_millis`.
    pub(crate) fn troubles(&self, unix_millis: u64) -> Troubles {
        let is_expired = self.certificate.expires_at().is_some_and(|at| at < unix_millis / 1000);
        let is_apart = self.is_key_apart.load(Ordering::Relaxed);
        let is_overloaded = self.is_port_overloaded.load(Ordering::Relaxed);
        let found = [
            (Trouble::CertificateExpired, is_expired),
            (Trouble::ClusterKeyApart, is_apart),
            (Trouble::Overloaded, is_overloaded),
        ];
        found.into_iter().filter_map(|(trouble, is_there)| is_there.then_some(trouble)).collect()
    }
}
