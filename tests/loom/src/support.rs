//! Helpers for the models.

use std::sync::{Arc, PoisonError};

use loom::sync::{Mutex, MutexGuard};
use loom::thread::{self, JoinHandle};

/// Runs `work` on another thread. The standard `Arc` is invisible to loom, so it orders nothing by accident.
pub(crate) fn spawn<T: 'static, R: 'static>(shared: &Arc<T>, work: impl FnOnce(&Arc<T>) -> R + 'static) -> Thread<R> {
    let shared = Arc::clone(shared);
    Thread(thread::spawn(move || work(&shared)))
}

pub(crate) struct Thread<R>(JoinHandle<R>);

impl<R> Thread<R> {
    pub(crate) fn join(self) -> R {
        self.0.join().expect("loom ends the model at the first panic")
    }
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
