//! Describes a workload: its keys, its value sizes and its mix of operations.

mod file;
mod key_choice;
mod value_sizes;
mod ycsb;

pub(crate) use file::{Mix, ValueKind, WorkloadFile};
pub(crate) use key_choice::{KeyChoice, KeyDistribution};
pub(crate) use value_sizes::ValueSizes;
