//! The order of writes: clocks, dots, version vectors, contexts and ballots.

pub mod actor;
pub mod ballot;
pub mod context;
pub mod dot;
pub(crate) mod encoded_vector;
pub mod hlc;
pub mod version_vector;

pub use actor::{ActorId, Incarnation};
pub use ballot::Ballot;
pub use context::{ContextError, decode_context};
pub use dot::Dot;
pub use hlc::{ClockError, Hlc, HybridClock};
pub use version_vector::VersionVector;
