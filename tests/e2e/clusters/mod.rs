//! Clusters that form, grow, restart, repair themselves and lose members.

mod cluster;
mod founding;
pub mod growing;
mod healing;
mod keyspaces;
mod listings;
mod partition;
mod registers;
mod restart;
mod retime;
mod reverts;
pub mod self_checks;
mod single_faults;
mod size;
mod store_checks;
