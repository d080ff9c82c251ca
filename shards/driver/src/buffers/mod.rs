//! The receive and send buffers of connections, for clients and peers alike.

pub(crate) mod link_queue;
pub(crate) mod outgoing;
pub(crate) mod receive_buffer;
