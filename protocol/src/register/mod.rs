//! Registers: keys whose replicas agree on one order of changes, so that operations are linearizable and each change
//! takes effect once.
//!
//! The protocol is leaderless Paxos, run separately for each key. A coordinator chooses a ballot higher than all
//! earlier ones. A majority promises to accept nothing lower and returns its current record. The coordinator then sends
//! the changed record, which is agreed once a majority has stored it. Two majorities always share a replica, so no
//! coordinator can miss an agreed record.
//!
//! - [`record`] defines what a replica stores, and ensures that a retried change is applied only once.
//! - [`edit`] defines changes that the coordinator computes from the register's current content.
//! - `acceptor` implements the replica's role. A replica answers only once its state is durable.
//! - `full_disk` decides which votes a replica with a full disk stores.
//! - `coordinator/register` implements the coordinator's role.

pub(crate) mod acceptor;
mod full_disk;
pub(crate) mod seal;
pub(crate) mod table;
pub mod vote;
pub(crate) mod voting;

pub use rondo_wire::register::{
    Edit, Held, OlderOutcomes, RegisterRecord, Rejection, Verdict, Version, edit, older, record,
};
pub(crate) use table::Registers;
