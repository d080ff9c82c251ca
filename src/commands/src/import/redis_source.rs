//! Scans a Redis or Valkey database: one server, or all primaries of a Redis Cluster in turn.
//!
//! A `SCAN` cursor depends on the hash seed of the server's process, so it is valid only for that process. The copy is
//! not a snapshot of the database.

use redis::{Value, cmd};
use rondo_common::exit::{Exit, Failure};
use xxhash_rust::xxh3::xxh3_64;

use super::chunks::{Position, Scan, Sink};
use super::redis_values::{ValueReader, first_error};
use crate::transfer::redis_server::RedisServer;

/// The number of hash slots of a Redis Cluster.
const CLUSTER_SLOTS: u32 = 16_384;
const ONLY_NODE: &str = "or add --only-node and import each primary";

pub(super) struct RedisSource {
    pub(super) database: i64,
    /// The URL that the user has given, without user name and password.
    pub(super) name: String,
    servers: Vec<RedisServer>,
    /// The owners of the slots, if the source is a whole cluster.
    slots: Option<Vec<SlotRange>>,
    /// A hash of the servers' process ids and slots. `None` if a server does not tell its id.
    identity: Option<u64>,
    /// A hash of `identity` and the servers' counts of writes at the start.
    state: Option<u64>,
    notes: Vec<String>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct SlotRange {
    first: u32,
    last: u32,
    /// The host and port of the primary.
    primary: (String, u16),
}

impl RedisSource {
    /// Connects to the server at `url` and, unless `is_only_node`, to the primaries of its cluster.
    pub(super) fn connect(url: &str, is_only_node: bool) -> Result<RedisSource, Failure> {
        let mut first = RedisServer::connect(url)?;
        let (database, name) = (first.database, first.name.clone());
        let slots = if !is_only_node && is_cluster(&mut first)? { Some(slots_of(&mut first)?) } else { None };
        let mut notes = if slots.is_none() { survey(&mut first)? } else { Vec::new() };
        let mut servers = match &slots {
            Some(slots) => connect_primaries(&first, slots)?,
            None => vec![first],
        };
        if slots.is_some() {
            servers.iter_mut().try_for_each(check_no_migration)?;
            notes.push(format!("the source is a Redis Cluster; its {} primaries were read", servers.len()));
        }
        let identity = identity_of(&mut servers, slots.as_deref())?;
        let writes = servers.iter_mut().map(RedisServer::write_counter).collect::<Result<Option<Vec<_>>, _>>()?;
        let state = identity.zip(writes).map(|state| xxh3_64(format!("{state:?}").as_bytes()));
        Ok(RedisSource { database, name, servers, slots, identity, state, notes })
    }

    /// True if the same server processes have issued `position`, and have taken no write since that scan began.
    pub(super) fn can_resume_at(&self, position: Position) -> bool {
        self.state.is_some() && position.scan.is_some_and(|scan| scan.identity == self.state)
    }

    /// Passes every key from `start` on to `sink`. Returns notes to print in the import's final summary.
    pub(super) fn read(mut self, start: Position, sink: &mut Sink) -> Result<Vec<String>, Failure> {
        let (mut cursor, first) = (start.cursor, start.scan.map_or(0, |scan| scan.server));
        for (index, server) in self.servers.iter_mut().enumerate().skip(first) {
            // A server may have closed its connection while it was idle.
            if first < index {
                *server = server.reconnect()?;
            }
            let mut reader = ValueReader::new(server);
            loop {
                sink.set_cursor(cursor, Scan { identity: self.state, server: index });
                cursor = reader.read_page(cursor, sink)?;
                if cursor == 0 {
                    break;
                }
            }
        }
        sink.flush()?;
        self.check_unchanged().map(|()| self.notes)
    }

