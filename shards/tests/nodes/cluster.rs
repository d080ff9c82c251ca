//! Three nodes: quorums, changes of the ring, members that join, leave or move, and nodes of another cluster.

use core::num::NonZeroU16;
use core::ops::ControlFlow;
use core::time::Duration;
use std::fs;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

use rondo_protocol::limits::CALL_BODY_BYTES_MAX;
use rondo_protocol::topology::{Goal, Topology, TopologyChange};
use rondo_protocol::wire::DataAnswer;
use rondo_shards::{CallAnswer, CallFailure, FoundingCommand, Node, NodeConfig, Stopped};
use rondo_storage::ClusterKeys;
use rondo_test_common::raw::{RawClient, get, put, value_of};
use tempfile::{TempDir, tempdir};

use crate::world::{LONG, cluster_key, config, eventually, free_address};

const NAMES: [&str; 3] = ["a", "b", "c"];

pub(crate) struct Cluster {
    /// The address of each node for peers.
    peers: Vec<SocketAddr>,
    data: TempDir,
    pub(crate) nodes: Vec<Option<Node>>,
    cluster_keys: Option<ClusterKeys>,
}

impl Cluster {
    /// Starts three new nodes, and founds a cluster through one of them.
    fn start(shards: u16) -> Cluster {
        Cluster::start_with(shards, None)
    }

    /// The same with a cluster key of this digit, if there is one.
    pub(crate) fn start_with(shards: u16, key: Option<char>) -> Cluster {
        let (peers, data) = (NAMES.map(|_| free_address()).to_vec(), tempdir().expect("a temporary directory"));
        let cluster_keys = key.map(|digit| cluster_key(data.path(), digit));
        let mut cluster = Cluster { peers, data, nodes: Vec::new(), cluster_keys };
        let (commands, wanted) = flume::bounded::<FoundingCommand>(1);
        cluster.nodes = thread::scope(|scope| {
            let start = |place| {
                let (config, wanted) = (cluster.config(place, shards), wanted.clone());
                scope.spawn(move || Node::start_watched(config, &|_| ControlFlow::Continue(()), &wanted))
            };
            let starting = [0, 1, 2].map(start);
            eventually("all of them wait", || {
                let (command, outcome) = flume::bounded(1);
                commands.send(command).ok()?;
                outcome.recv_timeout(LONG).ok()?.ok()
            });
            starting.map(|node| Some(node.join().expect("no panic").expect("it starts"))).into()
        });
        cluster.await_links(2);
        cluster.await_whole();
        cluster
    }

    fn config(&self, place: usize, shards: u16) -> NodeConfig {
        let config = config(NAMES[place], self.peers[place], &self.peers, self.data.path(), shards);
        let Some(cluster_keys) = self.cluster_keys.clone() else { return config };
        // Few, because each virtual node is compared by itself.
        NodeConfig { cluster_keys: Some(cluster_keys), ..config }
    }

    /// Waits until no replica lacks data, because until then it does not answer.
    pub(crate) fn await_whole(&self) {
        for node in self.nodes.iter().flatten() {
            let is_whole = || node.status().shards.iter().all(|shard| shard.stats.vnodes_wounded == 0);
            eventually("nothing is missing", || is_whole().then_some(()));
        }
    }

    fn start_node(&mut self, place: usize) {
        self.nodes[place] = Some(Node::start(self.config(place, 1)).expect("it starts"));
    }

    /// Waits until every shard of every running node has links to `peers` others.
    fn await_links(&self, peers: usize) {
        for node in self.nodes.iter().flatten() {
            eventually("all links are up", || {
                let status = node.status();
                let linked = status.peers.iter().filter(|peer| peer.shards_linked == status.shards.len()).count();
                (linked == peers).then_some(())
            });
        }
    }

    fn client(&self, place: usize) -> RawClient {
        RawClient::greeted(self.nodes[place].as_ref().expect("it runs").status().listen)
    }

