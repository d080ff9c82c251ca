//! Starts a node: opens its data directory, recovers its shards, binds its ports and starts its threads.

use core::ops::ControlFlow;
use core::time::Duration;
use std::net::TcpListener;
use std::sync::Arc;
use std::thread;

use rondo_storage::write_topology;

use super::descriptors::DescriptorBudget;
use super::directory::{self, OnStep, StartStep};
use super::local_node::{self, LocalNode};
use super::machine_memory::MemoryWatch;
use super::memory::MemoryBound;
use super::preflight::preflight;
use super::scripts::ScriptThread;
use super::start_error::{StartError, contradiction};
use super::start_topology::{self, StartTopology};
use super::topology::{self, Outlook};
use super::{Node, boot};
use crate::config::NodeConfig;
use crate::join::FoundingCommand;
use crate::net::{ListenerKind, Port};
use crate::shard::cache_limit::CacheLimit;
use crate::shard::free_space::SpaceWatch;
use crate::shard::mesh::Mesh;
use crate::status::watch::ShardWatch;

impl Node {
    /// Locks the data directory, recovers every shard and starts the executors. Returns when all of them are serving.
    ///
    /// Call it from a thread that is not pinned, because the store threads inherit its CPU affinity.
    pub fn start(config: NodeConfig) -> Result<Node, StartError> {
        let (_, no_commands) = flume::bounded(0);
        Node::start_watched(config, &|_| ControlFlow::Continue(()), &no_commands)
    }

    /// Like [`Node::start`], but reports its progress to `on_step`. While the node waits to join a cluster, an
    /// operator's command received on `commands` can make it create a new cluster instead.
    pub fn start_watched(
        mut config: NodeConfig,
        on_step: OnStep<'_>,
        commands: &flume::Receiver<FoundingCommand>,
    ) -> Result<Node, StartError> {
        local_node::check(&config)?;
        preflight(&config)?;
        let StartTopology { durable_state, is_founding, command, tls } =
            start_topology::find(&mut config, on_step, commands)?;
        let (topology, members) = (&durable_state.topology, durable_state.topology.members.len());
        let descriptors = DescriptorBudget::check(&config, members)?;
        let mut directory = directory::open(&config, topology.cluster_id, on_step)?;
        let own = start_topology::own_entry(&durable_state, &config.name)?;
        if own.rack != config.rack {
            let (name, rack) = (&own.name, &config.rack);
            tracing::warn!(
                known = own.rack,
                "{name} is configured for rack {rack}, but the cluster has it in another rack; to move it, run: rondo \
                 cluster set-rack {name} {rack}"
            );
        }
        let view = topology.view(own.id()).map_err(|error| contradiction(error.to_string()))?;
        write_topology(directory.path(), directory.keyring(), &durable_state.encode())?;
        // Answer the operator's command that founded the cluster, if any. Ignore a failed send, because the operator
        // may have stopped waiting.
        command.into_iter().for_each(|command| drop(command.try_send(Ok(topology.clone()))));
        if on_step(StartStep::Recovering).is_break() {
            return Err(StartError::Interrupted);
        }
        let has_one_copy = members == 1 || topology.keyspaces.iter().all(|keyspace| keyspace.replicas == 1);
        let open = boot::open_shards(&config, &directory, is_founding || has_one_copy)?;
        if open.iter().any(|shard| shard.recovered.report.has_lost()) {
            directory::renew_incarnation(&mut directory)?;
        }
        directory.set_started();
        let (clients, listen) = boot::listen_on_each(config.listen, &config.listen_beside)?;
        let (peers, peer_listen) = boot::listen_on_each(config.peer_listen, &config.peer_listen_beside)?;
        let redis = config.redis.as_ref().map(boot::listen_for_redis).transpose()?.flatten();
        let (redis, redis_listen) = redis.unzip();
        let local =
            Arc::new(LocalNode::new(&config, topology, own, (listen, peer_listen, redis_listen), tls, descriptors));
        let shards = open.len();
        let (mesh, inboxes) = Mesh::new(shards);
        let watch = |shard| SpaceWatch::start(shard, directory.shard_path(shard as u16), config.disk_free_min_bytes);
        let spaces = (0..shards).map(watch).collect::<Result<Vec<_>, _>>().map_err(StartError::Thread)?;
        let (failed, failures) = flume::unbounded();
        let memory_watch = MemoryWatch::start(config.cache_sizing).map_err(StartError::Thread)?;
        let outlook = Arc::new(Outlook::new(view, Arc::clone(&config.certificate)));
        let (tasks, wanted) = flume::unbounded();
        let (data, shared, ways) =
            ((directory.path().to_owned(), config.keyring()), Arc::clone(&outlook), mesh.again());
        let node = (local.node, durable_state.disk, durable_state.replaces);
        let keep = move || topology::keep(data, node, shared, ways, &wanted);
        thread::Builder::new().name("topology".to_owned()).spawn(keep).map_err(StartError::Thread)?;
        let scripts = ScriptThread::start(mesh.again()).map_err(StartError::Thread)?;
        let ports = [
            (Port::Framed(ListenerKind::Clients), clients),
            (Port::Framed(ListenerKind::Peers), peers),
            (Port::Redis, redis.unwrap_or_default()),
        ];
        let with_port = |(port, listeners): (Port, Vec<TcpListener>)| listeners.into_iter().map(move |it| (port, it));
        let listeners: Vec<_> = ports.into_iter().flat_map(with_port).collect();
        let duplicates = listeners.iter().map(|(_, listener)| listener.try_clone()).collect::<Result<_, _>>();
        let mut node = Node {
            incarnation: directory.identity().incarnation,
            listen,
            peer_listen,
            redis_listen,
            cores: (0..shards).map(|shard| boot::core_of(&config, shard)).collect(),
            lineages: open.iter().map(|shard| shard.recovered.manifest.lineage).collect(),
            disk_id: durable_state.disk,
            watches: (0..shards).map(|_| Arc::new(ShardWatch::new(local.clock.instant()))).collect(),
            mesh,
            listeners: duplicates.map_err(StartError::Thread)?,
            executors: Vec::new(),
            directory,
            failures,
            spaces,
            cache_limit: CacheLimit::new(&config, Arc::clone(&memory_watch.headroom)),
            _memory_watch: memory_watch,
            life: Arc::default(),
            memory_bound: MemoryBound::of(&config).total(),
            outlook,
            durable_state: Some(durable_state),
            tasks,
            scripts,
            local,
        };
        match node.start_executors(open, inboxes, listeners, &failed) {
            Ok(()) => Ok(node),
            Err(error) => {
                node.stop(Duration::ZERO);
                Err(error)
            }
        }
    }
}
