//! The kind of disk that runs need.

use crate::disk::Disk;

/// A `Disk` that can be shared between threads, along with its files.
pub trait RunDisk: Disk<File: Send + Sync> + Send + Sync {}
impl<D: Disk<File: Send + Sync> + Send + Sync> RunDisk for D {}
