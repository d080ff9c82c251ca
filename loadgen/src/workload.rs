//! Describes a workload: its keys, its values, its mix of operations and its send times.

mod file;
mod key_choice;
pub(crate) mod key_file;
pub(crate) mod keys;
pub(crate) mod own_keys;
pub(crate) mod pacing;
pub(crate) mod part;
pub(crate) mod pass;
mod ttl;
pub(crate) mod value;
mod value_sizes;
mod weighted;
mod ycsb;

pub(crate) use file::{Mix, Shares, ValueKind, WorkloadFile};
pub(crate) use key_choice::{KeyChoice, KeyDistribution};
pub(crate) use ttl::Ttl;
pub(crate) use value_sizes::ValueSizes;
pub(crate) use weighted::Weighted;
