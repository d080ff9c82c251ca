//! The state that [`super::survey`] keeps in each run.

use std::collections::BTreeMap;
use std::sync::{Mutex, OnceLock};

/// The results of examining one run.
#[derive(Debug, Default)]
pub(crate) struct RunSurvey {
    /// The keyspaces in a sample of the keys, each with the estimated size of its objects as a share of all records.
    pub(super) shares: OnceLock<BTreeMap<Vec<u8>, f64>>,
    /// Whether both copies of the dictionary table are intact; `None` until they have been read.
    pub(super) is_table_intact: Mutex<Option<bool>>,
}
