//! Delivers the events of a running watch or change feed to Python.

use std::sync::Arc;

use pyo3::exceptions::PyRuntimeError;
use pyo3::prelude::*;
use rondo_client::{Bytes, Error, Feed, FeedEvent, Get, Watch, WatchEvent};
use tokio::sync::Mutex;

use crate::call::Call;
use crate::engine::{Engine, ProcessLocal};
use crate::reply::{Failure, Reply};

#[pyclass(frozen, module = "rondo._native")]
pub struct Events(ProcessLocal<(Arc<Mutex<Source>>, Arc<Engine>)>);

pub enum Source {
    Keys(Box<Watch>),
    Feed { feed: Box<Feed>, resumes_listing: bool },
}

pub enum Event {
    Key(Bytes, Get),
    /// A change feed event without a key, such as a progress report. Holds the name of the event's Python class in
    /// `rondo._results`, and the feed's resume cursor if the event has one.
    Mark(&'static str, Option<String>),
    /// The message of a retryable error. The event stream continues after it.
    Stalled(String),
}

impl Events {
    pub fn new(engine: &Arc<Engine>, source: Source) -> Events {
        Events(ProcessLocal::new((Arc::new(source.into()), Arc::clone(engine))))
    }
}

#[pymethods]
impl Events {
    fn next(&self) -> PyResult<Call> {
        let foreign =
            || PyRuntimeError::new_err("the watch belongs to another process: start a new one after the fork");
        let (source, engine) = self.0.get().ok_or_else(foreign)?.clone();
        Ok(Call::new(engine, async move {
            let mut source = source.lock().await;
            match source.next().await {
                Ok(event) => Ok(Reply::Event(event)),
                Err(error) if error.is_retryable() => Ok(Reply::Event(Event::Stalled(error.to_string()))),
                Err(error) => match &*source {
                    Source::Feed { feed, .. } if feed.cursor_error().is_some() => Ok(Reply::Invalid(error.to_string())),
                    Source::Feed { .. } | Source::Keys(_) => Err(Failure::of_read(error)),
                },
            }
        }))
    }
}

impl Source {
    async fn next(&mut self) -> Result<Event, Error> {
        loop {
            return Ok(match self {
                Source::Keys(watch) => match watch.next().await? {
                    WatchEvent::Key { key, get } => Event::Key(key, get),
                    _ => continue,
                },
                Source::Feed { feed, resumes_listing } => match feed.next().await? {
                    FeedEvent::Key { key, get } => Event::Key(key, get),
                    FeedEvent::Reset => Event::Mark("Reset", None),
                    FeedEvent::Listing { cursor } if *resumes_listing => {
                        Event::Mark("Listing", Some(cursor.to_string()))
                    }
                    FeedEvent::Loaded { cursor } => Event::Mark("Loaded", Some(cursor.to_string())),
                    FeedEvent::Progress { cursor, .. } => Event::Mark("Progress", Some(cursor.to_string())),
                    _ => continue,
                },
            });
        }
    }
}
