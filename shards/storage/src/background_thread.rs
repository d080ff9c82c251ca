//! Starts the threads that share the cores with the shards: store, checkpoints and compaction.

use crate::limits::BACKGROUND_NICE;
use std::io;
use std::thread::{Builder, JoinHandle};

/// Runs `work` on a new thread with the priority [`BACKGROUND_NICE`].
pub(crate) fn spawn<T: Send + 'static>(
    name: String,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<JoinHandle<T>> {
    Builder::new().name(name).spawn(move || {
        // On Linux this call applies to the calling thread alone.
        if let Err(error) = rustix::process::setpriority_process(None, BACKGROUND_NICE) {
            tracing::debug!(%error, "cannot lower the CPU priority of a storage thread; it keeps that of the node");
        }
        work()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_new_thread_gets_a_low_priority() -> io::Result<()> {
        let nice = || rustix::process::getpriority_process(None);
        let before = nice()?;
        assert!(BACKGROUND_NICE <= spawn("test".to_owned(), nice)?.join().expect("it does not panic")?);
        assert_eq!(nice()?, before);
        Ok(())
    }
}
