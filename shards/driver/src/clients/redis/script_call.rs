//! A run of a script, as it travels to the interpreter's thread and back.

use std::sync::Arc;

use rondo_protocol::node::ShardIndex;
use rondo_protocol::ticket::Ticket;
use rondo_redis::{KeyState, Protocol, ScriptKey, ScriptTask};

/// A request to the interpreter to run a script. After the run, the same value is passed to
/// [`Clients::answer_script`](crate::clients::Clients::answer_script).
#[derive(Debug)]
pub struct ScriptCall {
    /// The shard that owns the client's connection.
    pub home: ShardIndex,
    pub task: Arc<ScriptTask>,
    /// The key and its content, which the interpreter modifies.
    pub key: ScriptKey,
    pub protocol: Protocol,
    pub(super) client: Ticket,
    /// The content of the key when the script begins.
    pub(super) before: KeyState,
    /// The bytes charged for this script to the shard's memory limit for requests in progress.
    pub(super) bytes: usize,
}
