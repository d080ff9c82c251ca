//! Reads the request stream of a gRPC reflection call.
//!
//! The reflection service reads the next request only after its client has consumed the last response. HTTP/2 would
//! buffer the other requests in the meantime, up to its window size. A separate task therefore reads them as they
//! arrive, up to a byte limit for the whole call.

use std::convert::Infallible;
use std::sync::Arc;

use axum::body::Body;
use bytes::Bytes;
use futures_lite::{StreamExt, stream};
use tokio::sync::mpsc;

use crate::api::{Incoming, Rest};
use crate::limits::GRPC_REFLECTION_BYTES_MAX;

/// Wraps the request body of a gRPC reflection call. The wrapped body ends when the call has received
/// `GRPC_REFLECTION_BYTES_MAX` bytes, or when the node stops. The reflection service then finishes the call, and client
/// tools start a new one.
pub(super) fn questions(rest: &Arc<Rest>, mut body: Incoming) -> Body {
    let ((sender, mut receiver), rest) = (mpsc::unbounded_channel(), Arc::clone(rest));
    tokio::spawn(async move {
        let forward = async {
            let mut bytes = 0;
            while let Some(Ok(data)) = body.next_data().await {
                bytes += size_of::<Bytes>() + data.len();
                // Copy the data, because a slice would keep the connection's receive buffer in memory.
                if GRPC_REFLECTION_BYTES_MAX < bytes || sender.send(Bytes::copy_from_slice(&data)).is_err() {
                    break;
                }
            }
        };
        tokio::select! {
            () = forward => {}
            () = rest.stopping() => {}
            () = sender.closed() => {}
        }
    });
    Body::from_stream(stream::poll_fn(move |cx| receiver.poll_recv(cx)).map(Ok::<_, Infallible>))
}
