//! The handshake on a client's connection.
//!
//! The client sends its protocol versions and the shard that it wants to reach. The node replies with the chosen
//! version, its limits and the topology, so that the client can send its next request to the shard that owns the key.
//! `HELLO` and its reply always travel in frames of version 1. Bytes after the known fields are ignored, so that later
//! versions can add some.

use bytes::Bytes;
use core::fmt;
use core::time::Duration;
use std::sync::Arc;

use super::site_fields::{SINCE_OF_ALL_SITES, SiteFields};
use super::{DecodeError, MoveProgress, Opcode, TopologyReply, begin_frame};
use crate::encoding::{Field, Reader, fields};
pub use crate::limits::HELLO_BODY_BYTES_MAX;
use crate::limits::{self, CLIENT_NAME_BYTES_MAX, PASSWORD_BYTES_MAX, USER_NAME_BYTES_MAX};
use crate::node::{NodeId, ShardIndex};
use crate::now::Instant;
use crate::trouble::Troubles;

pub const PROTOCOL_VERSION: u8 = 5;
/// The lowest version of the client protocol that a node accepts. Clients offer it too, so that any node replies, and
/// [`ServerHello::is_too_old`] can be checked.
pub const PROTOCOL_VERSION_MIN: u8 = 1;
/// The wire value for "any shard".
const SHARD_ANY: u16 = u16::MAX;
/// Longest `USER:PASSWORD`, in bytes.
const LOGIN_BYTES_MAX: usize = USER_NAME_BYTES_MAX + 1 + PASSWORD_BYTES_MAX;
/// The wire code for no authentication.
const MECHANISM_NONE: u8 = 0;
/// The wire code for authentication by `USER:PASSWORD`.
const MECHANISM_PASSWORD: u8 = 1;
/// The byte after the login with which a client asks to be served only by a primary.
const NEEDS_PRIMARY: u8 = 1;

/// The client name that a node's REST server uses for its own connections to the cluster. Nodes do not count these
/// connections as anonymous clients, because the REST server itself counts the anonymous clients that call it.
pub const REST_CLIENT_NAME: &str = "rondo-rest";

/// The ALPN protocol name that selects a node's certificate from the cluster's own certificate authority. The node
/// presents that certificate even if the operator has configured another one (`tls-cert`). Members use this name when
/// they connect to each other, because they cannot verify the operator's certificate.
pub const CLUSTER_CERTIFICATE_ALPN: &[u8] = b"rondo-cluster-ca";

/// The first message of a client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClientHello {
    /// The lowest protocol version that the client supports.
    pub version_min: u8,
    pub version_max: u8,
    /// The shard that the client wants to reach; `None` for any.
    pub wanted_shard: Option<ShardIndex>,
    /// The client's name, shown to operators. Truncated to [`CLIENT_NAME_BYTES_MAX`] bytes.
    pub client_name: String,
    pub login: Option<HelloLogin>,
    /// True if the node must refuse all requests for keys unless its cluster is a primary that takes writes.
    pub needs_primary: bool,
}

/// The name and password of a user. Nodes accept a login only over TLS, or from their own machine.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct HelloLogin {
    /// The user name, which must not contain a colon.
    pub user: String,
    /// The password, at most [`PASSWORD_BYTES_MAX`] bytes.
    pub password: String,
}

impl HelloLogin {
    /// Reads `USER:PASSWORD`.
    pub fn parse(text: &str) -> Option<HelloLogin> {
        let (user, password) = text.split_once(':')?;
        Some(HelloLogin { user: user.to_owned(), password: password.to_owned() })
    }
}

impl fmt::Debug for HelloLogin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Login({}, …)", self.user)
    }
}

impl ClientHello {
    /// Creates a hello without a login that offers all supported protocol versions.
    pub fn new(client_name: &str, wanted_shard: Option<ShardIndex>) -> ClientHello {
        let client_name = client_name.to_owned();
        let (version_min, version_max) = (PROTOCOL_VERSION_MIN, PROTOCOL_VERSION);
        ClientHello { version_min, version_max, wanted_shard, client_name, login: None, needs_primary: false }
    }

    /// The highest version that both sides support.
    pub fn common_version(&self) -> Option<u8> {
        let highest = self.version_max.min(PROTOCOL_VERSION);
        (self.version_min.max(PROTOCOL_VERSION_MIN) <= highest).then_some(highest)
    }
}

/// The limits of a node. A client can refuse larger requests without sending them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Limits {
    /// Longest frame body, in bytes.
    pub frame_body_bytes_max: u32,
    /// Longest key, in bytes.
    pub key_bytes_max: u32,
    /// Longest value, in bytes.
    pub value_bytes_max: u32,
    /// Longest context, in bytes.
    pub context_bytes_max: u32,
    pub batch_items_max: u32,
    /// Maximum number of unanswered requests on one connection. At the limit the node stops reading from it.
    pub in_flight_max: u32,
    pub timeout_max: Duration,
}

