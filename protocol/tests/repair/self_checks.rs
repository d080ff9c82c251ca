//! Failed self-checks: which disagreements count, the response, and the end of the trouble.

use core::time::Duration;
use std::sync::Arc;

use rondo_protocol::causality::Hlc;
use rondo_protocol::event::Event;
use rondo_protocol::limits::{AUDIT_SOURCE_AWAITED_FOR, CURSOR_INTERVAL};
use rondo_protocol::node::NodeId;
use rondo_protocol::repair::{FailedCheck, RepairCommand, SelfCheck};
use rondo_protocol::ring::{Token, TokenRange};
use rondo_protocol::topology::{Sweep, Sweeps};
use rondo_protocol::trouble::Trouble;
use rondo_protocol::view::ClusterView;

use super::cursors::{OLD, assert_equal, compare_all, compared_world, has_compared, write};
use super::world::{START_MILLIS, Shape, World, key, tombstone, version};
use crate::support;

fn order(world: &mut World, node: usize, order: RepairCommand) {
    world.deliver(node, Event::Ordered { order });
}

fn recheck(world: &mut World, node: usize) {
    order(world, node, RepairCommand::Recheck);
    world.pass(Duration::from_secs(10));
    assert_eq!(world.stats(node).pairs_asked, 0);
}

fn has_trouble(world: &World, node: usize) -> bool {
    world.troubles(node).contains(&Trouble::SelfCheckFailed)
}

fn assert_no_check_failed(world: &World) {
    for node in 0..world.nodes.len() {
        assert_eq!((&world.nodes[node].failed_checks[..], has_trouble(world, node)), (&[][..], false));
    }
}

/// The store of the second node reports a failed check in the first virtual node.
fn fail_check(world: &mut World) {
    world.deliver(1, Event::CheckFailed(FailedCheck { check: SelfCheck::Cache, tokens: TokenRange::single(Token(7)) }));
}

/// Begins an epoch in which the tombstones up to `millis` after the start are purged.
fn set_horizon(world: &mut World, epoch: u64, millis: i64) {
    let sweep = Sweep { epoch, time: Hlc::from_millis(START_MILLIS.saturating_add_signed(millis)) };
    for (node, name) in ["n1", "n2"].into_iter().enumerate() {
        let view = Arc::unwrap_or_clone(Shape::default().view(epoch, name));
        let sweeps = Sweeps { latest: sweep, swept: sweep, horizon: sweep };
        world.deliver(node, Event::ViewChanged { view: Arc::new(ClusterView { sweeps, ..view }) });
    }
}

#[test]
fn a_requested_repair_reads_both_stores_although_their_leaves_are_cached() {
    let mut world = compared_world();
    compare_all(&mut world, 1);
    let scanned = |world: &World| [0, 1].map(|node| world.stats(node).repair_scanned_keys);
    let before = scanned(&world);
    compare_all(&mut world, 1);
    assert_eq!(scanned(&world), before.map(|keys| keys + OLD as u64));
    assert_no_check_failed(&world);
}

#[test]
fn each_requested_repair_reads_the_own_store_once_for_all_sources() {
    let mut world =
        Shape { nodes: vec!["n1", "n2", "n3"], copies: 3, bits: 2, repair_rate: 1 << 30, ..Shape::default() }.build();
    for number in 0..OLD {
        world.nodes.iter_mut().for_each(|node| node.keep(&key("lww", number), &version(1, -10_000, 20)));
    }
    world.open_links(&[]);
    world.repair();
    compare_all(&mut world, 1);
    let scanned = |world: &World| [0, 1, 2].map(|node| world.stats(node).repair_scanned_keys);
    for _ in 0..2 {
        let before = scanned(&world);
        compare_all(&mut world, 1);
        assert_eq!(scanned(&world), before.map(|keys| keys + OLD as u64));
    }
    assert_no_check_failed(&world);

    world.nodes[1].store.pop_last();
    recheck(&mut world, 1);
    assert_eq!((world.nodes[1].store.len(), &world.nodes[1].failed_checks[..]), (OLD, &[SelfCheck::Digest][..]));
}

#[test]
fn objects_that_vanish_behind_cached_leaves_become_a_wound_on_either_side() {
    for (forgetful, lost) in [(0, 1), (1, 1), (0, OLD / 2 - 200), (1, OLD / 2 - 200)] {
        let mut world = compared_world();
        (0..lost).for_each(|_| drop(world.nodes[forgetful].store.pop_first()));
        recheck(&mut world, 1);
        assert_equal(&world);
        assert_eq!(world.nodes[forgetful].failed_checks, [SelfCheck::Digest]);
        assert_eq!((world.stats(forgetful).vnodes_healed, world.stats(forgetful).vnodes_wounded), (1, 0));
        assert_eq!([has_trouble(&world, forgetful), has_trouble(&world, 1 - forgetful)], [true, false]);
        recheck(&mut world, forgetful);
        assert_eq!(world.troubles(forgetful), []);
    }
}

#[test]
fn a_wrong_cursor_stays_a_trouble_until_a_recheck_finds_nothing() {
    let mut world = compared_world();
    (0..100).for_each(|_| drop(world.nodes[1].store.pop_first()));
    world.restart(1, world.saved_cursors(1), |_| {});
    world.repair();
    recheck(&mut world, 1);
    assert_equal(&world);
    assert_eq!(world.nodes[1].failed_checks, [SelfCheck::Cursor]);
    // Neither time nor the comparison of a scrub ends it.
    world.pass(2 * CURSOR_INTERVAL);
    compare_all(&mut world, 1);
    assert_eq!(world.troubles(1), [Trouble::SelfCheckFailed]);
    recheck(&mut world, 1);
    assert_eq!(world.troubles(1), []);
    order(&mut world, 1, RepairCommand::Compare { copies: None, source: None });
    assert_eq!(world.troubles(1), []);
}

