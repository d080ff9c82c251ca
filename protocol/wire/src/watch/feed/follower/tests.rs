//! Tests of the follower of a feed against scripted replies.

use bytes::Bytes;

use super::*;
use crate::limits::{FEED_REPLY_BYTES_MIN, WATCH_READ_SLOW_AFTER};
use crate::message::reply::Receipt;
use crate::ring::{RingNode, VNodeBits};
use crate::watch::feed::signature::signed;
use crate::watch::feed::{FeedFilter, FeedProgress, FeedResume, FeedStart};
use crate::watch::{ChangesFilter, ChangesQuery, FollowerQuery, StateIdentity};

const NODES: [&str; 3] = ["a", "b", "c"];

/// A follower, and its requests without a reply.
struct Harness {
    follower: FeedFollower,
    open: Vec<FollowerRequest>,
    now: Instant,
}

fn second(number: u64) -> Hlc {
    Hlc::from_millis(1000 * number)
}

fn filter_of(request: &FollowerRequest) -> Option<&FeedFilter> {
    match &request.query {
        FollowerQuery::Changes(ChangesQuery { filter: ChangesFilter::Feed(filter), .. }) => Some(filter),
        FollowerQuery::Changes(_) | FollowerQuery::Read(_) => None,
    }
}

fn start_of(request: &FollowerRequest) -> Option<FeedStart> {
    filter_of(request).map(|filter| filter.start)
}

impl Harness {
    fn new(beginning: FeedBeginning, memory_bytes: usize, names: &[&str]) -> Harness {
        let tokens = FeedSelection::slice(0, 1).expect("the whole ring");
        let selection = FeedSelection { keyspace: "default".into(), prefix: Bytes::new(), tokens };
        let times = (Duration::from_secs(1), Duration::from_secs(5));
        let follower = FeedFollower::new(selection, beginning, times, memory_bytes);
        let mut harness = Harness { follower, open: Vec::new(), now: Instant::from_millis(1) };
        harness.route(1, names);
        harness
    }

    /// A follower whose three members have sent their first watermark, 100.
    fn started(beginning: FeedBeginning) -> Harness {
        let mut harness = Harness::new(beginning, 1 << 30, &NODES);
        NODES.into_iter().for_each(|node| harness.reply((node, false), FeedStatus::Complete, 100, None));
        harness
    }

    fn route(&mut self, epoch: u64, names: &[&str]) {
        let nodes = names.iter().map(|name| RingNode::new(name, name)).collect();
        let ring =
            &Ring::lay_out(VNodeBits::new(if names.len() <= 16 { 4 } else { 8 }).expect("a number of bits"), nodes)
                .expect("a ring");
        self.follower
            .route(FeedRoute { cluster_id: 1, epoch, ring, copies: 3 }, |_| NonZeroU16::MIN)
            .expect("it is new");
        self.open.clear();
        self.pass(Duration::ZERO);
    }

    fn pass(&mut self, time: Duration) {
        self.now = self.now + time;
        self.open.extend(self.follower.take_requests(self.now));
    }

    fn take(&mut self, node: &str, is_meant: impl Fn(Option<FeedStart>) -> bool) -> FollowerRequest {
        let index = self.open.iter().position(|open| open.to.node == NodeId::of_name(node) && is_meant(start_of(open)));
        self.open.remove(index.unwrap_or_else(|| panic!("{node}: {:?}", self.open)))
    }

    fn take_stream(&mut self, (node, is_listing): (&str, bool)) -> FollowerRequestId {
        self.take(node, |start| start.is_some_and(|start| (start == FeedStart::Listing) == is_listing)).id
    }

    /// Replies with a watermark, and perhaps a digest of the key `k`.
    fn reply(&mut self, stream: (&str, bool), status: FeedStatus, watermark: u64, digest: Option<u64>) {
        let notifications = digest.map(|digest| Notification { key: "k".into(), digest }).into_iter().collect();
        let (epoch, feed) = (self.follower.routed.epoch, Some(FeedProgress { status, watermark: second(watermark) }));
        let id = self.take_stream(stream);
        self.follower
            .on_changes(id, &ChangesReply { epoch, is_moving: false, position: "p".into(), notifications, feed });
        self.pass(Duration::ZERO);
    }

