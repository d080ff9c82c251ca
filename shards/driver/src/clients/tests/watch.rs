//! The requests of watches on a connection.

use rondo_protocol::watch::feed::{FeedProgress, FeedStatus};
use rondo_protocol::watch::{ChangesFilter, ChangesOutcome, ChangesQuery, ChangesReply};

use super::*;

fn changes_frame(request_id: u32) -> Vec<u8> {
    let (keys, mut frame) = (vec![get().key().clone()], Vec::new());
    ChangesQuery { epoch: 1, wait: Duration::from_secs(10), position: Bytes::new(), filter: ChangesFilter::Keys(keys) }
        .encode(request_id, &mut frame);
    frame
}

#[test]
fn waiting_requests_hold_no_request_memory_and_delay_no_get() {
    let mut harness = Harness::new(1);
    let (client, now) = (harness.connect(), Now { instant: harness.now, wall: Hlc(0) });
    harness.clients.receive(client, &(1..=100).flat_map(changes_frame).collect::<Vec<u8>>(), harness.now);
    let mut origins = Vec::new();
    while let Some(ClientWork::Changes(request)) = harness.clients.next_request(client, now, &mut Elsewhere) {
        origins.push(request.origin);
    }
    assert_eq!((origins.len(), harness.clients.calls(), harness.clients.connections.request_bytes), (100, 0, 0));
    assert_eq!(harness.turn(client, &frame(200, &get())), 1);
    assert_eq!(harness.answered_ids(client), [200]);

    origins
        .iter()
        .for_each(|origin| harness.clients.answer_changes(*origin, &ChangesOutcome::TooManyWatches, harness.now));
    assert!(harness.answered_ids(client).into_iter().eq(1..=100));
    harness.assert_idle();
}

#[test]
fn a_feed_with_further_pages_rests_while_others_share_a_congested_shard() {
    for (status, next) in [(FeedStatus::Partial, Next::Room), (FeedStatus::Complete, Next::Read)] {
        let mut harness = Harness::new(1);
        let (client, other, now) = (harness.connect(), harness.connect(), Now { instant: harness.now, wall: Hlc(0) });
        harness.clients.set_congested(true);
        harness.turn(other, &frame(1, &get()));
        harness.clients.receive(client, &changes_frame(2), harness.now);
        let Some(ClientWork::Changes(request)) = harness.clients.next_request(client, now, &mut Elsewhere) else {
            panic!("the request has not begun")
        };
        assert_eq!(harness.process(client), 0);
        let feed = Some(FeedProgress { status, watermark: Hlc(0) });
        let reply = ChangesReply { epoch: 1, is_moving: false, position: Bytes::new(), notifications: vec![], feed };
        harness.clients.answer_changes(request.origin, &ChangesOutcome::Reply(Box::new(reply)), harness.now);
        assert_eq!(harness.clients.next(client), next);
    }
}

#[test]
fn the_opcodes_of_watches_are_unknown_before_version_3() {
    let mut harness = Harness::new(1);
    let client = harness.connect();
    harness.clients.connections.all.get_mut(client).expect("it is there").codec = Codec::Binary { version: 2 };
    let watch_get = DataRequest::WatchGet { key: get().key().clone(), options: RequestOptions::default() };
    for frame in [changes_frame(1), frame(2, &watch_get)] {
        assert_eq!(harness.turn(client, &frame), 0);
        let ClientReply::Error(error) = harness.reply_of(client) else { panic!("no error") };
        assert_eq!((error.code, error.ends_connection), (ErrorCode::UnknownOpcode, false));
    }
    harness.assert_idle();
}
