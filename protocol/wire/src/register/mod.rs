//! The record that a replica stores for a register, and the changes that can be applied to it.
//! `rondo_protocol::register` describes how the replicas agree on them.

mod as_object;
pub mod edit;
pub mod older;
pub mod record;

pub use edit::{Edit, Held};
pub use older::OlderOutcomes;
pub use record::{RegisterRecord, Rejection, Verdict, Version};