    fn answer(&mut self, node: &str, digest: u64) -> bool {
        let identity = StateIdentity { digest, live_digest: digest, ..StateIdentity::default() };
        let answer = DataAnswer::Found {
            receipt: Receipt::default(),
            context: Bytes::new(),
            values: Vec::new(),
            expires_at: None,
        };
        let id = self.take(node, |start| start.is_none()).id;
        let is_accepted = self.follower.on_read(id, WatchedAnswer { identity, answer }, self.now);
        self.pass(Duration::ZERO);
        is_accepted
    }

    fn reads(&self) -> usize {
        self.open.iter().filter(|request| start_of(request).is_none()).count()
    }

    /// The events after a pause. A cursor is shown as the seconds of its floor and of the member `a`.
    fn events(&mut self) -> Vec<String> {
        self.now = self.now + FEED_PROGRESS_INTERVAL;
        let times = |cursor: FeedCursor| {
            [cursor.floor, cursor.watermark_of(NodeId::of_name("a"))].map(|mark| mark.time.millis() / 1000)
        };
        let word = |event| match event {
            FeedFollowerEvent::Key { .. } => "key".to_owned(),
            FeedFollowerEvent::Listing(_) => "listing".to_owned(),
            FeedFollowerEvent::Loaded(cursor) => format!("loaded {:?}", times(cursor)),
            FeedFollowerEvent::Progress { cursor, .. } => format!("{:?}", times(cursor)),
            other => format!("{other:?}"),
        };
        core::iter::from_fn(|| self.follower.next_event(self.now)).map(word).collect()
    }
}

#[test]
fn a_cursor_passes_a_notification_only_after_its_event_and_three_replicas_cause_one_read() {
    let mut harness = Harness::started(FeedBeginning::Now);
    assert_eq!(harness.events(), ["[100, 100]"]);
    NODES.into_iter().for_each(|node| harness.reply((node, false), FeedStatus::Complete, 110, Some(7)));
    harness.reply(("a", false), FeedStatus::Complete, 120, None);
    assert_eq!((harness.reads(), harness.events()), (1, Vec::new()));
    assert!(harness.answer("a", 7));
    assert_eq!((harness.reads(), harness.events()), (0, vec!["key".to_owned(), "[110, 120]".to_owned()]));
}

#[test]
fn a_slow_read_is_overtaken_and_its_late_result_is_void() {
    let mut harness = Harness::started(FeedBeginning::Now);
    harness.reply(("a", false), FeedStatus::Complete, 110, Some(7));
    harness.reply(("b", false), FeedStatus::Complete, 110, Some(8));
    assert_eq!(harness.reads(), 1);
    harness.pass(WATCH_READ_SLOW_AFTER);
    assert!(harness.answer("b", 8) && !harness.answer("a", 7));
    assert!(harness.answer("a", 8), "the other digest is read again");
    assert_eq!(harness.events(), ["key", "[100, 110]"]);
}

#[test]
fn a_listing_ends_without_one_failing_member_but_not_without_two() {
    let mut harness = Harness::started(FeedBeginning::Listing);
    harness.reply(("a", true), FeedStatus::Complete, 0, Some(0));
    for node in ["b", "c"] {
        let id = harness.take_stream((node, true));
        harness.follower.on_failure(id, FollowerFailure::Transient, harness.now);
    }
    assert!(harness.answer("a", 7));
    assert_eq!(harness.events(), ["Reset", "key"]);
    harness.pass(Duration::ZERO);
    harness.reply(("b", true), FeedStatus::Complete, 0, Some(0));
    assert_eq!(harness.events(), ["loaded [100, 100]", "[100, 100]"]);
}

