//! Threads that log at the same time stay within the bytes that may wait, and each line is queued or counted.

use std::sync::Arc;

use flume::Sender;
use loom::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use crate::support::spawn;

const LOG_BYTES_WAITING_MAX: usize = 10;

product!("src/common/src/logging/writer.rs", "struct LineWriter", "enum Entry");

impl LineWriter {
    product!("src/common/src/logging/writer.rs", "fn push(");
    product!("src/common/src/logging/writer.rs", "fn dropped_lines(");
}

fn model() {
    let (entries, queue) = flume::unbounded();
    let writer = Arc::new(LineWriter { entries, counts: Arc::default() });
    let threads = [(); 2].map(|()| spawn(&writer, |writer| writer.push(vec![0; 6])));
    threads.into_iter().for_each(|thread| thread.join());
    assert_eq!((queue.len(), writer.dropped_lines()), (1, 1), "exactly one line fits");
    assert_eq!(writer.counts.waiting_bytes.load(Ordering::Relaxed), 6, "the budget leaks");
}

planted!(
    "check_and_count_apart",
    "exactly one line fits",
    "let waiting = self.counts.waiting_bytes.fetch_add(bytes, Ordering::Relaxed);",
    "let waiting = self.counts.waiting_bytes.load(Ordering::Relaxed);
     self.counts.waiting_bytes.fetch_add(bytes, Ordering::Relaxed);",
);