impl Limits {
    /// The limits of this build, taken from [`crate::limits`].
    pub const OURS: Limits = Limits {
        frame_body_bytes_max: limits::FRAME_BODY_BYTES_MAX as u32,
        key_bytes_max: limits::KEY_BYTES_MAX as u32,
        value_bytes_max: limits::VALUE_BYTES_MAX as u32,
        context_bytes_max: limits::CONTEXT_BYTES_MAX as u32,
        batch_items_max: limits::BATCH_ITEMS_MAX as u32,
        in_flight_max: limits::CONNECTION_IN_FLIGHT_MAX as u32,
        timeout_max: limits::REQUEST_TIMEOUT_MAX,
    };
}

fields!(
    Limits: frame_body_bytes_max, key_bytes_max, value_bytes_max, context_bytes_max, batch_items_max, in_flight_max, timeout_max
);

/// The address of a node's admin port.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AdminPort {
    /// The admin port's `host:port`. The host may be a wildcard address.
    pub address: Arc<str>,
    /// The port on which the node listens for clients, so that a client can detect port mapping. If the client has
    /// connected to a different port, the admin `address` may lead to another node.
    pub client_port: u16,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ServerHello {
    /// The protocol version of the connection.
    pub version: u8,
    pub node: NodeId,
    pub node_name: String,
    pub cluster_id: u64,
    /// The shard that answers on this connection.
    pub shard: ShardIndex,
    /// The number of shards of the node.
    pub shards: u16,
    /// The current reading of the node's monotonic clock. The client expresses its request deadlines in this clock's
    /// time.
    pub clock: Instant,
    pub limits: Limits,
    pub topology: TopologyReply,
    /// The node's admin port. Not sent in version 1 of the protocol.
    pub admin: Option<AdminPort>,
    /// The node's troubles (reasons why it is unhealthy). Not sent in version 1 of the protocol.
    pub troubles: Troubles,
    /// Not sent in version 1 of the protocol. `None` in a reply that ends before the last of its fields.
    pub extras: Option<HelloExtras>,
}

/// The last fields of a [`ServerHello`].
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct HelloExtras {
    /// The rondo version that the node runs.
    pub program: String,
    /// The health problems that the other members have reported by gossip. They are included for clients that cannot
    /// reach those members directly.
    pub troubles_of_others: Troubles,
    pub backup: BackupAge,
    pub clock: ClockReport,
    /// `None` unless keys move.
    pub moving: Option<MoveProgress>,
    pub site: SiteSummary,
    pub site_fields: SiteFields,
}

/// How old the last good backup of the cluster is. Times are seconds since 1970.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct BackupAge {
    /// The start time of the last backup that contains every key, or 0 if none is known.
    pub good_at: u64,
    /// The time from which the next backup counts as overdue, or 0 if there is no schedule.
    pub overdue_at: u64,
}

/// The sentences about standbys that `rondo status` prints.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SiteSummary {
    /// True if a standby is behind or has stopped.
    pub is_unwell: bool,
    /// Empty for a cluster without a link.
    pub sentences: Vec<String>,
}

/// The facts that explain a node's clock troubles to an operator.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ClockReport {
    /// How far the wall clock is ahead of most others; negative if it is behind. It saturates at 24 days.
    pub ahead_millis: i32,
    /// How far the hybrid clock of the answering shard is ahead of the wall clock.
    pub used_ahead_seconds: u64,
    /// How far the latest sweep is ahead of the wall clock.
    pub sweep_ahead_seconds: u64,
    /// How far the sweep before it is ahead. The latest one cannot be retracted for that long.
    pub swept_ahead_seconds: u64,
}

fields!(HelloExtras: program, troubles_of_others, backup, clock, moving, site, site_fields);
fields!(SiteSummary: is_unwell, sentences);
fields!(BackupAge: good_at, overdue_at);
fields!(ClockReport: ahead_millis, used_ahead_seconds, sweep_ahead_seconds, swept_ahead_seconds);

