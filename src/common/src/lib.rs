//! The modules that both the server and the commands of `rondo` need. Neither of those crates depends on the other, so
//! they build side by side.
//!
//! | Modules | Job |
//! |---|---|
//! | [`admin_api`] | the requests and responses of the admin port |
//! | [`config`] | the settings of a node, which `rondo dev` writes and `rondo health` reads |
//! | [`backups`] | the places of backups, which nodes write and commands read |
//! | [`rollout`], [`planted`] | the decisions of `rondo cluster restart`, and the bugs that tests plant in such decisions |
//! | [`site_connections`], [`pem`] | connections to another cluster |
//! | [`summary`], [`behind`], [`quorums`], [`text`], [`operations`] | texts and JSON forms that must be equal in both |
//! | [`exit`], [`logging`], [`signals`], [`core_dumps`], [`clock`], [`version`] | the process |

#[cfg(test)]
#[macro_use]
extern crate rondo_time_limit;

pub mod admin_api;
pub mod backups;
pub mod behind;
pub mod clock;
pub mod config;
pub mod core_dumps;
pub mod exit;
pub mod limits;
pub mod logging;
pub mod operations;
pub mod pem;
pub mod planted;
pub mod quorums;
pub mod rollout;
pub mod signals;
pub mod site_connections;
pub mod summary;
pub mod text;
pub mod version;
