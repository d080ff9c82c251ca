//! A client that lists keys page by page, through any node, during faults and ring changes. It first writes some
//! "lasting" keys, which never change. Each listing must contain each of them exactly once.

use core::time::Duration;

use bytes::Bytes;

use rondo_protocol::ClientRequest;
use rondo_protocol::access::Principal;
use rondo_protocol::key_list::{KeyCursor, KeyPage, KeyPageBuilder, KeyQuery};
use rondo_protocol::node::ShardIndex;
use rondo_protocol::now::Instant;
use rondo_protocol::ring::ObjectKey;
use rondo_protocol::ticket::Origin;
use rondo_protocol::wire::reply::DataReply;
use rondo_protocol::wire::request::{DataRequest, QuorumKind, RequestOptions};

use super::{Occurrence, ShardLife, World};
use crate::random::Random;
use crate::shard_event::ShardEvent;

const KEYSPACE: &[u8] = b"lww";
const LASTING_KEYS: usize = 24;
/// A fake shard index that marks replies to this client, which has no connection.
const HOME: ShardIndex = ShardIndex(u16::MAX - 2);
/// The timeout after which the client retries.
const PATIENCE: Duration = Duration::from_millis(400);

#[derive(Debug)]
pub(super) struct Lists {
    random: Random,
    /// How many of the lasting keys are stored.
    stored: usize,
    /// The number of the current request, which identifies its replies.
    question: u64,
    started: Instant,
    query: KeyQuery,
    /// The page that is being listed. Its rounds go to any members, and a round without an answer is repeated.
    page: Option<KeyPageBuilder>,
    /// How often each lasting key has appeared in the current listing.
    met: [u32; LASTING_KEYS],
    answers: Vec<DataReply>,
    awaited: usize,
    /// Whether a listing has completed after the faults ended, or cannot complete.
    has_ended: bool,
}

fn lasting_key(number: usize) -> ObjectKey {
    ObjectKey::new(KEYSPACE, format!("lasting-{number}").as_bytes()).expect("a short name")
}

impl Lists {
    pub(super) fn new(random: Random) -> Lists {
        let options = RequestOptions { quorum: QuorumKind::Strict, ..RequestOptions::default() };
        let (keyspace, cursor, prefix) = (Bytes::from_static(KEYSPACE), KeyCursor::START, Bytes::new());
        Lists {
            random,
            stored: 0,
            question: 0,
            started: Instant(0),
            query: KeyQuery { keyspace, options, cursor, prefix, keys_max: 1 },
            page: None,
            met: [0; LASTING_KEYS],
            answers: Vec::new(),
            awaited: 0,
            has_ended: false,
        }
    }
}

impl World {
    pub fn begin_lists(&mut self) {
        self.list_turn_in(Duration::from_millis(5));
    }

    fn list_turn_in(&mut self, time: Duration) {
        self.schedule.after(time, Occurrence::ListTurn { question: self.lists.question });
    }

    /// The client writes the next lasting key, or asks for the next page.
    pub(super) fn take_list_turn(&mut self, question: u64) {
        if self.lists.question != question || self.lists.has_ended {
            return;
        }
        let members = self.cluster.members();
        let seat = *self.lists.random.pick(&members);
        let now = self.now();
        let lists = &mut self.lists;
        lists.question += 1;
        lists.answers.clear();
        let requests = if lists.stored < LASTING_KEYS {
            let (key, options) = (lasting_key(lists.stored), lists.query.options);
            vec![DataRequest::Put { key, options, context: Bytes::new(), value: Bytes::from_static(b"lasts") }]
        } else {
            if lists.query.cursor == KeyCursor::START && lists.page.is_none() {
                (lists.started, lists.met) = (now, [0; LASTING_KEYS]);
            }
            lists.query.keys_max = lists.random.between(1, 12) as u16;
            let bits = self.cluster.founded().vnode_bits;
            let page = lists.page.get_or_insert_with(|| KeyPageBuilder::new(lists.query.clone(), now));
            page.requests(bits, self.cluster.shards(seat))
        };
        lists.awaited = requests.len();
        let (life, arrived) = (self.nodes[seat.0].life, self.nodes[seat.0].now(now).instant);
        for request in requests {
            let shard = self.cluster.owning_shard(seat, request.key());
            let origin = Origin(self.lists.question, u64::from(HOME.0));
            let request = ClientRequest { origin, principal: Principal::Anonymous, arrived, request };
            let to = ShardLife { seat, life, shard };
            self.schedule.after(Duration::from_micros(100), Occurrence::Shard(to, ShardEvent::Request(request)));
        }
        self.list_turn_in(PATIENCE);
    }

    /// Takes a reply that leaves a node. Returns false if it is not for this client.
    pub(super) fn answer_list(&mut self, origin: Origin, reply: &DataReply) -> bool {
        let is_ours = origin.1 == u64::from(HOME.0);
        if is_ours && self.lists.question == origin.0 {
            self.lists.answers.push(reply.clone());
            if self.lists.answers.len() == self.lists.awaited {
                self.on_list_reply();
            }
        }
        is_ours
    }

    fn on_list_reply(&mut self) {
        let answers = core::mem::take(&mut self.lists.answers);
        let now = self.now();
        let lists = &mut self.lists;
        match (answers.as_slice(), &mut lists.page) {
            ([DataReply::Stored { .. }], _) => lists.stored += 1,
            (_, Some(page)) => match page.on_answers(&answers, now) {
                Ok(Some(page)) => self.take_page(&page),
                Ok(None) => {}
                // The client retries the same page after its timeout.
                Err(_) => {
                    lists.page = None;
                    return;
                }
            },
            _ => return,
        }
        // The request is answered: cancel its timeout and schedule an earlier turn.
        self.lists.question += 1;
        self.list_turn_in(Duration::from_micros(200));
    }

    fn take_page(&mut self, page: &KeyPage) {
        let lists = &mut self.lists;
        for (number, met) in lists.met.iter_mut().enumerate() {
            let key = lasting_key(number);
            *met += page.keys.iter().filter(|listed| **listed == key).count() as u32;
        }
        (lists.query.cursor, lists.page) = (page.next, None);
        let (met, started) = (lists.met, lists.started);
        // Keys may be missing after a change of N, or after two nodes have lost their data at the same time.
        let may_lack = self.has_lost_majority || self.cluster.has_new_copies();
        let is_wrong = |met: &u32| 1 < *met || page.next.is_end() && *met == 0 && !may_lack;
        if met.iter().any(is_wrong) {
            let what = format!("the list from {started:?} to {:?} has the lasting keys so often: {met:?}", self.now());
            self.broken("lists", what);
        }
        if page.next.is_end() {
            self.coverage.lists += 1;
            self.lists.has_ended = !self.faults_on;
        }
    }
}
