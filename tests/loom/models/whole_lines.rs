//! A stop signal does not end `rondo watch` at once if a line is being written.

use std::sync::Arc;

use loom::sync::atomic::Ordering::{self, SeqCst};

use crate::sequential::{AtomicBool, AtomicI32};
use crate::support::spawn;

product!("src/commands/src/output/whole_lines.rs", "struct Shared");

struct WholeLines {
    shared: Arc<Shared>,
}

impl WholeLines {
    /// Returns false if the writer ends the process.
    fn begin_line(&self) -> bool {
        let (is_writing, mut lives) = (true, true);
        let mut die_of = |_| lives = false;
        product!("src/commands/src/output/whole_lines.rs", "is_writing.store(", "match self.shared.signal");
        lives
    }
}

/// Returns true if the signal thread gives the writer time.
fn on_signal(state: &Shared, signal: i32) -> bool {
    mod std {
        pub(super) mod thread {
            pub(crate) fn sleep(waits: &mut bool) {
                *waits = true;
            }
        }
    }
    let mut waits = false;
    #[allow(non_snake_case, reason = "the name of the constant that the excerpt passes to `sleep`")]
    let WATCH_LINE_TAKEN_WITHIN = &mut waits;
    product!("src/commands/src/output/whole_lines.rs", "state.signal.store", "if state.is_writing");
    waits
}

fn model() {
    let shared = Arc::new(Shared::default());
    let signals = spawn(&shared, |shared| on_signal(shared, 15));
    let writes = WholeLines { shared }.begin_line();
    assert!(signals.join() || !writes, "a line is cut");
}

planted!("release_by_writer", "a line is cut", "store(is_writing, SeqCst)", "store(is_writing, Ordering::Release)");
planted!("acquire_by_signal", "a line is cut", "is_writing.load(SeqCst)", "is_writing.load(Ordering::Acquire)");
