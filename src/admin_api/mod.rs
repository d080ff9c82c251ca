//! The requests and responses of the admin port, shared by the node ([`crate::admin`]) and the commands
//! ([`crate::cli::connection::admin_client`]). `docs/spec/admin-openapi.json` says what each field means.
//!
//! Each module has the [`Route`]s and types of one group of routes. Commands and nodes of different versions work
//! together, so the response types follow these rules:
//!
//! | The field | Is declared as |
//! |---|---|
//! | is sent by every release | a plain type; an answer without it is an error |
//! | is sent by every release, and may be `null` | `Option` with `deserialize_with = "nullable"` |
//! | is missing in an earlier release | `Option` or `default`, with a comment that names the first release with it |
//! | is unknown | nothing: it is ignored, and `--json` prints it |
//!
//! A word such as a state is a `String`, unless a command must understand it, because a later node may add words. The
//! two releases that call themselves 0.1.0 are "the first release" and "the second release" here.
//!
//! A new route needs a [`Route`], a line in `admin::routes` and in `admin::rights`, an operation in the OpenAPI file,
//! and a line in `tests::checks`.

pub(crate) mod backups;
pub(crate) mod cluster;
pub(crate) mod damage;
pub(crate) mod insight;
pub(crate) mod jobs;
pub(crate) mod keys;
pub(crate) mod keyspaces;
pub(crate) mod log_levels;
pub(crate) mod move_report;
pub(crate) mod overview;
pub(crate) mod quotas;
pub(crate) mod restart;
pub(crate) mod ring;
mod route;
pub(crate) mod space;
pub(crate) mod standby;
pub(crate) mod status;
#[cfg(test)]
pub(crate) mod tests;
pub(crate) mod users;

pub(crate) use route::{HttpRequest, Route, Text, decode, json_of, nullable};
