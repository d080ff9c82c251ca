//! Certificates, TLS between nodes, the proof of the cluster key, and the record of clients without a login.

pub(crate) mod anonymous_clients;
pub(crate) mod certificate;
mod certificate_checks;
pub(crate) mod cluster_proof;
pub(crate) mod tls;
