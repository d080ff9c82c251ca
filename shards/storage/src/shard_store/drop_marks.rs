//! Makes the store mark dropped keyspaces before their names become free, so that no loss brings their keys back.
//!
//! ```text
//! removing ──the core is settled──► flushing ──the removals are in the runs──► marking ──durable──► done
//! ```
//! A mark hides all that the runs have under its name. It must therefore never be set once the name is free.

use super::ShardStore;
use crate::record::Lsn;
use crate::sorted_store::SortedStore;
use crate::store_thread::job::StoreJob;
use std::sync::{Arc, OnceLock};

/// The progress for one list of dropped keyspaces. Dropping this value cancels its job.
#[derive(Debug, Default)]
pub enum DropMarking {
    #[default]
    Removing,
    /// Waits for a checkpoint of this record.
    Flushing(Lsn),
    /// The job reports here whether it has succeeded.
    Marking(Arc<OnceLock<bool>>),
}

impl DropMarking {
    /// Takes the next steps. The keys of all `dropped` keyspaces must have been removed. Returns a job for the
    /// store thread if one is due.
    pub fn proceed(&mut self, dropped: &[String], store: &mut ShardStore) -> Option<StoreJob> {
        if matches!(self, DropMarking::Removing) || self.outcome() == Some(false) {
            *self = DropMarking::Flushing(store.last_delete());
        }
        let DropMarking::Flushing(upto) = *self else { return None };
        if !store.is_checkpointed(upto) {
            store.flush_deletes();
            return None;
        }
        Some(StoreJob::new(self.begin_job(dropped.to_vec())))
    }

    pub fn is_done(&self) -> bool {
        self.outcome() == Some(true)
    }

    fn outcome(&self) -> Option<bool> {
        match self {
            DropMarking::Marking(outcome) => outcome.get().copied(),
            DropMarking::Removing | DropMarking::Flushing(_) => None,
        }
    }

    fn begin_job(&mut self, dropped: Vec<String>) -> impl FnOnce(&mut dyn SortedStore) + use<> {
        let outcome = Arc::new(OnceLock::new());
        let wanted = Arc::downgrade(&outcome);
        *self = DropMarking::Marking(outcome);
        // No checkpoint or fill runs beside a job, so one check at its beginning is enough.
        move |store| {
            let Some(outcome) = wanted.upgrade() else { return };
            let marked = store.mark_dropped(&dropped);
            let marked = marked.inspect_err(|error| tracing::debug!(%error, "cannot mark dropped keyspaces; retrying"));
            outcome.get_or_init(|| marked.is_ok());
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::table_of;
    use crate::{Keyring, RunStore, SortedEntry, StdDisk, write_checkpoint};
    use rondo_protocol::ring::Token;

    use super::*;

    #[test]
    fn a_cancelled_job_hides_no_key_of_the_later_keyspace() {
        let folder = tempfile::tempdir().expect("a folder");
        let disk = StdDisk::open(folder.path().join("runs"), &Keyring::PLAIN).expect("a disk");
        let mut store = RunStore::on(disk).expect("opened");
        let mut marking = DropMarking::default();
        let late_job = marking.begin_job(vec!["carts".to_owned()]);
        marking = DropMarking::Removing;

        let (routed, object) = (b"\x05\0cartsnew", "object".into());
        let token = Token::of_routed(routed);
        let entry = SortedEntry { token, routed, object: Some(&object), lsn: Lsn(1) };
        write_checkpoint(&mut store, &table_of([entry], Lsn(1))).expect("written");
        late_job(&mut store);
        assert!(store.get(token, routed).expect("readable").is_some() && !marking.is_done());

        marking.begin_job(vec!["carts".to_owned()])(&mut store);
        assert!(store.get(token, routed).expect("readable").is_none() && marking.is_done());
    }
}