#[test]
fn a_removed_member_holds_the_floor_and_a_new_one_begins_there_until_all_have_answered_in_the_new_epoch() {
    let mut harness = Harness::started(FeedBeginning::Now);
    ["a", "b"].into_iter().for_each(|node| harness.reply((node, false), FeedStatus::Complete, 200, None));
    harness.route(2, &["a", "b", "d"]);
    let resume_at = |time| FeedResume { watermark: Watermark { epoch: 1, time: second(time) }, floor: second(100) };
    let starts: Vec<FeedStart> = harness.open.iter().filter_map(start_of).collect();
    assert_eq!(
        [200, 100].map(|time| starts.iter().filter(|start| **start == FeedStart::After(resume_at(time))).count()),
        [2, 1]
    );
    ["a", "d"].into_iter().for_each(|node| harness.reply((node, false), FeedStatus::Complete, 300, None));
    assert_eq!(harness.events(), ["[100, 300]"]);
    harness.reply(("b", false), FeedStatus::Complete, 290, None);
    assert_eq!(harness.events(), ["[290, 300]"]);
}

#[test]
fn a_scan_outlasts_ring_changes_and_the_next_one_begins_at_its_time_and_epoch() {
    let request_to_a = |harness: &Harness| {
        let request = harness.open.iter().find(|open| open.to.node == NodeId::of_name("a")).expect("one is open");
        let (FollowerQuery::Changes(query), Some(FeedStart::After(resume))) = (&request.query, start_of(request))
        else {
            panic!("{request:?}");
        };
        (!query.position.is_empty(), resume.watermark.epoch, resume.watermark.time)
    };
    let mut harness = Harness::started(FeedBeginning::Now);
    harness.route(2, &["a", "b", "d"]);
    assert_eq!(request_to_a(&harness), (false, 1, second(100)));
    for (epoch, third) in [(3, "e"), (4, "f")] {
        harness.reply(("a", false), FeedStatus::Partial, 0, None);
        harness.route(epoch, &["a", "b", third]);
        assert_eq!(request_to_a(&harness), (true, 1, second(100)));
    }
    harness.reply(("a", false), FeedStatus::Partial, 200, None);
    assert_eq!(request_to_a(&harness), (false, 2, second(200)));
    ["b", "f"].into_iter().for_each(|node| harness.reply((node, false), FeedStatus::Complete, 300, None));
    assert_eq!(harness.events(), ["[100, 200]"], "the floor waits for the virtual nodes that `a` has gained");
    harness.reply(("a", false), FeedStatus::Complete, 300, None);
    assert_eq!(harness.events(), ["[300, 300]"]);
}

#[test]
fn a_feed_starts_when_the_last_member_that_it_waits_for_leaves() {
    let mut harness = Harness::new(FeedBeginning::Now, 1 << 30, &["a", "b", "c", "d"]);
    NODES.into_iter().for_each(|node| harness.reply((node, false), FeedStatus::Complete, 100, None));
    assert_eq!(harness.events(), [""; 0]);
    harness.route(2, &NODES);
    assert_eq!((harness.events(), harness.open.len()), (vec!["[100, 100]".to_owned()], NODES.len()));
}

#[test]
fn after_an_expired_cursor_a_known_state_is_an_event_again() {
    let mut harness = Harness::started(FeedBeginning::Now);
    harness.reply(("a", false), FeedStatus::Complete, 110, Some(7));
    assert!(harness.answer("a", 7));
    harness.open.retain(|request| request.to.node == NodeId::of_name("b"));
    harness.reply(("b", false), FeedStatus::Expired, 0, None);
    NODES.into_iter().for_each(|node| harness.reply((node, false), FeedStatus::Complete, 900, None));
    NODES.into_iter().for_each(|node| harness.reply((node, true), FeedStatus::Complete, 0, Some(0)));
    assert!(harness.answer("a", 7));
    assert_eq!(harness.events(), ["key", "Reset", "key", "loaded [900, 900]", "[900, 900]"]);
}

