//! Commands and frames of a user who has a quota.

use core::time::Duration;

use bytes::BytesMut;
use rondo_protocol::limits::FRAME_BODY_BYTES_MAX;
use rondo_protocol::topology::{Quotas, UserQuota};
use rondo_protocol::trouble::Trouble;
use rondo_protocol::wire::hello::PROTOCOL_VERSION;
use rondo_protocol::wire::{BatchKind, ClientReply, decode_reply, encode_batch, next_frame};

use super::*;
use crate::clients::codec::Codec;
use crate::clients::limits::{QUOTA_TROUBLE_SECONDS, REDIS_QUOTA_WAIT_MAX};
use crate::clients::{ClientProtocol, Usage};

const TICK: Duration = Duration::from_millis(5);

impl World {
    fn limit(&mut self, quota: UserQuota) {
        let users = vec![UserQuota { name: "anonymous".to_owned(), ..quota }];
        self.copies.view.quotas = Quotas { users, keyspaces: Vec::new() }.into();
        self.clients.set_users(&self.copies.view, self.now.instant);
    }

    fn with_rates(requests_per_second: u64, bytes_per_second: u64) -> World {
        let mut world = World::new();
        world.limit(UserQuota { requests_per_second, bytes_per_second, ..UserQuota::default() });
        world
    }

    fn usage(&self) -> Usage {
        self.clients.user_totals()[0].1
    }

    /// Sends `lines`, and lets time pass until all are answered.
    fn ask_patiently(&mut self, lines: &str) -> String {
        let mut replies = self.ask(lines);
        while self.connection_has_work() {
            self.wait(TICK);
            replies = format!("{replies} {}", self.finish()).trim().to_owned();
        }
        replies
    }

    fn connection_has_work(&self) -> bool {
        self.clients.connections.all.get(self.client).is_some_and(Connection::has_work)
    }

    /// Sends a batch of the binary protocol until it is admitted. Each answer must admit all of its items or none.
    fn batch_patiently(&mut self, items: usize) {
        let connections = &mut self.clients.connections;
        let label = connections.label(ClientProtocol::Binary, None, "", self.now.instant);
        let binary = connections.all.insert(Connection::new(Codec::Binary { version: PROTOCOL_VERSION }, label));
        let redis = core::mem::replace(&mut self.client, binary);
        let get = |number| DataRequest::Get {
            key: ObjectKey::new(b"db1", format!("b{number}").as_bytes()).expect("it is short"),
            options: RequestOptions::default(),
        };
        let (gets, mut frame) = ((0..items).map(get).collect::<Vec<_>>(), Vec::new());
        encode_batch(1, BatchKind::Get, &RequestOptions::default(), &gets, &mut frame).expect("it fits a frame");
        loop {
            let refused_before = self.usage().over_quota;
            self.turn(&frame);
            self.turns();
            while !self.begun.is_empty() {
                self.answer(0);
            }
            let mut taken = BytesMut::from(self.clients.outgoing(binary));
            self.clients.sent(binary, taken.len(), self.now.instant);
            let reply = next_frame(&mut taken, FRAME_BODY_BYTES_MAX).expect("a frame").expect("it is whole");
            assert!(matches!(decode_reply(reply.header, reply.body), Ok(ClientReply::Batch(_))));
            match (self.usage().over_quota - refused_before) as usize {
                0 => break,
                refused => assert_eq!(refused, items),
            }
            self.wait(10 * TICK);
        }
        self.clients.close(binary, self.now.instant);
        self.client = redis;
    }
}

#[test]
fn any_mix_of_commands_and_batches_ends_well_at_the_rate_of_the_quota() {
    const QUOTA: u64 = 200;
    for seed in 1..=20u64 {
        let (mut world, mut state, mut expected) = (World::with_rates(QUOTA, 0), seed, 0);
        let mut below = |bound: u64| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (state >> 33) % bound
        };
        let began = world.now.instant;
        while expected < 25 * QUOTA {
            let most = [3, 30, 300][below(3) as usize];
            let count = 1 + below(most) as usize;
            let keys = || (0..count).map(|number| format!(" k{number}")).collect::<String>();
            let (lines, requests) = match below(7) {
                0 => (format!("MGET{}", keys()), count),
                1 => (vec!["INCR n"; count].join("\n"), count),
                2 => (vec!["GET n"; count].join("\n"), count),
                3 => (format!("MULTI\n{}EXEC", "INCR n\n".repeat(count)), count),
                4 => (format!("MULTI\nINCR n\nDEL{}\nEXEC", keys()), count + 1),
                5 => ("EVAL \"return redis.call('INCR', KEYS[1])\" 1 n".to_owned(), 1),
                _ => {
                    world.batch_patiently(count);
                    ("PING".to_owned(), count)
                }
            };
            let replies = world.ask_patiently(&lines);
            assert!(!replies.split(' ').any(|reply| reply.starts_with('-')), "seed {seed}: {replies}");
            expected += requests as u64;
            assert_eq!(world.usage().admitted(), expected, "seed {seed}: {lines}");
        }
        let rate = expected as f64 / (world.now.instant - began).as_secs_f64();
        assert!((0.8..1.2).contains(&(rate / QUOTA as f64)), "seed {seed}: {rate} requests a second");
    }
}

