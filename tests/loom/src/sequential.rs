//! Atomics for protocols in which each thread sets its own flag and then reads the other one.
//!
//! Loom treats a `SeqCst` access as `AcqRel`, and would report such a protocol as broken. It does implement the `SeqCst`
//! fence. These types put one between a `SeqCst` store and the next `SeqCst` load of the same thread.

use std::cell::Cell;

use loom::sync::atomic::{self, Ordering, fence};

loom::thread_local! {
    static HAS_STORED: Cell<bool> = Cell::new(false);
}

macro_rules! sequential {
    ($name:ident, $value:ty) => {
        #[derive(Default)]
        pub(crate) struct $name(atomic::$name);

        impl $name {
            pub(crate) fn store(&self, value: $value, ordering: Ordering) {
                self.0.store(value, ordering);
                if ordering == Ordering::SeqCst {
                    HAS_STORED.with(|has_stored| has_stored.set(true));
                }
            }

            pub(crate) fn load(&self, ordering: Ordering) -> $value {
                if ordering == Ordering::SeqCst && HAS_STORED.with(Cell::take) {
                    fence(Ordering::SeqCst);
                }
                self.0.load(ordering)
            }
        }
    };
}

sequential!(AtomicBool, bool);
sequential!(AtomicI32, i32);
