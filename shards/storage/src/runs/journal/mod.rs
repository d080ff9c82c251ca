//! The journal of the runs, from which an incremental backup learns what has changed since its base.
//!
//! LSNs identify most changes: the new records are those with an LSN above the base's. Three kinds of change have no
//! such record:
//!
//! | Change | The journal has | The increment |
//! |---|---|---|
//! | a merge purges the last record of a key | the key, in a *purge list* | records the key as removed |
//! | a fill, a dropped range, a removed block | the token range | compares that range with its chain |
//! | a rollback, a lost file, a version without a journal | nothing | compares the whole store |
//!
//! The third kind cannot be recorded, so the journal proves its absence. A *mark* is a hash of all live runs. A backup
//! stores the mark of its snapshot, and each *step* of the journal leads from one mark to the next.
//!
//! ```text
//! mark of the base ──checkpoint──► mark ──merge, purge list──► mark ──fill, range──► mark of the new snapshot
//! ```
//! Invariants:
//!
//! 1. Each step begins with the mark at which the previous one ends.
//! 2. A step describes every key that differs between its marks, unless the key has a record with a higher LSN than
//!    the store had before the step.
//! 3. The store never depends on the journal. A step that is missing, after a crash or on a full disk, only costs the
//!    next increment a comparison. So does a missing bookmark.
//! 4. A step is written before its run is published, so a snapshot finds its own mark. A step whose run was never
//!    published ends at a mark that no snapshot has.
//!
//! A store keeps a journal only while it has a [`bookmark`], and only from the oldest one on.

pub(super) mod bookmark;
pub(super) mod changes;
pub(super) mod purge_list;
pub(super) mod recorder;
pub(super) mod steps;
