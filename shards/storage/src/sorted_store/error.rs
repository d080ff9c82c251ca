//! Errors of a sorted store.

use std::io;

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum SortedStoreError {
    /// The object is damaged. Other objects are not affected.
    #[error("the stored object is damaged: {what}")]
    Unreadable {
        /// A description of the damage, with the expected and the found values.
        what: String,
    },
    /// The whole store has failed. The text names the store, the reason and the remedy.
    #[error("{0}")]
    Failed(String),
}

impl SortedStoreError {
    pub(crate) fn failed(path: &str, error: &io::Error) -> SortedStoreError {
        let remedy = match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
                "Free some space on that disk; the storage engine resumes automatically"
            }
            _ if is_damage(error) => "The data files are damaged; restart the node, which then reports what is lost",
            _ => "Check the disk and the kernel log; the operation will be retried",
        };
        SortedStoreError::Failed(format!("the storage engine at {path} failed: {error}. {remedy}"))
    }
}

/// True if the error indicates corrupt or truncated data.
pub(crate) fn is_damage(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof)
}