#[test]
fn joined_replies_and_rewritten_values_count_as_bytes() {
    let mut world = World::with_rates(0, 1 << 30);
    world.ask(&format!("SET page {0}\nHSET hash large {0}", "v".repeat(10_000)));
    for (lines, bytes) in [("GET page\nGET page\nGET page", 30_000), ("HINCRBY hash small 1", 10_000), ("INCR n", 0)] {
        let before = world.usage().bytes;
        world.ask(lines);
        assert!((bytes..bytes + 200).contains(&(world.usage().bytes - before)), "{lines}: {:?}", world.usage());
    }
}

#[test]
fn connections_continue_in_the_order_in_which_they_began_to_wait() {
    let mut world = World::with_rates(10, 0);
    world.ask("MGET a b c d e f g h i j k");
    for key in ["first", "second", "third"] {
        world.connect();
        world.send(&format!("GET {key}\n"));
        world.wait(TICK);
    }
    assert_eq!(world.begun_keys(), "");
    (0..100).for_each(|_| world.wait(TICK));
    assert_eq!((world.begun_keys().as_str(), world.usage().delayed), ("first second third", 3));
}

#[test]
fn a_wait_ends_at_its_limit_and_when_the_client_hangs_up() {
    let mut world = World::with_rates(1, 0);
    world.ask(&format!("MGET{}", " k".repeat(500)));
    let began = world.now.instant;
    assert!(world.ask_patiently("SET a 1").starts_with("-TRYAGAIN this user has exceeded its quota"));
    assert_eq!(world.now.instant - began, REDIS_QUOTA_WAIT_MAX);
    world.send("SET a 2\n");
    assert_eq!(world.clients.next(world.client), Next::Read, "only a read notices the end");
    world.clients.end_of_stream(world.client, world.now.instant);
    world.wait(TICK);
    assert!(world.begun.is_empty() && world.read().starts_with("-TRYAGAIN") && !world.clients.has_repeated());
}

#[test]
fn a_suspended_user_can_only_leave() {
    let mut world = World::new();
    world.limit(UserQuota { is_suspended: true, ..UserQuota::default() });
    for command in ["GET k", "PING", "INFO", "DBSIZE", "CLIENT LIST", "SCRIPT LOAD 'return 1'", "SELECT 7", "FLUSHDB"] {
        assert!(world.ask(command).starts_with("-NOPERM the user is suspended"), "{command}");
    }
    assert!(world.ask("MULTI\nSET k 1\nEXEC").starts_with("+OK +QUEUED -NOPERM"));
    assert!(world.created.is_empty() && world.keys.is_empty());
    assert_eq!(world.ask("QUIT"), "+OK");
}

#[test]
fn waits_and_failures_are_troubles_for_some_seconds() {
    let mut world = World::with_rates(10, 0);
    let troubles = |world: &mut World| {
        world.wait(Duration::from_secs(1));
        world.clients.end_second(world.now.instant);
        world.clients.troubles().iter().collect::<Vec<_>>()
    };
    world.ask("GET a");
    assert_eq!(troubles(&mut world), []);
    world.send("GET a\nGET b\n");
    (0..2).for_each(|_| world.refuse(0, Refusal::NotEnoughReplicas));
    world.ask_patiently(&["INCR n"; 12].join("\n"));
    assert_eq!(troubles(&mut world), [Trouble::RequestsFail, Trouble::Throttled]);
    let later: Vec<_> = (0..QUOTA_TROUBLE_SECONDS).map(|_| troubles(&mut world).len()).collect();
    assert_eq!(later, [2, 2, 1, 1, 1, 1, 1, 1, 1, 0]);
}
