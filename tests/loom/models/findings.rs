//! Damage that a reader finds is in exactly one report, which has the number that the reader was given.

use std::sync::Arc;

use loom::sync::Mutex;
use loom::sync::atomic::{AtomicBool, Ordering};

use crate::support::{lock, spawn};

#[derive(Default, Debug)]
struct Findings {
    wounds: Wounds,
    has_blocks: bool,
}

type Wound = usize;

#[derive(Default, Debug)]
struct Wounds(Vec<Wound>);

impl Wounds {
    fn add(&mut self, wound: Wound) {
        self.0.push(wound);
    }
}

product!("shards/storage/src/runs/findings.rs", "struct FindingQueue");

impl FindingQueue {
    product!("shards/storage/src/runs/findings.rs", "fn add_block");
    product!("shards/storage/src/runs/findings.rs", "fn add(&self", "fn take(");
}

fn model() {
    let queue = Arc::new(FindingQueue::default());
    let readers = [0, 1].map(|block| spawn(&queue, move |queue| queue.add_block(block)));
    let mut reports = Vec::from_iter(spawn(&queue, |queue| queue.take()).join());
    let numbers = readers.map(|reader| reader.join());
    reports.extend(queue.take());
    for (block, number) in numbers.into_iter().enumerate() {
        let with_block = (0..).zip(&reports).filter(|(_, report)| report.wounds.0.contains(&block));
        assert_eq!(with_block.map(|(number, _)| number).collect::<Vec<u64>>(), [number], "a finding is lost");
    }
}

planted!(
    "flag_is_set_before_the_lock",
    "a finding is lost",
    "self.has_any.store(true, Ordering::Release);",
    "",
    "FnOnce(&mut Findings)) -> u64 {",
    "FnOnce(&mut Findings)) -> u64 { self.has_any.store(true, Ordering::Release);",
);
