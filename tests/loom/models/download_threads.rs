//! Concurrent readers of a backup start no more download threads than the limit.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use flume::{Receiver, Sender};
use loom::sync::atomic::{AtomicUsize, Ordering};

use crate::support::spawn;

type Bytes = ();

trait Bucket: core::fmt::Debug {
    fn read(&self, _: &str, _: Range<u64>) -> io::Result<(Bytes, ())> {
        Ok(((), ()))
    }
}

impl Bucket for () {}

product!("shards/storage/src/backup/prefetch.rs", "struct Downloaders", "struct Download {");

impl Downloaders {
    fn start_thread(&self) -> io::Result<()> {
        /// A thread that never runs keeps its receiver, so the receivers count the threads.
        mod std {
            pub(super) mod thread {
                pub(crate) struct Builder;

                impl Builder {
                    pub(crate) fn new() -> Builder {
                        Builder
                    }

                    pub(crate) fn name(self, _: String) -> Builder {
                        self
                    }

                    pub(crate) fn spawn(self, serve: impl FnOnce()) -> ::std::io::Result<()> {
                        core::mem::forget(serve);
                        Ok(())
                    }
                }
            }
        }
        product!("shards/storage/src/backup/prefetch.rs", "let add_one", "if self.threads.");
        Ok(())
    }
}

fn model() {
    let (bucket, queue, threads) = (Arc::new(()), flume::unbounded(), AtomicUsize::new(0));
    let downloaders = Arc::new(Downloaders { bucket, queue, threads, threads_max: 2 });
    let readers = [(); 3].map(|()| spawn(&downloaders, |downloaders| downloaders.start_thread()));
    assert!(readers.into_iter().all(|reader| reader.join().is_ok()));
    assert_eq!(downloaders.queue.0.receiver_count() - 1, 2, "the number of threads is wrong");
}

planted!(
    "check_and_count_apart",
    "the number of threads is wrong",
    "self.threads.fetch_update(Ordering::Relaxed, Ordering::Relaxed, add_one).is_ok()",
    "add_one(self.threads.load(Ordering::Relaxed)).map(|_| self.threads.fetch_add(1, Ordering::Relaxed)).is_some()",
);
