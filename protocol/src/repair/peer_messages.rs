//! Dispatches the peers' messages about repair and hinted handoff.

use super::store_scan::PeerAsk;
use super::{hints, pull, store_scan};
use crate::node::PeerShard;
use crate::operations::in_flight::InFlight;
use crate::replica::peer_request::PeerRequest;
use crate::shard_state::context::Context;
use crate::wire::peer::PeerMessage;

pub(crate) fn deliver(
    peer: PeerShard,
    epoch: u64,
    message: PeerMessage,
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    let question = |ticket| PeerRequest { peer, ticket, epoch };
    let from = (peer, epoch);
    match message {
        PeerMessage::Compare { ticket, group, parts, reads_store } => {
            store_scan::asked(question(ticket), group, PeerAsk::Compare { parts, reads_store }, operations, cx);
        }
        PeerMessage::Want { ticket, group, wanted, objects_max } => {
            store_scan::asked(question(ticket), group, PeerAsk::Want(wanted, objects_max), operations, cx);
        }
        PeerMessage::Compared { ticket, source_state, summaries } => {
            pull::compared(ticket, from, source_state, summaries, operations, cx);
        }
        PeerMessage::Objects { ticket, source_state, left, objects, unknown, lsns } => {
            pull::on_objects(ticket, from, (*source_state, left), (objects, lsns, unknown), operations, cx);
        }
        PeerMessage::WantChanges { ticket, group, ask } => {
            store_scan::asked(question(ticket), group, PeerAsk::Changes(*ask), operations, cx);
        }
        PeerMessage::Changes { ticket, source_state, answer } => {
            pull::on_changes(ticket, from, source_state, *answer, operations, cx);
        }
        PeerMessage::WantStart { ticket, group } => {
            store_scan::asked(question(ticket), group, PeerAsk::Start, operations, cx)
        }
        PeerMessage::Start { ticket, source_state, offer } => {
            pull::on_start(ticket, from, source_state, *offer, operations, cx);
        }
        PeerMessage::WantPage { ticket, group, ask } => {
            store_scan::asked(question(ticket), group, PeerAsk::Page(*ask), operations, cx);
        }
        PeerMessage::Page { ticket, source_state, page } => {
            pull::on_page(ticket, from, source_state, *page, operations, cx)
        }
        PeerMessage::WantScanStatus { ticket, group } => {
            store_scan::send_status(question(ticket), group, operations, cx)
        }
        PeerMessage::ScanStatus { ticket, working } => pull::on_status(ticket, peer, working, operations, cx),
        PeerMessage::PullRefused { ticket, refusal } => pull::refused(ticket, peer, refusal, operations, cx),
        PeerMessage::HintsHeld { group, .. } => hints::on_offer(peer, group, cx),
        PeerMessage::Alive { .. } => pull::on_heartbeat(peer, cx),
        PeerMessage::Missed => pull::on_missed(peer, cx),
        PeerMessage::HintsTaken { group, mark } => {
            hints::handed_over(peer.node, group, mark, operations, cx);
        }
        _ => {}
    }
    super::proceed(operations, cx);
}
