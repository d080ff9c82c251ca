//! Once an unreadable block is reported, every reader of that report finds the block marked.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, OnceLock};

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

product!("shards/storage/src/runs/file/marks.rs", "struct UnreadableBlocks");

#[derive(Default)]
struct Run {
    unreadable: UnreadableBlocks,
}

enum TokenRange {
    ALL,
}

impl Run {
    product!("shards/storage/src/runs/file/marks.rs", "fn report_to", "fn is_marked");

    fn lost_stretch(&self, stretch: usize, _: TokenRange, _: &io::Error) -> Wound {
        stretch
    }
}

fn model() {
    let (run, queue) = (Arc::new(Run::default()), Arc::new(FindingQueue::default()));
    run.report_to(&queue);
    let reader = spawn(&run, |run| run.mark_unreadable(7, &io::ErrorKind::InvalidData.into()));
    let store = spawn(&run, move |run| queue.take().is_none() || run.is_marked(7));
    assert!(store.join(), "a reported block is not marked");
    reader.join();
}

planted!(
    "flag_is_set_after_the_report",
    "a reported block is not marked",
    "self.unreadable.has_any.store(true, Ordering::Release);",
    "",
    "TokenRange::ALL, error)));",
    "TokenRange::ALL, error))); self.unreadable.has_any.store(true, Ordering::Release);",
);