    pub(crate) fn stop_node(&mut self, place: usize) {
        self.nodes[place].take().expect("it runs").stop(LONG);
    }

    /// Stops these nodes, and starts them with new data directories.
    pub(crate) fn lose_disks(&mut self, places: &[usize]) {
        for &place in places {
            self.stop_node(place);
            fs::remove_dir_all(self.data.path().join(NAMES[place])).expect("removed");
        }
        let started = thread::scope(|scope| {
            let start = |place: &usize| {
                let config = self.config(*place, 1);
                scope.spawn(|| Node::start(config))
            };
            let starting: Vec<_> = places.iter().map(start).collect();
            starting.into_iter().map(|node| node.join().expect("no panic").expect("it is let in")).collect::<Vec<_>>()
        });
        places.iter().zip(started).for_each(|(place, node)| self.nodes[*place] = Some(node));
    }

    fn stop(mut self) {
        self.nodes.iter_mut().filter_map(Option::take).for_each(|node| assert!(node.stop(LONG).is_clean));
    }

    /// The same after keys have moved. A node that has handed over keys takes a new incarnation, so its stop is not
    /// clean.
    fn stop_after_moves(mut self) {
        for node in self.nodes.iter_mut().filter_map(Option::take) {
            let Stopped { cut_short, left, .. } = node.stop(LONG);
            assert_eq!((cut_short, left), (0, 0));
        }
    }
}

#[test]
fn a_quorum_write_can_be_read_from_every_node() {
    let cluster = Cluster::start(2);
    let mut clients = [0, 1, 2].map(|place| cluster.client(place));
    for number in 0..30 {
        let (name, value) = (format!("key-{number}"), format!("value-{number}"));
        let stored = clients[number % 3].ask(&put(&name, value.as_bytes()));
        assert!(matches!(stored, DataAnswer::Stored { receipt, .. } if receipt.answered >= 2), "{stored:?}");
        for client in &mut clients {
            assert_eq!(value_of(&client.ask(&get(&name))), Some(value.as_bytes()));
        }
    }
    let (_, hello) = RawClient::hello(cluster.nodes[0].as_ref().expect("it runs").status().listen, None);
    assert!(
        hello
            .topology
            .nodes
            .iter()
            .all(|node| node.up && node.shards == NonZeroU16::new(2) && node.client_addr.is_some())
    );
    cluster.stop();
}

#[test]
fn the_admin_sides_of_nodes_call_each_other() {
    let mut cluster = Cluster::start(2);
    let node = |place: usize| cluster.nodes[place].as_ref().expect("it runs");
    let ids = [0, 1, 2].map(|place| node(place).status().node);
    let call = |node: &Node, to: usize, body: &str, within: Duration| {
        node.call(ids[to], 7, body.into(), within).recv().expect("an end")
    };
    let ask = |to: usize, body: &str| call(node(0), to, body, LONG);
    thread::scope(|scope| {
        for place in [0, 1] {
            let (node, calls) = (node(place), node(place).calls());
            scope.spawn(move || {
                let call = calls.recv().expect("a call");
                let body = format!("{} {} {:?}", call.from(), call.kind, call.body);
                node.answer(&call, CallAnswer { status: 200, body: body.into() });
            });
            let answer = ask(place, "hello").expect("an answer");
            assert_eq!((answer.status, answer.body), (200, format!("{} 7 b\"hello\"", ids[0]).into()));
        }
    });
    assert_eq!(ask(1, &"x".repeat(CALL_BODY_BYTES_MAX + 1)), Err(CallFailure::TooLong));
    let unanswered = call(node(0), 1, "", Duration::from_millis(1));
    assert_eq!(unanswered, Err(CallFailure::NoAnswer));
    cluster.stop_node(2);
    let node = cluster.nodes[0].as_ref().expect("it runs");
    eventually("the absence is noticed", || {
        (call(node, 2, "", Duration::from_millis(100)) == Err(CallFailure::OutOfReach)).then_some(())
    });
    cluster.stop();
}

