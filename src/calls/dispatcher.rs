//! Takes all calls of other members, and gives each one to the thread of its handler.

use std::io;
use std::sync::Arc;

use axum::http::StatusCode;
use flume::Sender;
use rondo_shards::{CallAnswer, IncomingCall, Node};
use serde_json::{Value, json};

use super::json::Answered;
use super::{CallKind, binary, json};
use crate::insight::Insight;
use crate::jobs::Jobs;
use crate::key_watch::KeyReport;
use crate::limits::CALLS_WAITING_FOR_THREAD_MAX;
use crate::standby::{self, FollowerCall, FollowerHandler};
use crate::supervisor::Lifecycle;

/// The parts of the node that answer the JSON calls.
pub(crate) struct CallServices {
    pub(crate) lifecycle: Arc<Lifecycle>,
    pub(crate) jobs: Arc<Jobs>,
    pub(crate) insight: Arc<Insight>,
}

/// The function that answers a kind of call. The variant selects its thread.
enum Handler {
    /// It may wait for a disk, for object storage or for the shards.
    Slow(SlowHandler),
    Follower(FollowerHandler),
    KeyCheck,
    /// The dispatcher gives an empty answer, which proves that the kind is known.
    Empty,
}

type SlowHandler = fn(&CallServices, &Value) -> Answered;

/// The queues of the threads that run handlers.
struct Dispatcher {
    slow: Sender<(IncomingCall, SlowHandler)>,
    follower: Sender<FollowerCall>,
    key_check: Sender<IncomingCall>,
}

fn handler_of(kind: CallKind) -> Handler {
    match kind {
        CallKind::Backup => Handler::Slow(|services, question| services.jobs.on_backup(question)),
        CallKind::ShowJob => Handler::Slow(|services, question| services.jobs.on_show_job(question)),
        CallKind::CancelJob => Handler::Slow(|services, question| services.jobs.on_cancel_job(question)),
        CallKind::Keys => Handler::Slow(|services, _| services.with_node(|node| Ok(json!(KeyReport::of(node))))),
        CallKind::CheckTarget => Handler::Slow(|services, question| services.jobs.on_check_target(question)),
        CallKind::BackupRecord => Handler::Slow(|services, question| services.jobs.on_backup_record(question)),
        CallKind::Prune => Handler::Slow(|services, question| services.jobs.on_prune(question)),
        CallKind::CheckVersion => Handler::Slow(|_, _| Ok(json!({}))),
        CallKind::Insight => {
            Handler::Slow(|services, question| services.with_node(|node| services.insight.answer_call(node, question)))
        }
        CallKind::BoundReport => Handler::Follower(standby::on_report),
        CallKind::OwnAnswer => Handler::Follower(|follower, _, now| Some(follower.own_answer(now))),
        CallKind::HasKeys => Handler::KeyCheck,
        CallKind::CheckStandbyVersion => Handler::Empty,
        CallKind::HoldMove => Handler::Slow(|services, question| services.jobs.on_hold_move(question)),
    }
}

/// Starts the threads that answer calls until the node has stopped. `follower` leads to the standby's thread.
pub(crate) fn start(services: CallServices, follower: Sender<FollowerCall>) -> io::Result<()> {
    let lifecycle = Arc::clone(&services.lifecycle);
    let Some(calls) = lifecycle.with_node(Node::calls) else { return Ok(()) };

    let (slow, slow_calls) = flume::bounded::<(IncomingCall, SlowHandler)>(CALLS_WAITING_FOR_THREAD_MAX);
    spawn("slow-calls", slow_calls, move |(call, handler)| {
        let answer = services.answer(&call.body, handler);
        services.lifecycle.with_node(|node| node.answer(&call, answer));
    })?;

    let (key_check, key_checks) = flume::bounded::<IncomingCall>(CALLS_WAITING_FOR_THREAD_MAX);
    let checked = Arc::clone(&lifecycle);
    spawn("key-check", key_checks, move |call| {
        checked.with_node(|node| {
            let has_keys = standby::has_keys(node).map(|has_keys| vec![u8::from(has_keys)]);
            node.answer(&call, binary::answer_of(has_keys));
        });
    })?;

    let dispatcher = Dispatcher { slow, follower, key_check };
    spawn("calls", calls, move |call| {
        lifecycle.with_node(|node| dispatcher.on_call(node, call));
    })
}

/// Spawns a thread that handles the items of `queue` until all its senders are dropped.
fn spawn<T: Send + 'static>(
    name: &str,
    queue: flume::Receiver<T>,
    handle: impl FnMut(T) + Send + 'static,
) -> io::Result<()> {
    std::thread::Builder::new().name(name.to_owned()).spawn(move || queue.into_iter().for_each(handle)).map(drop)
}

impl Dispatcher {
    fn on_call(&self, node: &Node, call: IncomingCall) {
        let Some(kind) = CallKind::of(call.kind) else { return node.answer(&call, unknown_kind()) };
        let queued = match handler_of(kind) {
            Handler::Slow(handler) => self.slow.try_send((call, handler)).map_err(|full| full.into_inner().0),
            Handler::Follower(handler) => {
                self.follower.try_send(FollowerCall { call, handler }).map_err(|full| full.into_inner().call)
            }
            Handler::KeyCheck => self.key_check.try_send(call).map_err(|full| full.into_inner()),
            Handler::Empty => return node.answer(&call, binary::answer_of(Ok(Vec::new()))),
        };
        if let Err(call) = queued {
            node.answer(&call, busy());
        }
    }
}

impl CallServices {
    fn answer(&self, body: &[u8], handler: SlowHandler) -> CallAnswer {
        json::answer_of(match serde_json::from_slice(body) {
            Ok(question) => handler(self, &question),
            Err(error) => Err((StatusCode::BAD_REQUEST, format!("the request is not valid JSON: {error}"))),
        })
    }

    fn with_node(&self, answer: impl FnOnce(&Node) -> Result<Value, String>) -> Answered {
        let answer = self.lifecycle.with_node(answer).unwrap_or_else(|| Err("the node is stopping".to_owned()));
        answer.map_err(|why| (StatusCode::SERVICE_UNAVAILABLE, why))
    }
}

fn unknown_kind() -> CallAnswer {
    let why = "that node runs a version of rondo that does not support this request: upgrade it";
    json::answer_of(Err((StatusCode::NOT_IMPLEMENTED, why.to_owned())))
}

fn busy() -> CallAnswer {
    json::answer_of(Err((StatusCode::SERVICE_UNAVAILABLE, "the node is busy with other calls".to_owned())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_keep_their_released_form() {
        assert_eq!(busy(), CallAnswer { status: 503, body: r#"{"error":"the node is busy with other calls"}"#.into() });
        assert_eq!(unknown_kind().status, 501);
    }

    #[test]
    fn the_calls_of_a_standby_do_not_wait_behind_slow_ones() {
        for kind in [CallKind::BoundReport, CallKind::OwnAnswer, CallKind::HasKeys, CallKind::CheckStandbyVersion] {
            assert!(!matches!(handler_of(kind), Handler::Slow(_)), "{kind:?}");
        }
    }
}
