//! The latency objective holds at a small size. `cargo simulate objective` plays all events, in an optimised build.

use rondo_simulator::objective::{Event, Scale, run};

#[test]
fn the_objective_holds_while_a_node_hangs() {
    assert_eq!(run(Event::Hang, Scale::QUICK, 0).1.violation, None, "cargo simulate objective --quick hang");
}

#[test]
fn a_quota_holds_while_the_network_is_partitioned() {
    let (event, again) = (Event::QuotaPartition, "cargo simulate objective --quick quota-partition");
    assert_eq!(run(event, Scale::QUICK, 0).1.violation, None, "{again}");
}