impl ClientHello {
    pub fn encode(&self, request_id: u32, out: &mut Vec<u8>) {
        let name = &self.client_name[..self.client_name.floor_char_boundary(CLIENT_NAME_BYTES_MAX)];
        let frame = begin_frame(out, Opcode::Hello, request_id);
        out.extend_from_slice(&[self.version_min, self.version_max]);
        out.extend_from_slice(&self.wanted_shard.map_or(SHARD_ANY, |shard| shard.0).to_le_bytes());
        let login = self.login.as_ref().map(|HelloLogin { user, password }| format!("{user}:{password}"));
        let mechanism = if login.is_some() { MECHANISM_PASSWORD } else { MECHANISM_NONE };
        let login = login.unwrap_or_default();
        out.extend_from_slice(&[mechanism, name.len() as u8]);
        out.extend_from_slice(&(login.len() as u16).to_le_bytes());
        out.extend_from_slice(name.as_bytes());
        out.extend_from_slice(login.as_bytes());
        out.extend(self.needs_primary.then_some(NEEDS_PRIMARY));
        frame.finish(out);
    }

    pub fn decode(body: Bytes) -> Result<ClientHello, DecodeError> {
        let mut reader = Reader::new(body);
        let (version_min, version_max) = (reader.read("lowest version")?, reader.read("highest version")?);
        let shard = reader.read("wanted shard")?;
        let mechanism: u8 = reader.read("authentication mechanism")?;
        let name_bytes: u8 = reader.read("client name length")?;
        let login_bytes: u16 = reader.read("authentication length")?;
        let client_name = reader.text(name_bytes.into(), CLIENT_NAME_BYTES_MAX, "client name")?;
        let login = match mechanism {
            MECHANISM_NONE if login_bytes == 0 => None,
            MECHANISM_PASSWORD => {
                let login = reader.text(login_bytes.into(), LOGIN_BYTES_MAX, "login")?;
                Some(
                    HelloLogin::parse(&login)
                        .ok_or(DecodeError::BadValue { what: "login (missing colon)", found: 0 })?,
                )
            }
            found => return Err(DecodeError::BadValue { what: "authentication mechanism", found: found.into() }),
        };
        let wanted_shard = (shard != SHARD_ANY).then_some(ShardIndex(shard));
        let needs_primary = reader.read("needs primary").is_ok_and(|byte: u8| byte == NEEDS_PRIMARY);
        // Ignore any trailing bytes, because later versions may add fields.
        Ok(ClientHello { version_min, version_max, wanted_shard, client_name, login, needs_primary })
    }
}

impl ServerHello {
    pub fn encode(&self, request_id: u32, out: &mut Vec<u8>) {
        let frame = begin_frame(out, Opcode::HelloReply, request_id);
        out.extend_from_slice(&[self.version, 0]);
        self.shard.append(out);
        self.shards.append(out);
        out.extend_from_slice(&[0; 2]);
        self.node.append(out);
        self.cluster_id.append(out);
        self.clock.millis().append(out);
        self.limits.append(out);
        self.node_name.append(out);
        self.topology.append(out);
        if self.version >= 2 {
            let port = self.admin.as_ref().map_or(0, |admin| admin.client_port);
            self.admin.as_ref().map(|admin| Arc::clone(&admin.address)).append(out);
            port.append(out);
            self.troubles.append(out);
            self.extras.iter().for_each(|extras| extras.append(out));
        }
        frame.finish(out);
    }

    /// Decodes the body. Reserved fields are ignored.
    pub fn decode(body: Bytes) -> Result<ServerHello, DecodeError> {
        let mut reader = Reader::new(body);
        let version = reader.read("version")?;
        reader.bytes(1, "reserved byte")?;
        let (shard, shards) = (reader.read("shard")?, reader.read("shards")?);
        reader.bytes(2, "reserved field")?;
        let mut hello = ServerHello {
            version,
            shard,
            shards,
            node: reader.read("node")?,
            cluster_id: reader.read("cluster id")?,
            clock: Instant::from_millis(reader.read("clock")?),
            limits: reader.read("limits")?,
            node_name: reader.read("node name")?,
            topology: reader.read("topology")?,
            admin: None,
            troubles: Troubles::default(),
            extras: None,
        };
        if version >= 2 {
            let address: Option<Arc<str>> = reader.read("admin address")?;
            let client_port = reader.read("client port")?;
            hello.admin = address.map(|address| AdminPort { address, client_port });
            hello.troubles = reader.read("troubles")?;
            hello.extras = match reader.read("extras") {
                Ok(extras) => Some(extras),
                Err(DecodeError::Truncated { .. }) => None,
                Err(error) => return Err(error),
            };
        }
        Ok(hello)
    }

    /// True if the node, or a member that it knows of, is older than rondo 0.6.0. The reply of such a node ends early.
    /// A node of 0.6.0 reports a member of 0.4.0 or earlier by an offset of 0.
    pub fn is_too_old(&self) -> bool {
        self.extras.as_ref().is_none_or(|extras| extras.site_fields.since_offset < SINCE_OF_ALL_SITES)
    }
}
