//! The requests and responses of the admin port, shared by the node and the commands.
//! `docs/spec/admin-openapi.json` says what each field means.
//!
//! Each module has the [`Route`]s and types of one group of routes. Commands and nodes of different versions work
//! together, so the response types follow these rules:
//!
//! | The field | Is declared as |
//! |---|---|
//! | is always sent since 0.6.0 | a plain type; an answer without it is an error |
//! | is always sent since 0.6.0, and may be `null` | `Option` with `deserialize_with = "nullable"` |
//! | is omitted at times, or is newer than 0.6.0 | `Option` or `default` |
//! | is unknown | nothing: it is ignored, and `--json` prints it |
//!
//! A word such as a state is a `String`, unless a command must understand it, because a later node may add words.
//!
//! A new route needs a [`Route`], a line in `admin::routes` and in `admin::rights`, an operation in the OpenAPI file,
//! and a line in `tests::checks`.

pub mod backups;
pub mod cluster;
pub mod damage;
pub mod insight;
pub mod jobs;
pub mod keys;
pub mod keyspaces;
pub mod log_levels;
pub mod move_report;
pub mod overview;
pub mod quotas;
pub mod restart;
pub mod retime;
pub mod ring;
mod route;
#[cfg(any(test, feature = "samples"))]
pub mod samples;
mod shown_key;
pub mod space;
#[cfg(any(test, feature = "samples"))]
pub mod spec;
pub mod standby;
pub mod status;
#[cfg(test)]
mod tests;
pub mod users;

pub use route::{HttpRequest, Route, Text, decode, json_of, nullable};
pub use shown_key::MayRead;
