//! The commands that administer the whole cluster: members, keyspaces, users and settings.

mod advice;
pub(super) mod audit;
mod authorities;
pub(super) mod keyspaces;
pub(super) mod members;
pub(super) mod quotas;
mod recovery;
pub(super) mod reload;
pub(super) mod users;