#[test]
fn a_listing_resumes_at_the_token_that_a_majority_has_delivered() {
    let mut harness = Harness::started(FeedBeginning::Listing);
    ["a", "b"].into_iter().for_each(|node| harness.reply((node, true), FeedStatus::Partial, 0, Some(0)));
    assert_eq!(harness.events(), ["Reset"], "the key is not read yet");
    assert!(harness.answer("a", 7));
    let events: Vec<_> = core::iter::from_fn(|| harness.follower.next_event(harness.now)).collect();
    let [FeedFollowerEvent::Key { key, .. }, FeedFollowerEvent::Listing(cursor)] = &events[..] else {
        panic!("{events:?}")
    };

    let mut resumed = Harness::new(FeedBeginning::Cursor(cursor.clone()), 1 << 30, &NODES);
    let listings = resumed.open.iter().filter_map(filter_of).filter(|filter| filter.start == FeedStart::Listing);
    assert_eq!(listings.map(|filter| filter.selection.tokens.first).collect::<Vec<_>>(), [key.token(); 3]);
    NODES.into_iter().for_each(|node| resumed.reply((node, true), FeedStatus::Complete, 0, None));
    assert_eq!(resumed.events(), [""; 0], "the cursor may have expired");
    NODES.into_iter().for_each(|node| resumed.reply((node, false), FeedStatus::Complete, 200, None));
    assert_eq!(resumed.events(), ["loaded [200, 200]", "[200, 200]"]);
}

#[test]
fn a_resumed_feed_reports_no_progress_until_the_shard_of_its_latest_watermark_has_confirmed_it() {
    let latest = signed(second(150), PeerShard { node: NodeId::of_name("c"), shard: ShardIndex(0) });
    let mut earlier = Harness::started(FeedBeginning::Now);
    earlier.follower.latest = Some(latest);
    for (status, event) in [(FeedStatus::Partial, "[100, 200]"), (FeedStatus::Expired, "Reset")] {
        let mut harness = Harness::new(FeedBeginning::Cursor(earlier.follower.cursor()), 1 << 30, &NODES);
        let shows_latest = |start| matches!(start, FeedStart::After(resume) if resume.watermark.time == latest);
        assert_eq!(harness.open.iter().filter_map(start_of).filter(|start| shows_latest(*start)).count(), 1);
        ["a", "b"].into_iter().for_each(|node| harness.reply((node, false), FeedStatus::Complete, 200, None));
        assert_eq!((harness.events(), harness.follower.cursor().latest()), (Vec::new(), Some(latest)));
        harness.reply(("c", false), status, 300, None);
        assert_eq!(harness.events(), [event], "the reply does not advance the stream");
    }
}

#[test]
fn a_feed_lists_again_in_a_cluster_that_is_back_at_an_earlier_epoch() {
    let mut harness = Harness::started(FeedBeginning::Now);
    harness.route(5, &NODES);
    harness.follower.start_over();
    harness.route(2, &NODES);
    NODES.into_iter().for_each(|node| harness.reply((node, false), FeedStatus::Complete, 50, None));
    NODES.into_iter().for_each(|node| harness.reply((node, true), FeedStatus::Complete, 0, None));
    assert_eq!(harness.events(), ["Reset", "loaded [50, 50]", "[50, 50]"]);
}

#[test]
fn the_replies_of_240_shards_fit_into_the_memory_and_each_shard_gets_its_turn() {
    const MEMORY_BYTES: usize = 256 * 1024;
    let names: Vec<String> = (0..240).map(|number| format!("n{number}")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let mut harness = Harness::new(FeedBeginning::Now, MEMORY_BYTES, &names);
    names.iter().for_each(|node| harness.reply((node, false), FeedStatus::Complete, 100, None));
    names.iter().for_each(|node| harness.reply((node, false), FeedStatus::Partial, 0, None));
    let mut served = BTreeSet::new();
    for _ in &names {
        let sizes = || harness.open.iter().filter_map(filter_of).map(|filter| filter.bytes_max as usize);
        assert!(sizes().sum::<usize>() <= MEMORY_BYTES / 2 && sizes().all(|bytes| bytes == FEED_REPLY_BYTES_MIN));
        let node = names.iter().find(|name| NodeId::of_name(name) == harness.open[0].to.node).expect("a member");
        assert!(served.insert(node), "{node} has a second turn before the others");
        harness.reply((node, false), FeedStatus::Partial, 0, None);
    }
}
