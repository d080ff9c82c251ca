//! The settings of a cluster that its clients see too: the keyspaces.

mod keyspace;
mod keyspaces;

pub use crate::object::ConflictPolicy;
pub use keyspace::{Keyspace, KeyspaceOptions};
pub use keyspaces::Keyspaces;