/// Changes the ring, and waits until the keys have moved.
fn change_ring(node: &Node, goal: impl Fn(&Topology) -> Goal) {
    let epoch = eventually("the keys begin to move", || {
        let topology = node.topology()?;
        node.change(TopologyChange::Begin { epoch: topology.epoch, goal: goal(&topology) })?.ok()
    });
    let is_over = || node.topology().filter(|topology| epoch < topology.epoch && topology.next.is_none());
    eventually("the keys have moved", is_over);
}

/// Distributes the keys to the members by these weights.
fn deal(cluster: &Cluster, weights: [u16; 4]) {
    change_ring(cluster.nodes[1].as_ref().expect("it runs"), |topology| {
        let goal = Goal { weights: weights.to_vec(), ..topology.standing() };
        Goal { steps: topology.plan(&goal, &vec![core::num::NonZeroU16::MIN; goal.weights.len()]).steps, ..goal }
    });
}

/// Assigns each virtual node to the next member.
fn turn_ring(cluster: &Cluster, place: usize) {
    change_ring(cluster.nodes[place].as_ref().expect("it runs"), |topology| {
        let owners = topology.owners.iter().map(|owner| (owner + 1) % topology.members.len() as u16);
        Goal { steps: vec![owners.collect()], ..topology.standing() }
    });
}

#[test]
fn a_ring_that_changes_under_load_loses_nothing_and_requests_go_on() {
    const TURNS: usize = 6;
    let cluster = Cluster::start(2);
    let told = AtomicU64::new(0);
    thread::scope(|scope| {
        scope.spawn(|| {
            for turn in 0..TURNS {
                turn_ring(&cluster, turn % 3);
                let seen = told.load(Ordering::Acquire);
                eventually("requests go on", || (told.load(Ordering::Acquire) > seen).then_some(()));
            }
            told.store(u64::MAX, Ordering::Release);
        });
        let mut clients = [0, 1, 2].map(|place| cluster.client(place));
        for number in 0.. {
            let (name, value) = (format!("key-{number}"), format!("value-{number}"));
            // Nodes with different epochs do not count each other's answers, and refuse at once.
            eventually("it is stored", || {
                let answer = clients[number % 3].ask(&put(&name, value.as_bytes()));
                matches!(answer, DataAnswer::Stored { .. }).then_some(())
            });
            let found = eventually("it can be read", || {
                let answer = clients[(number + 1) % 3].ask(&get(&name));
                (!matches!(answer, DataAnswer::Refused { .. })).then_some(answer)
            });
            assert_eq!(value_of(&found), Some(value.as_bytes()), "{found:?}");
            if told.fetch_update(Ordering::AcqRel, Ordering::Acquire, |told| told.checked_add(1)).is_err() {
                break;
            }
        }
    });
    let (_, hello) = RawClient::hello(cluster.nodes[0].as_ref().expect("it runs").status().listen, None);
    assert!(2 * TURNS as u64 <= hello.topology.epoch, "epoch {}", hello.topology.epoch);
    cluster.stop_after_moves();
}

