//! The web page at `/` of the admin port, and the `/overview` endpoint, which supplies the data for that page and for
//! `rondo top`.
//!
//! The page is one self-contained document: `page.html` is its structure, `page.css` its style, and the scripts in
//! [`SCRIPTS`] draw into it. The node keeps the load samples and events of the last minutes in [`Memory`], so that a
//! newly opened page can show them.

mod browse;
mod events;
mod history;
mod look_up;
mod overview;
mod query;
#[cfg(test)]
mod script_tests;

use std::collections::hash_map::RandomState;
use std::hash::{BuildHasher, Hasher};
use std::sync::LazyLock;
use std::time::Instant;

use axum::http::header;
use axum::response::IntoResponse;
use rondo_common::clock::unix_millis;
use rondo_shards::NodeStatus;

use crate::jobs::Jobs;
use crate::metrics::shard_threads;
pub(crate) use browse::{get_values, key_values, list_keys};
use events::Events;
use history::History;
pub(crate) use history::percentiles;
pub(crate) use look_up::look_up;
pub(crate) use query::Query;

const SCRIPTS: &[&str] = &[
    include_str!("draw.js"),
    include_str!("ask.js"),
    include_str!("summary.js"),
    include_str!("members.js"),
    include_str!("spread.js"),
    include_str!("chart.js"),
    include_str!("slow.js"),
    include_str!("clients.js"),
    include_str!("keys.js"),
    include_str!("keyspaces.js"),
    include_str!("events.js"),
    include_str!("node.js"),
    include_str!("look_up.js"),
    include_str!("browse.js"),
    include_str!("page.js"),
];

static PAGE: LazyLock<String> = LazyLock::new(|| {
    include_str!("page.html").replace("{css}", include_str!("page.css")).replace("{js}", &SCRIPTS.concat())
});

/// Returns the HTML of the admin web page. The page displays names and keys chosen by clients, which could contain
/// scripts. Its content security policy therefore allows only scripts that carry this response's nonce.
pub(crate) fn page() -> impl IntoResponse {
    let word = || RandomState::new().build_hasher().finish();
    let nonce = format!("{:016x}{:016x}", word(), word());
    let policy = format!(
        "default-src 'none'; script-src 'nonce-{nonce}'; style-src 'nonce-{nonce}'; img-src data:; connect-src 'self'; \
         base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
    );
    let headers = [
        (header::CONTENT_TYPE, "text/html; charset=utf-8".to_owned()),
        (header::CONTENT_SECURITY_POLICY, policy),
        (header::CACHE_CONTROL, "no-store".to_owned()),
    ];
    (headers, PAGE.replace("{nonce}", &nonce))
}

/// The node's load samples and events from the last few minutes, for the admin web page.
#[derive(Debug, Default)]
pub(crate) struct Memory {
    history: History,
    events: Events,
    looked_unix_ms: u64,
}

impl Memory {
    /// Adds a sample of the node's load to the history, and records any new events. Call it every
    /// [`crate::limits::HISTORY_INTERVAL`].
    pub(crate) fn look(&mut self, status: &NodeStatus, jobs: &Jobs) {
        self.history.look(Instant::now(), status, &shard_threads());
        self.events.look(status, &jobs.list());
        self.looked_unix_ms = unix_millis();
    }
}
