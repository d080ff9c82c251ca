//! The kinds of request that a connection sends.

use std::net::SocketAddr;
use std::sync::Arc;

use rondo_wire::key_list::KeyQuery;
use rondo_wire::lateness::Awaited;
use rondo_wire::message::BatchKind;
use rondo_wire::message::client_message::batch_item_bytes;
use rondo_wire::message::request::{DataRequest, RequestOptions};
use rondo_wire::watch::FollowerQuery;

use crate::sent_frames::{FrameId, SentFrames};
use crate::session::RequestId;

/// A request that a connection can send.
#[derive(Clone, Debug)]
pub(crate) enum Ask {
    Data { request: DataRequest, sent_frames: Option<SentFrames> },
    Batch { kind: BatchKind, options: RequestOptions, items: Arc<[DataRequest]>, sent_frames: Option<SentFrames> },
    Keys(KeyQuery),
    Watch(FollowerQuery),
    Ping,
    Topology,
}

impl Ask {
    /// How soon the answer is due; `None` for a long poll. Batches and listings may take as long as writes.
    pub(super) fn awaited(&self) -> Option<Awaited> {
        match self {
            Ask::Data { request: DataRequest::Get { .. }, .. } | Ask::Watch(FollowerQuery::Read(_)) | Ask::Ping => {
                Some(Awaited::Get)
            }
            Ask::Data { .. } | Ask::Batch { .. } | Ask::Keys(_) | Ask::Topology => Some(Awaited::Write),
            Ask::Watch(FollowerQuery::Changes(_)) => None,
        }
    }

    /// The bytes of the keys, values and contexts that the request holds.
    pub(super) fn bytes(&self) -> usize {
        match self {
            Ask::Data { request, .. } => batch_item_bytes(request),
            Ask::Batch { items, .. } => items.iter().map(batch_item_bytes).sum(),
            Ask::Keys(_) | Ask::Watch(_) | Ask::Ping | Ask::Topology => 0,
        }
    }

    /// Records the frame in which the request is sent, if its caller wants that.
    pub(super) fn on_sent(&self, from: SocketAddr, id: RequestId) {
        if let Ask::Data { sent_frames: Some(sent), .. } | Ask::Batch { sent_frames: Some(sent), .. } = self {
            sent.record(FrameId::new(from, id.0));
        }
    }
}
