//! The client against a fake server.

mod fronts;
mod login;
mod metrics;
mod released_api;