    /// Fails if keys may have moved to where the scan had already been.
    fn check_unchanged(&mut self) -> Result<(), Failure> {
        let mut slots = None;
        if self.slots.is_some() {
            self.servers = self.servers.iter().map(RedisServer::reconnect).collect::<Result<_, _>>()?;
            self.servers.iter_mut().try_for_each(check_no_migration)?;
            slots = Some(slots_of(&mut self.servers[0])?);
        }
        if slots == self.slots && identity_of(&mut self.servers, slots.as_deref())? == self.identity {
            return Ok(());
        }
        Err(refused(format!("{}: a failover or a move of slots happened, so keys may be missing", self.name)))
    }
}

/// Asks whether `server` is a node of a cluster. Restricted users may run few commands, so there are three questions.
fn is_cluster(server: &mut RedisServer) -> Result<bool, Failure> {
    if let Some(info) = server.info("cluster")?.filter(|info| info.contains("cluster_enabled:")) {
        return Ok(info.contains("cluster_enabled:1"));
    }
    let hello = server.ask(&cmd("HELLO"))?;
    let text = |value: &Value| redis::from_redis_value_ref::<String>(value).ok();
    let mode = hello.as_map_iter().and_then(|mut it| it.find(|(name, _)| text(name).as_deref() == Some("mode")));
    if let Some(mode) = mode.and_then(|(_, mode)| text(mode)) {
        return Ok(mode == "cluster");
    }
    match server.ask(cmd("EXISTS").arg("a").arg("b"))? {
        Value::Int(_) => Ok(false),
        Value::ServerError(error) if error.code() == "CROSSSLOT" => Ok(true),
        reply => Err(refused(format!(
            "{}: cannot tell whether it is a node of a Redis Cluster: {}; allow the user INFO, {ONLY_NODE}",
            server.name,
            first_error(&[reply])
        ))),
    }
}

/// Returns notes about keys that the import of one server misses.
fn survey(server: &mut RedisServer) -> Result<Vec<String>, Failure> {
    let Some(info) = server.info("default")? else {
        return Ok(vec!["the Redis server refuses INFO, so it may have keys in other databases".to_owned()]);
    };
    let own = format!("db{}", server.database);
    let databases = info.lines().filter_map(|line| Some(line.split_once(":keys=")?.0)).filter(|name| *name != own);
    let databases = databases.collect::<Vec<_>>().join(", ");
    let others = format!(
        "the Redis server also has keys in {databases}; to import one of these databases, put its number in the URL"
    );
    let notes = [
        (!databases.is_empty(), &others[..]),
        (info.contains("cluster_enabled:1"), "the source is one node of a Redis Cluster; the others were not read"),
        (info.contains("master_link_status:down"), "the source is a replica without a link to its primary"),
    ];
    Ok(notes.into_iter().filter(|(applies, _)| *applies).map(|(_, note)| note.to_owned()).collect())
}

fn slots_of(server: &mut RedisServer) -> Result<Vec<SlotRange>, Failure> {
    let reply = server.ask(cmd("CLUSTER").arg("SLOTS"))?;
    let range_of = |range: &Value| {
        let [Value::Int(first), Value::Int(last), Value::Array(node), ..] = range.as_sequence()? else { return None };
        let [host, Value::Int(port), ..] = &node[..] else { return None };
        // An empty host stands for the host that was asked.
        let host = redis::from_redis_value_ref::<String>(host).ok().filter(|host| !host.is_empty());
        let primary = (host.unwrap_or_else(|| server.host().to_owned()), u16::try_from(*port).ok()?);
        Some(SlotRange { first: u32::try_from(*first).ok()?, last: u32::try_from(*last).ok()?, primary })
    };
    let slots = reply.as_sequence().and_then(|ranges| ranges.iter().map(range_of).collect::<Option<Vec<_>>>());
    let Some(mut slots) = slots else {
        let problem = format!("{}: cannot list the primaries: {}", server.name, first_error(&[reply]));
        return Err(refused(format!("{problem}; allow the user CLUSTER SLOTS and CLUSTER NODES, {ONLY_NODE}")));
    };
    slots.sort();
    let covered = slots.iter().try_fold(0, |next, range| (range.first == next).then(|| range.last.saturating_add(1)));
    if covered != Some(CLUSTER_SLOTS) {
        let problem = "some slots of the Redis Cluster have no primary";
        return Err(refused(format!("{}: {problem}; repair the cluster, {ONLY_NODE}", server.name)));
    }
    Ok(slots)
}

fn connect_primaries(first: &RedisServer, slots: &[SlotRange]) -> Result<Vec<RedisServer>, Failure> {
    let primaries: std::collections::BTreeSet<_> = slots.iter().map(|range| &range.primary).collect();
    let connected = primaries.into_iter().map(|(host, port)| first.connect_peer(host, *port));
    connected.collect::<Result<_, _>>().map_err(|Failure { message, .. }| {
        refused(format!("{message}\n  make this primary of the Redis Cluster reachable, {ONLY_NODE}"))
    })
}

/// Fails if `server` is moving a slot to another primary. Only that server lists the move.
fn check_no_migration(server: &mut RedisServer) -> Result<(), Failure> {
    let reply = server.ask(cmd("CLUSTER").arg("NODES"))?;
    let problem = match redis::from_redis_value_ref::<String>(&reply) {
        Ok(nodes) if nodes.contains("->-") || nodes.contains("-<-") => {
            "a slot is being moved, so keys could be missed; wait until that has ended".to_owned()
        }
        Ok(_) => return Ok(()),
        Err(_) => format!("cannot tell whether slots move: {}; allow the user CLUSTER NODES", first_error(&[reply])),
    };
    Err(refused(format!("{}: {problem}, {ONLY_NODE}", server.name)))
}

fn identity_of(servers: &mut [RedisServer], slots: Option<&[SlotRange]>) -> Result<Option<u64>, Failure> {
    let ids = servers.iter_mut().map(RedisServer::process_id).collect::<Result<Option<Vec<_>>, _>>()?;
    Ok(ids.map(|ids| xxh3_64(format!("{ids:?} {slots:?}").as_bytes())))
}

fn refused(message: String) -> Failure {
    Failure::new(Exit::Refused, message)
}
