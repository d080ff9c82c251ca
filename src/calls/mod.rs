//! The calls between the members of a cluster: RPCs over the existing links, so that an operator needs to reach only one
//! node.
//!
//! ```text
//! caller ──link──► shard 0 ──► dispatcher ─┬─► `slow-calls`: jobs, reports, restarts   JSON, one at a time
//!                                          ├─► `standby`: questions to the follower    binary
//!                                          ├─► `key-check`: reads the shards           binary
//!                                          ╰─► answers itself: an unknown kind, a version, a full queue
//! ```
//! [`kinds`] defines the calls, and [`dispatcher`] gives each one to its handler. [`json`] and [`binary`] send calls, and
//! encode their answers.
//!
//! The dispatcher waits for no handler. A member of a standby counts as silent if its reports are late, so they must not
//! queue behind a call that waits for object storage. Long work is started as a job, which the caller polls.

pub(crate) mod binary;
pub(crate) mod dispatcher;
pub(crate) mod json;
mod kinds;

pub(crate) use kinds::{CallKind, Period, Question, RestartCall};
