//! The slot for one connection, which all callers share.
//!
//! A task of its own opens the connection. So the attempt runs to its end, and the client learns its result, even if
//! every caller has a shorter timeout.

use std::sync::{Arc, Mutex};

use tokio::sync::watch;

use crate::connection::Connection;
use crate::error::Error;
use crate::mutex::lock;

/// Receives the result of an attempt to open a connection.
pub(crate) type OpeningResult = watch::Receiver<Option<Result<Connection, Error>>>;

pub(crate) type Place = Arc<ConnectionSlot>;

#[derive(Debug, Default)]
pub(crate) struct ConnectionSlot(Mutex<Option<SlotContent>>);

#[derive(Clone, Debug)]
pub(crate) enum SlotContent {
    Opening(OpeningResult),
    Open(Connection),
}

impl SlotContent {
    fn is_usable(&self) -> bool {
        match self {
            SlotContent::Opening(result) => result.has_changed().is_ok(),
            SlotContent::Open(connection) => connection.is_open(),
        }
    }
}

impl ConnectionSlot {
    pub(crate) fn holding(connection: Connection) -> Place {
        Arc::new(ConnectionSlot(Mutex::new(Some(SlotContent::Open(connection)))))
    }

    /// Returns the open connection or the attempt in progress.
    pub(crate) fn content(&self) -> Option<SlotContent> {
        lock(&self.0).as_ref().filter(|content| content.is_usable()).cloned()
    }

    pub(crate) fn connection(&self) -> Option<Connection> {
        match self.content()? {
            SlotContent::Open(connection) => Some(connection),
            SlotContent::Opening(_) => None,
        }
    }

    pub(crate) fn is_live(&self) -> bool {
        lock(&self.0).as_ref().is_some_and(SlotContent::is_usable)
    }

    /// Returns the open connection or the attempt in progress. If there is neither, runs the future that `open` returns
    /// as a new attempt.
    pub(crate) fn get_or_open<F: Future<Output = Result<Connection, Error>> + Send + 'static>(
        self: &Place,
        open: impl FnOnce() -> Result<F, Error>,
    ) -> Result<SlotContent, Error> {
        let mut content = lock(&self.0);
        if let Some(content) = content.as_ref().filter(|content| content.is_usable()) {
            return Ok(content.clone());
        }
        let (opening, slot, (sender, result)) = (open()?, Arc::downgrade(self), watch::channel(None));
        tokio::spawn(async move {
            let opened = opening.await;
            if let Some(slot) = slot.upgrade() {
                *lock(&slot.0) = opened.as_ref().ok().cloned().map(SlotContent::Open);
            }
            sender.send_replace(Some(opened));
        });
        Ok(content.insert(SlotContent::Opening(result)).clone())
    }

    /// Empties the slot if it holds a connection for which `is_meant` is true. The requests in flight are not affected.
    pub(crate) fn discard(&self, is_meant: impl FnOnce(&Connection) -> bool) {
        lock(&self.0).take_if(|content| matches!(content, SlotContent::Open(connection) if is_meant(connection)));
    }
}
