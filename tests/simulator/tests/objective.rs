//! The latency objective holds beside each event, at a small size. `cargo simulate objective` runs the full one.

use clap::ValueEnum;
use rondo_simulator::objective::{Event, Scale, run};

fn check(event: Event) {
    assert_eq!(run(event, Scale::QUICK, 0).1.violation, None, "{event:?}: cargo simulate objective --quick");
}

#[test]
fn the_objective_holds_while_a_node_hangs() {
    check(Event::Hang);
}

#[test]
#[ignore = "second tier: slow"]
fn the_objective_holds_beside_every_other_event() {
    Event::value_variants().iter().copied().filter(|event| *event != Event::Hang).for_each(check);
}
