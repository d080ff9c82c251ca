//! A question of a Redis client that visits all shards of the node, with the answers so far.

use std::sync::Arc;

use rondo_protocol::access::Principal;
use rondo_protocol::node::ShardIndex;
use rondo_protocol::ticket::Ticket;
use rondo_redis::InquiryTopic;

use crate::clients::stats::slow::SlowRequest;

#[derive(Debug)]
pub struct Inquiry {
    /// The shard that owns the client's connection.
    pub home: ShardIndex,
    pub(super) client: Ticket,
    /// The number of the command on its connection.
    pub(super) number: u32,
    pub(super) principal: Principal,
    /// The only user whose connections and requests are shown; `None` shows all.
    pub(super) only_user: Option<Arc<str>>,
    pub(super) topic: InquiryTopic,
    pub(super) lines: String,
    /// The latest slow requests, newest first.
    pub(super) slow: Vec<SlowRequest>,
}
