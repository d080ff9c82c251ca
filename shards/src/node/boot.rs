//! Recovers the shards of a data directory at startup, before their executors start.
//!
//! Each shard is recovered on its own thread, because opening a large store takes seconds. These threads are not pinned
//! to cores, because the stores' background threads would inherit that CPU affinity.

use std::io;
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use rondo_protocol::node::ShardIndex;
use rondo_protocol::repair::RepairLimits;
use rondo_storage::{NodeDir, RecoverOptions, Recovered, ShardThrottle, StoreConfig, StoreThread, WalLimits};
use socket2::Socket;

use crate::config::{NodeConfig, RedisPort};
use crate::limits::{PORT_FREE_WITHIN, PORT_LOOK_INTERVAL};
use crate::net::bind::{BACKLOG, bind_socket};
use crate::net::notice_vanished_peers;
use crate::node::processors::Processors;
use crate::node::start_error::StartError;
use crate::shard::maintenance::Maintenance;

/// A shard that has been recovered from disk, and whose background storage thread is running.
#[derive(Debug)]
pub(crate) struct OpenShard {
    pub(crate) recovered: Recovered,
    pub(crate) store_thread: StoreThread,
    pub(crate) maintenance: Maintenance,
    pub(crate) repair: RepairLimits,
}

/// Recovers every shard of the data directory, in parallel.
///
/// A new, empty directory normally counts as having lost its data. The caller sets `lacks_nothing` to prevent that if
/// no other node can hold data for this one.
pub(crate) fn open_shards(
    config: &NodeConfig,
    directory: &NodeDir,
    lacks_nothing: bool,
) -> Result<Vec<OpenShard>, StartError> {
    let processors = Processors::of_thread();
    thread::scope(|scope| {
        let open = |index| {
            let (path, shard) = (directory.shard_path(index), ShardIndex(index));
            let open = move || open_shard(config, &path, shard, lacks_nothing);
            processors.beside(core_of(config, index.into()), || thread::Builder::new().spawn_scoped(scope, open))
        };
        let opening: Vec<_> = (0..config.shards.get()).map(open).collect();
        let joined = opening.into_iter().zip(0..).map(|(thread, index)| {
            thread.map_err(StartError::Thread)?.join().unwrap_or_else(|_| {
                let reason = "opening it panicked; its files may be damaged: see the message above".to_owned();
                Err(StartError::Store { shard: ShardIndex(index), reason, may_pass: true })
            })
        });
        joined.collect()
    })
}

/// Returns the CPU core that a shard is pinned to, if any.
pub(crate) fn core_of(config: &NodeConfig, shard: usize) -> Option<usize> {
    config.cores.get(shard % config.cores.len().max(1)).copied()
}

fn open_shard(
    config: &NodeConfig,
    path: &Path,
    shard: ShardIndex,
    lacks_nothing: bool,
) -> Result<OpenShard, StartError> {
    let options = RecoverOptions {
        shard: shard.0,
        salt: salt(),
        unix_seconds: unix_time().as_secs(),
        vnode_bits: config.vnode_bits.get(),
        lacks_nothing,
        store: config.store_limits(),
        wal: WalLimits::default(),
    };
    let store = StoreConfig {
        engine: config.engine,
        cache_bytes: config.store_cache_bytes as u64,
        filter_bytes: config.filter_bytes,
        keyring: config.keyring(),
    };
    let rondo_storage::OpenShard { recovered, mut sorted } =
        rondo_storage::open_shard(path, &store, options).map_err(|error| StartError::store(shard, &error))?;
    tracing::info!(shard = shard.0, report = ?recovered.report, "recovered");
    sorted.set_free_min(config.disk_free_min_bytes);
    let store_thread = StoreThread::spawn(format!("store-{}", shard.0), sorted, ShardThrottle::of(path));
    let store_thread = store_thread.map_err(StartError::Thread)?;
    let maintenance = Maintenance::new(path.to_owned(), config.keyring());
    Ok(OpenShard { recovered, store_thread, maintenance, repair: config.repair })
}

pub(crate) fn unix_time() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

/// Returns a salt for the checksums of the write-ahead log. It must differ between process starts, but need not be
/// random.
pub(crate) fn salt() -> u64 {
    (unix_time().as_nanos() as u64) ^ (u64::from(std::process::id()) << 32)
}

/// Opens a listening socket on `address`. `SO_REUSEPORT` is not set, so that a second node on the same port fails
/// instead of sharing it.
pub(crate) fn listen_on(address: SocketAddr) -> Result<(TcpListener, SocketAddr), StartError> {
    let listen = || {
        let listener = TcpListener::from(bind_patiently(address)?);
        let bound = listener.local_addr()?;
        Ok((listener, bound))
    };
    listen().map_err(|error| StartError::Listen { address, error })
}

/// Listens on `address`, and on each address in `beside` that can be bound. Returns all listeners, and the local
/// address of the listener for `address`.
pub(crate) fn listen_on_each(
    address: SocketAddr,
    beside: &[SocketAddr],
) -> Result<(Vec<TcpListener>, SocketAddr), StartError> {
    let (first, bound) = listen_on(address)?;
    let mut listeners = vec![first];
    for address in beside {
        match listen_on(*address) {
            Ok((listener, _)) => listeners.push(listener),
            Err(error) => tracing::warn!(%error, "cannot listen on an additional address; continuing without it"),
        }
    }
    Ok((listeners, bound))
}

/// Binds the Redis port. Returns `None` if the port is optional and cannot be bound.
pub(crate) fn listen_for_redis(port: &RedisPort) -> Result<Option<(Vec<TcpListener>, SocketAddr)>, StartError> {
    if port.is_optional
        && let Err(error) = bind(port.listen)
    {
        tracing::warn!(
            address = %port.listen,
            %error,
            "cannot listen for Redis clients; set another address with `redis-listen`"
        );
        return Ok(None);
    }
    listen_on_each(port.listen, &port.beside).map(Some)
}

/// Binds `address`. If the port is in use, retries for [`PORT_FREE_WITHIN`], because a killed node takes a moment to
/// release it.
pub(crate) fn bind_patiently(address: SocketAddr) -> io::Result<Socket> {
    let until = Instant::now() + PORT_FREE_WITHIN;
    loop {
        match bind(address) {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse && Instant::now() < until => {
                thread::sleep(PORT_LOOK_INTERVAL);
            }
            outcome => return outcome,
        }
    }
}

fn bind(address: SocketAddr) -> io::Result<Socket> {
    let socket = bind_socket(address)?;
    notice_vanished_peers(&socket)?;
    // Call `listen` here, because only it reveals that another process is already listening on the address.
    socket.listen(BACKLOG)?;
    Ok(socket)
}
