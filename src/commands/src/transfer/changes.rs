//! Tells a resumed command which keys of a keyspace have changed since its interruption.
//!
//! The command saves the cursor of a change feed, its *mark*. The nodes refuse that cursor for a later keyspace of the
//! same name, and after a rollback of their data, so the mark also identifies the keyspace.

use std::time::Instant;

use bytes::Bytes;
use rondo_client::blocking::Client;
use rondo_client::{FeedEvent, FeedWanted, Get, Options};
use rondo_common::exit::{Exit, Failure};

use crate::limits::{CHANGES_MARK_INTERVAL, CHANGES_MARKED_WITHIN, CHANGES_READ_WITHIN, CHANGES_SILENCE_MAX};

pub(crate) struct KeyspaceChanges {
    client: Client,
    wanted: FeedWanted,
    options: Options,
    renew_at: Instant,
}

/// Why a command cannot continue, and starts again.
pub(crate) type StartAgain = &'static str;

impl KeyspaceChanges {
    pub(crate) fn new(client: Client, keyspace: &str, prefix: &[u8]) -> KeyspaceChanges {
        let (wanted, options) = (FeedWanted::new().prefix(prefix), Options::new().keyspace(keyspace));
        KeyspaceChanges { client, wanted, options, renew_at: Instant::now() }
    }

    /// Replaces `mark` with a current one from time to time, because cursors expire. Keeps it if no feed can start.
    pub(crate) fn renew(&mut self, mark: &mut Option<String>) {
        if Instant::now() < self.renew_at {
            return;
        }
        let mut feed = self.client.feed(&self.wanted.clone().from_now(true), &self.options);
        let until = Instant::now() + CHANGES_MARKED_WITHIN;
        while let Some(left) = until.checked_duration_since(Instant::now())
            && let Ok(Some(event)) = feed.next_within(left)
        {
            if let FeedEvent::Progress { cursor, .. } = event {
                *mark = Some(cursor.to_string());
                break;
            }
        }
        self.renew_at = Instant::now() + CHANGES_MARK_INTERVAL;
    }

    /// Passes each key that has changed since `mark` to `on_key`, and perhaps some others. Stops at its first error.
    ///
    /// # Errors
    /// The outer error says that the cluster cannot tell at the moment.
    pub(crate) fn since(
        &self,
        mark: Option<&str>,
        mut on_key: impl FnMut(Bytes, Get) -> Result<(), StartAgain>,
    ) -> Result<Result<(), StartAgain>, Failure> {
        let Some(cursor) = mark.and_then(|mark| mark.parse().ok()) else {
            return Ok(Err("the interrupted command could not follow the changes of the keyspace"));
        };
        let began = Instant::now();
        let mut feed = self.client.feed(&self.wanted.clone().cursor(Some(cursor)), &self.options);
        let (mut heard_at, mut why) = (began, "the change feed does not catch up, as while keys move".to_owned());
        while let Some(left) =
            (heard_at + CHANGES_SILENCE_MAX).min(began + CHANGES_READ_WITHIN).checked_duration_since(Instant::now())
        {
            match feed.next_within(left) {
                Ok(Some(FeedEvent::Key { key, get })) => match on_key(key, get) {
                    Ok(()) => heard_at = Instant::now(),
                    stopped => return Ok(stopped),
                },
                Ok(Some(FeedEvent::Progress { current: Some(current), .. })) if began <= current => return Ok(Ok(())),
                Ok(Some(FeedEvent::Reset)) => {
                    return Ok(Err(
                        "the interruption is too long ago, or the cluster has returned to an earlier state",
                    ));
                }
                Ok(_) => {}
                Err(_) if feed.cursor_error().is_some() => {
                    return Ok(Err("the keyspace was dropped since the interruption"));
                }
                Err(error) => {
                    why = error.to_string();
                    if !error.is_retryable() {
                        break;
                    }
                }
            }
        }
        let remedy = "repeat the command later, or omit --resume to start again";
        Err(Failure::new(
            Exit::Refused,
            format!("cannot tell which keys have changed since the interruption: {why}; {remedy}"),
        ))
    }
}

pub(crate) fn starting_again(why: StartAgain) {
    crate::eprint_line(format!("rondo: starting again at the beginning: {why}"));
}
