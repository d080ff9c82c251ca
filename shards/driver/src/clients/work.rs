//! The work that the client connections of a shard pass to their caller.

use rondo_protocol::ClientRequest;
use rondo_protocol::standby::StandbyRequest;
use rondo_protocol::ticket::Origin;
use rondo_protocol::view::Keyspace;
use rondo_protocol::watch::ChangesRequest;
use rondo_redis::{Hello, RedisCredentials};

use super::redis::{Inquiry, ScriptCall};

/// A client request that the connection layer cannot answer itself. The layer's caller must carry it out.
#[derive(Debug)]
pub enum ClientWork {
    /// A data request, to be passed to the shard that owns the key. Answered with [`answer`](super::Clients::answer).
    Request(ClientRequest),
    /// A request for notifications about changed keys, to be passed to this shard's protocol core. Answered with
    /// [`answer_changes`](super::Clients::answer_changes).
    Changes(Box<ChangesRequest>),
    /// A request of another cluster, to be passed to [`Shard::serve_standby`](crate::Shard::serve_standby). Answered
    /// with [`answer_standby`](super::Clients::answer_standby).
    Standby(Origin, Box<StandbyRequest>),
    /// A request for the topology. Answered with [`send_topology`](super::Clients::send_topology).
    Topology { request_id: u32 },
    /// A request to create this keyspace. The command that needs it waits until it exists in the cluster.
    Keyspace(Box<Keyspace>),
    /// A Redis client's login. Answered with [`log_in_redis`](super::Clients::log_in_redis).
    RedisLogin(Box<RedisLogin>),
    /// A script for the interpreter to run. Answered with [`answer_script`](super::Clients::answer_script).
    Script(Box<ScriptCall>),
    /// A question for all shards of the node, which each answer with [`inform`](super::Clients::inform). Answered with
    /// [`answer_inquiry`](super::Clients::answer_inquiry).
    Inquiry(Box<Inquiry>),
}

/// A Redis client's user name and password, plus the other `HELLO` arguments if it logs in with that command.
pub type RedisLogin = (RedisCredentials, Option<Hello>);