#[test]
fn a_failed_check_of_the_store_drops_the_cursors_of_its_range_and_compares() {
    let mut world = compared_world();
    world.nodes[1].store.pop_first();
    fail_check(&mut world);
    let stats = world.stats(1);
    assert_eq!((stats.pairs, stats.pairs_with_cursor, stats.pairs_behind), (2, 1, 1));
    assert_eq!(stats.self_checks_failed[SelfCheck::Cache as usize], 1);
    world.repair();
    assert!(has_compared(&world));
    assert_equal(&world);
    assert_eq!((world.stats(1).pairs_with_cursor, world.troubles(1)), (2, vec![Trouble::SelfCheckFailed]));
    assert_eq!(world.nodes[1].failed_checks, [SelfCheck::Cache]);
}

#[test]
fn a_pull_that_runs_when_a_check_fails_restores_no_cursor() {
    let mut world = compared_world();
    world.nodes[1].store.pop_first();
    world.deliver(1, support::link(NodeId::of_name("n1"), false));
    world.deliver(1, support::link(NodeId::of_name("n1"), true));
    fail_check(&mut world);
    order(&mut world, 1, RepairCommand::StopComparing);
    world.repair();
    assert_equal(&world);
}

#[test]
fn a_recheck_that_is_cancelled_or_incomplete_or_meets_a_failure_ends_no_trouble() {
    let disturbances: [fn(&mut World); 3] = [
        |world| order(world, 1, RepairCommand::StopComparing),
        |world| world.pause(0, 2 * AUDIT_SOURCE_AWAITED_FOR),
        fail_check,
    ];
    for disturb in disturbances {
        let mut world = compared_world();
        fail_check(&mut world);
        world.repair();
        order(&mut world, 1, RepairCommand::Recheck);
        disturb(&mut world);
        world.pass(Duration::from_secs(30));
        assert_eq!((world.stats(1).pairs_asked, has_trouble(&world, 1)), (0, true));
    }
}

#[test]
fn writes_during_a_requested_repair_fail_no_check() {
    let mut world = Shape { repair_rate: 1 << 20, ..Shape::default() }.build();
    write(&mut world, 0..2, 0..3000, -9000);
    world.open_links(&[]);
    world.repair();
    let mut step = 0;
    for node in [0, 1, 0, 1] {
        order(&mut world, node, RepairCommand::Recheck);
        while 0 < world.stats(node).pairs_asked {
            step += 1;
            write(&mut world, step % 2..step % 2 + 1, 7 * step..7 * step + 3, step as i64 - 8000);
            world.pass(Duration::from_millis(10));
        }
    }
    assert!(40 < step, "the repairs ended after {step} writes");
    assert_no_check_failed(&world);
}

#[test]
fn tombstones_that_a_new_horizon_purges_or_brings_back_fail_no_check() {
    let mut world = compared_world();
    for (node, number) in [(0, 1), (1, 1), (0, 2), (1, 2)] {
        world.write(node, key("lww", number), tombstone(2, -5000));
    }
    // A cluster that becomes a standby sets its horizon back.
    for (epoch, horizon) in [(2, -6000), (3, -4000), (4, -6000)] {
        set_horizon(&mut world, epoch, horizon);
        recheck(&mut world, 1);
    }
    assert_no_check_failed(&world);
}

#[test]
fn a_tombstone_that_is_purged_between_its_fetch_and_its_merge_is_no_miss_of_the_cursor() {
    let mut world = Shape::default().build();
    let deleted = key("lww", 1);
    world.nodes.iter_mut().for_each(|node| node.keep(&deleted, &tombstone(2, -5000)));
    world.open_links(&[]);
    world.repair();
    // Recent writes make the second node's part so much larger that it names none of its objects.
    let is_near = |number: &usize| key("lww", *number).token().0 >> 124 == deleted.token().0 >> 124;
    (2..).filter(is_near).take(12).for_each(|number| write(&mut world, 1..2, number..number + 1, -1000));
    world.nodes[1].held_loads = Some(Vec::new());
    order(&mut world, 1, RepairCommand::Recheck);
    world.pass(Duration::from_millis(10));
    set_horizon(&mut world, 2, -4000);
    let loads = world.nodes[1].held_loads.take().expect("loads are held");
    assert_eq!(loads.len(), 1, "the tombstone was fetched");
    loads.into_iter().for_each(|loaded| world.deliver(1, loaded));
    world.pass(Duration::from_secs(10));
    assert_eq!(world.stats(1).cursor_misses, 0);
    assert_no_check_failed(&world);
}

#[test]
fn damage_that_the_store_reports_fails_no_check() {
    let mut world = compared_world();
    world.nodes[1].damaged.insert(key("lww", 1).token());
    order(&mut world, 1, RepairCommand::Recheck);
    world.pass(Duration::from_millis(1));
    assert_eq!(world.stats(1).vnodes_wounded, 1);
    world.nodes[1].damaged.clear();
    world.repair();
    recheck(&mut world, 1);
    assert_equal(&world);
    assert_no_check_failed(&world);
}
