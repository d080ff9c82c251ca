//! The kinds of ports on which a node accepts connections.

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum ListenerKind {
    Clients,
    Peers,
}

/// A port on which a node accepts connections.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Port {
    /// A port for binary protocol clients or for peers, where the first frame identifies the other side.
    Framed(ListenerKind),
    /// The port for Redis clients.
    Redis,
}
