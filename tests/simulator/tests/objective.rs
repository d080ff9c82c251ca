//! The latency objective holds at a small size. `cargo simulate objective` plays all events, in an optimised build.

use rondo_simulator::objective::{Event, Scale, run};

#[test]
fn the_objective_holds_while_a_node_hangs() {
    assert_eq!(run(Event::Hang, Scale::QUICK, 0).1.violation, None, "cargo simulate objective --quick hang");
}
