//! Cluster clients, which ask several nodes.

use std::collections::BTreeSet;

use rondo_redis::ClusterNode;

use super::*;

/// The client's node becomes the one of this number among three.
fn become_node(world: &mut World, me: u32) {
    let node = |id| ClusterNode { id, address: None, takes_requests: true };
    let cluster = Arc::new(ClusterNodes { me, epoch: 1, nodes: (0..3).map(node).collect() });
    let rules = RedisRules { is_cluster: true, may_flush: true, allows_non_atomic: true };
    *world.clients.node_facts() = NodeFacts { rules, cluster, ..NodeFacts::default() };
}

#[test]
fn the_lists_of_all_nodes_together_have_each_key_once() {
    let mut world = World::new();
    let keys: String = (0..3000).map(|number| format!(" key{number} 1")).collect();
    assert_eq!(world.ask(&format!("MSET{keys}")), "+OK");
    let (mut listed, mut count, mut scanned) = (BTreeSet::new(), 0, 0);
    for me in 0..3 {
        become_node(&mut world, me);
        let keys = world.ask("KEYS key*");
        let keys: Vec<&str> = keys.split(' ').filter(|word| word.starts_with("key")).collect();
        assert!((900..1100).contains(&keys.len()), "the shares are about equal");
        assert_eq!(world.ask("DBSIZE"), format!(":{}", keys.len()));
        count += keys.len();
        listed.extend(keys.into_iter().map(str::to_owned));
        scanned += world.ask("SCAN 0 COUNT 10000").split(' ').filter(|word| word.starts_with("key")).count();
        assert!(world.ask("RANDOMKEY").contains("key"));
    }
    assert_eq!((listed.len(), count, scanned), (3000, 3000, 3000));
    assert_eq!(world.ask("FLUSHDB\nCLUSTER COUNTKEYSINSLOT 12182"), "+OK :0", "one node empties the database");
}

#[test]
fn each_node_lists_the_keys_of_any_slot() {
    let mut world = World::new();
    become_node(&mut world, 0);
    assert_eq!(world.ask("MSET {foo}1 1 {foo}2 1 {foo}3 1 bar 1"), "+OK");
    assert_eq!(world.ask("CLUSTER COUNTKEYSINSLOT 12182\nCLUSTER COUNTKEYSINSLOT 5061"), ":3 :1");
    let found = world.ask("CLUSTER GETKEYSINSLOT 12182 2");
    assert!(found.starts_with("*2 ") && found.matches("{foo}").count() == 2, "{found}");
    assert_eq!(world.ask("CLUSTER GETKEYSINSLOT 5061 10\nCLUSTER GETKEYSINSLOT 1 10"), "*1 $3 bar *0");
}

#[test]
fn cluster_clients_leave_a_draining_node_when_their_commands_are_answered() {
    let mut world = World::new();
    become_node(&mut world, 0);
    let idle = world.client;
    let busy = world.connect();
    world.send("SET a 1\nINCR b\n");
    world.clients.send_cluster_clients_away(world.now.instant);
    assert_eq!((world.clients.next(idle), world.clients.next(busy)), (Next::Farewell, Next::Read));
    world.send("INCR b\n");
    assert_eq!((world.finish().as_str(), world.begun.len()), ("+OK :1", 0), "no further command is begun");
    world.clients.send_cluster_clients_away(world.now.instant);
    assert_eq!((world.clients.next(busy), world.read().as_str()), (Next::Farewell, ""));
}

#[test]
fn other_clients_of_a_draining_node_are_told_why_their_commands_fail() {
    let mut world = World::new();
    world.clients.send_cluster_clients_away(world.now.instant);
    world.send("SET a 1\n");
    assert_eq!(world.begun.len(), 1, "it is passed on, and the core refuses it");
    assert_eq!(world.finish(), "+OK");
}
