//! The queue that passes the first uses of Redis databases from the shards to the record of commands.

use std::net::SocketAddr;
use std::sync::Arc;

use flume::{Receiver, Sender};

use crate::limits::FIRST_USES_MAX;

/// A Redis client's first use of a database, which creates its keyspace.
#[derive(Clone, Debug)]
pub struct FirstUse {
    pub keyspace: String,
    pub user: Arc<str>,
    pub from: Option<SocketAddr>,
}

/// The first uses that are not on the record of commands yet.
#[derive(Debug)]
pub(crate) struct FirstUses(Sender<FirstUse>, Receiver<FirstUse>);

impl Default for FirstUses {
    fn default() -> FirstUses {
        let (sender, receiver) = flume::bounded(FIRST_USES_MAX);
        FirstUses(sender, receiver)
    }
}

impl FirstUses {
    pub(crate) fn note(&self, first_use: FirstUse) {
        // If the queue is full, many clients are using the same few databases, and the first of them are in it.
        let _ = self.0.try_send(first_use);
    }

    pub(crate) fn take(&self) -> Vec<FirstUse> {
        self.1.try_iter().collect()
    }
}