#[test]
fn a_node_that_joins_is_given_keys_and_one_that_leaves_hands_them_on() {
    let mut cluster = Cluster::start(1);
    let mut client = cluster.client(0);
    for number in 0..200 {
        assert!(matches!(client.ask(&put(&format!("key-{number}"), b"v")), DataAnswer::Stored { .. }));
    }
    let absent = "127.0.0.1:1".parse().expect("an address");
    let own = config("d", free_address(), &[absent, cluster.peers[1]], cluster.data.path(), 1);
    cluster.nodes.push(Some(Node::start(own).expect("it is let in")));
    deal(&cluster, [1, 1, 1, 1]);
    let joined = cluster.nodes[3].as_ref().expect("it runs");
    eventually("it knows that it has keys", || {
        let view = joined.view();
        view.ring.shares(3).into_iter().find(|share| share.node == view.me && 0 < share.held)
    });
    deal(&cluster, [0, 1, 1, 1]);
    let left = cluster.nodes[0].take().expect("it runs");
    eventually("it has handed on what it had, and is no member any more", || left.has_left().then_some(()));
    left.stop(LONG);
    for number in 0..200 {
        let answer = eventually("it answers", || {
            let answer = cluster.client(1 + number % 3).ask(&get(&format!("key-{number}")));
            (!matches!(answer, DataAnswer::Refused { .. })).then_some(answer)
        });
        assert_eq!(value_of(&answer), Some(&b"v"[..]));
    }
    cluster.stop_after_moves();
}

#[test]
fn a_member_that_has_lost_its_disk_rejoins_without_seeds() {
    for key in [None, Some('7')] {
        let mut cluster = Cluster::start_with(1, key);
        cluster.stop_node(2);
        std::fs::remove_dir_all(cluster.data.path().join("c")).expect("its disk is lost");
        let node = Node::start(NodeConfig { join: Vec::new(), ..cluster.config(2, 1) }).expect("it starts");
        assert_eq!(node.view().cluster_id, cluster.nodes[0].as_ref().expect("it runs").view().cluster_id);
        cluster.nodes[2] = Some(node);
        cluster.await_links(2);
        cluster.await_whole();
        cluster.stop();
    }
}

#[test]
fn nodes_that_move_at_once_are_found_at_their_new_addresses() {
    let mut cluster = Cluster::start(1);
    let move_to = |cluster: &mut Cluster, moved: &[usize], peers: Vec<SocketAddr>| {
        moved.iter().for_each(|place| cluster.stop_node(*place));
        cluster.peers = peers;
        moved.iter().for_each(|place| cluster.start_node(*place));
        cluster.await_links(2);
        for node in cluster.nodes.iter().flatten() {
            eventually("all know where everybody is", || {
                let status = node.status();
                let is_known = |name: &str, peer: &SocketAddr| {
                    let mut others = status.peers.iter().filter(|known| known.name == name);
                    status.name == name || others.all(|known| known.peer_addr == peer.to_string())
                };
                NAMES.iter().zip(&cluster.peers).all(|(name, peer)| is_known(name, peer)).then_some(())
            });
        }
    };
    let stays = cluster.peers[1];
    move_to(&mut cluster, &[0, 2], vec![free_address(), stays, free_address()]);
    move_to(&mut cluster, &[0, 1, 2], [0, 1, 2].map(|_| free_address()).to_vec());
    let mut traded = cluster.peers.clone();
    traded.rotate_left(1);
    move_to(&mut cluster, &[0, 1, 2], traded);
    cluster.stop();
}

#[test]
fn a_peer_address_that_does_not_resolve_yet_prevents_no_start() {
    let (address, data) = (free_address(), tempdir().expect("a temporary directory"));
    let start = |name: &str, peer_addr: String, join: &[SocketAddr]| {
        let own = if name == "a" { address } else { free_address() };
        let config = NodeConfig { peer_addr: Some(peer_addr), ..config(name, own, join, data.path(), 1) };
        Node::start(config).expect("it starts")
    };
    let by_name = address.to_string().replace("127.0.0.1", "localhost");
    let first = start("a", by_name.clone(), &[]);
    let second = start("b", "nobody.invalid:7601".to_owned(), &[address]);
    assert!(first.stop(LONG).is_clean);
    let first = start("a", by_name, &[]);
    for node in [&first, &second] {
        eventually("the peer is found by its name", || node.status().peers.iter().any(|peer| peer.is_up).then_some(()));
    }
    [first, second].into_iter().for_each(|node| assert!(node.stop(LONG).is_clean));
}
