//! Reads that need the disk: of one key ([`cold_get`]), and of token ranges ([`scan`]).

pub(crate) mod cold_get;
mod keyspace_scan;
pub(crate) mod scan;
