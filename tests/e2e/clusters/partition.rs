//! A network partition of five real nodes: the guarantees on each side during it, and that no write is lost afterwards.
//!
//! Needs root for network namespaces; without it the test prints `SKIPPED`.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use rondo_client::blocking::Client;
use rondo_client::{Operation, Options, Outcome, QuorumKind};
use rondo_protocol::node::NodeId;

use crate::support::account::{Account, patient};
use crate::support::raw::key_of;
use crate::support::switch::Switch;
use crate::support::{TestCluster, TestNode, eventually, http_get, skip};

/// The nodes that are cut off from the other three.
const AWAY: [usize; 2] = [0, 3];
/// One node of each side.
const SIDES: [usize; 2] = [3, 1];
const KEYS: usize = 300;

/// Five nodes on a switch. They stop before their networks are removed.
struct Rack {
    cluster: TestCluster,
    switch: Switch,
}

impl Rack {
    fn start(switch: Switch) -> Rack {
        let mut cluster = TestCluster::lay_out_at(&[0, 1, 2, 3, 4].map(Switch::address), 1);
        cluster.configure("insecure-no-auth = true\n");
        for place in 0..5 {
            let node = cluster.node(place);
            switch.at(place, || node.launch());
        }
        switch.at(0, || cluster.init());
        Rack { cluster, switch }
    }

    /// Runs `work` in a node's network, with a client that knows all nodes.
    fn at<T: Send>(&self, place: usize, work: impl FnOnce(&TestCluster, &Client) -> T + Send) -> T {
        self.switch.at(place, || {
            let addresses = &self.cluster.addresses()[place..=place];
            work(&self.cluster, &Client::connect(addresses).expect("the node beside it answers"))
        })
    }

    /// Cuts the network, and waits until each node knows which peers are unreachable.
    fn part(&self) {
        self.switch.part(&AWAY);
        for place in 0..5 {
            let others = (0..5).filter(|other| AWAY.contains(other) != AWAY.contains(&place));
            let missing = others.map(|other| format!("n{other}")).collect::<Vec<_>>().join(", ");
            let admin = self.cluster.nodes()[place].admin;
            self.switch.at(place, || {
                let said = || http_get(admin, "/health/ready").map(|(_, said)| said).unwrap_or_default();
                assert!(eventually(|| said().contains(&missing)), "n{place} does not miss {missing}: {}", said());
            });
        }
    }

    /// Writes keys with strict quorums on one side. Returns the acknowledged ones, which have two replicas on that
    /// side.
    fn write_strictly(&self, side: usize) -> BTreeSet<String> {
        let keys: Vec<String> = (0..KEYS).map(|number| format!("strict-{side}-{number}")).collect();
        let options = patient().quorum(QuorumKind::Strict).timeout(Duration::from_secs(3));
        let (outcomes, routing) = self.at(side, |_, client| {
            let puts = keys.iter().map(|key| Operation::put(key.clone(), "strict"));
            (client.batch(puts.collect(), &options), client.routing())
        });
        let here = (0..5).filter(|node| AWAY.contains(node) == AWAY.contains(&side));
        let here: Vec<NodeId> = here.map(|node| NodeId::of_name(&format!("n{node}"))).collect();
        let mut acknowledged = BTreeSet::new();
        for (key, outcome) in keys.into_iter().zip(outcomes) {
            let vnode = routing.ring().vnode(key_of(&key).token());
            let replicas = &routing.ring().preference_list(vnode)[..3];
            let has_quorum = 2 <= replicas.iter().filter(|replica| here.contains(replica)).count();
            assert_eq!(outcome.is_ok(), has_quorum, "{key}: {outcome:?}");
            if outcome.is_ok_and(|outcome| outcome.receipt().strict) {
                acknowledged.insert(key);
            }
        }
        acknowledged
    }

    fn hint_bytes(&self) -> u64 {
        let of_node = |node: &TestNode| node.repair("hint_bytes").expect("it answers");
        self.cluster.nodes().iter().map(of_node).sum()
    }
}

#[test]
#[ignore = "second tier: needs root and ip"]
fn both_sides_of_a_cut_network_go_on_and_are_one_again_afterwards() {
    let switch = match Switch::build(5) {
        Ok(switch) => switch,
        Err(why) => return skip(&format!("a partition of five nodes: no networks of its own here ({why})")),
    };
    let rack = Rack::start(switch);
    let accounts = SIDES.map(|side| Account::open(if side == SIDES[0] { "away" } else { "home" }, KEYS, 100));
    rack.at(0, |_, client| accounts.iter().for_each(|account| account.write_all(client, &patient())));
    rack.part();
    for side in SIDES {
        let status =
            rack.at(side, |cluster, _| crate::support::rondo(&["status", "--addr", &cluster.addresses()[side]]));
        let said = String::from_utf8_lossy(&status.stdout);
        assert!(status.status.code() == Some(6) && said.contains("no quorum"), "{said}");
    }

    let mut strict = BTreeSet::new();
    let carts = Options::new().keyspace("carts");
    for (side, account) in SIDES.into_iter().zip(&accounts) {
        rack.at(side, |_, client| {
            account.write_all(client, &patient());
            account.check_all(client, &patient());
            client.put("shared", format!("from {side}"), &carts).expect("two nodes are enough for a sloppy quorum");
        });
        strict.append(&mut rack.write_strictly(side));
    }
    println!("{} of {} strict writes had their quorum", strict.len(), 2 * KEYS);

    let kept = SIDES.map(|side| rack.at(side, |cluster, _| cluster.nodes()[side].repair("hint_bytes")));
    assert!(kept.iter().any(|bytes| Some(0) < *bytes), "nobody keeps anything for the other side: {kept:?}");

    rack.switch.join();
    rack.at(0, |cluster, _| {
        let mended = Instant::now();
        cluster.nodes().iter().for_each(TestNode::wait_until_ready);
        cluster.wait_until_in_sync();
        assert!(eventually(|| rack.hint_bytes() == 0), "{} bytes of hints are left", rack.hint_bytes());
        println!("in sync, and without hints, {:.1?} after the cut was mended", mended.elapsed());
    });
    for place in 0..5 {
        rack.at(place, |cluster, client| {
            for account in &accounts {
                account.check_all(client, &Options::new());
                assert_eq!(account.ask_one(&cluster.nodes()[place]), (Vec::new(), 0), "one replica is enough");
            }
            let gets = strict.iter().map(|key| Operation::get(key.clone())).collect();
            let is_found = |found: &Result<Outcome, _>| matches!(found, Ok(Outcome::Get(get)) if get.is_found());
            assert!(client.batch(gets, &Options::new()).iter().all(is_found), "a strict write is gone");
            let shared = client.get("shared", &carts).expect("it can be read");
            assert_eq!(shared.values.len(), 2, "what both sides wrote is kept");
        });
    }
}
