//! Converts results and errors to built-in types, from which `rondo._results.result_of` builds its classes.
//!
//! A tuple holds the name of a builder there, and its arguments. Any other object is the result itself.

use std::sync::Arc;
use std::time::SystemTime;

use pyo3::IntoPyObjectExt;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyBytes, PyList, PyTuple};
use rondo_client::{Bytes, Change, Changed, Context, Error, Get, Keys, Outcome, Written};

use crate::engine::Engine;
use crate::following::{Event, Events, Source};
use crate::handles::{Lock, Update};

pub enum Reply {
    Flag(bool),
    Seconds(f64),
    /// The result of a get, to be returned to Python as just the value. Raises an exception instead if the key has
    /// several concurrent values (siblings).
    Value(Get),
    Outcome(Outcome),
    /// The results of a batch, returned as a list with a result or an exception for each operation.
    Batch(Vec<Result<Reply, Failure>>),
    /// The results of a batch, to be raised as an exception if any operation failed. If several failed, the error
    /// raised is preferably that of a write whose outcome is unknown.
    All(Vec<Result<Reply, Failure>>),
    Keys(Keys),
    Update(Box<rondo_client::Update>),
    Lock(Option<rondo_client::Lock>),
    Events(Source),
    Event(Event),
    /// Raises `InvalidArgumentError` with this text.
    Invalid(String),
}

pub struct Failure {
    error: Error,
    is_write: bool,
}

impl Failure {
    pub fn of_read(error: Error) -> Failure {
        Failure { error, is_write: false }
    }

    pub fn of_write(error: Error) -> Failure {
        Failure { error, is_write: true }
    }

    fn is_unknown(&self) -> bool {
        self.is_write && self.error.changed() == Changed::Perhaps
    }
}

pub fn invalid_argument(py: Python<'_>, message: String) -> PyErr {
    static CLASS: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    let error = CLASS.import(py, "rondo._errors", "InvalidArgumentError").and_then(|class| class.call1((message,)));
    error
        .and_then(|error| error.setattr("kind", "bad_input").map(|()| error))
        .map_or_else(|error| error, PyErr::from_value)
}

pub fn into_python<'py>(
    py: Python<'py>,
    engine: &Arc<Engine>,
    result: Result<Reply, Failure>,
) -> PyResult<Bound<'py, PyAny>> {
    let convert_all = |results: Vec<_>| -> PyResult<Vec<_>> {
        results.into_iter().map(|result| into_python(py, engine, result)).collect()
    };
    let reply = match result {
        Ok(reply) => reply,
        Err(failure) => {
            let (error, is_unknown) = (&failure.error, failure.is_unknown());
            let retry_after = match error {
                Error::Refused { retry_after, .. } => retry_after.map(|delay| delay.as_secs_f64()),
                _ => None,
            };
            let (message, is_retryable) = (error.to_string(), error.is_retryable());
            return ("error", (error.kind(), message, is_unknown, is_retryable, retry_after, error.is_standby()))
                .into_bound_py_any(py);
        }
    };
    match reply {
        Reply::Flag(flag) => flag.into_bound_py_any(py),
        Reply::Seconds(seconds) => seconds.into_bound_py_any(py),
        Reply::Value(Get { values, .. }) if 1 < values.len() => {
            let message =
                format!("the key has {} siblings: read() returns them, and update() merges them", values.len());
            ("error", ("siblings", message)).into_bound_py_any(py)
        }
        Reply::Value(found) => found.value().map(|value| PyBytes::new(py, value)).into_bound_py_any(py),
        Reply::Outcome(outcome) => outcome_object(py, outcome),
        Reply::Batch(results) => ("batch", convert_all(results)?).into_bound_py_any(py),
        Reply::All(mut results) => {
            if let Some(worst) = results.iter().position(|result| result.as_ref().is_err_and(Failure::is_unknown)) {
                results.swap(0, worst);
            }
            // The items are values or flags, so only an error is a tuple.
            let objects = convert_all(results)?;
            let error = objects.iter().find(|object| object.is_instance_of::<PyTuple>()).cloned();
            error.map_or_else(|| objects.into_bound_py_any(py), Ok)
        }
        Reply::Keys(Keys { keys, next }) => {
            ("page", (list_of(py, &keys)?, next.map(|next| next.to_string()))).into_bound_py_any(py)
        }
        Reply::Update(update) => Update::new(engine, *update).into_bound_py_any(py),
        Reply::Lock(lock) => lock.map(|lock| Lock::new(engine, lock)).into_bound_py_any(py),
        Reply::Events(source) => Events::new(engine, source).into_bound_py_any(py),
        Reply::Event(Event::Key(key, get)) => {
            ("KeyState", (PyBytes::new(py, &key), outcome_object(py, Outcome::Get(get))?)).into_bound_py_any(py)
        }
        Reply::Event(Event::Mark(class, cursor)) => (class, Vec::from_iter(cursor)).into_bound_py_any(py),
        Reply::Event(Event::Stalled(reason)) => reason.into_bound_py_any(py),
        Reply::Invalid(message) => ("error", ("bad_input", message)).into_bound_py_any(py),
    }
}

fn outcome_object(py: Python<'_>, outcome: Outcome) -> PyResult<Bound<'_, PyAny>> {
    let bytes_of = |context: &Context| PyBytes::new(py, context.as_bytes());
    match outcome {
        Outcome::Get(Get { values, context, expires_at, .. }) => {
            let seconds = expires_at.and_then(|at| at.duration_since(SystemTime::UNIX_EPOCH).ok());
            let fields = (list_of(py, &values)?, bytes_of(&context), seconds.map(|time| time.as_secs_f64()));
            ("Entry", fields).into_bound_py_any(py)
        }
        Outcome::Written(Written { context, versions, .. }) => {
            let context = (!context.is_empty()).then(|| bytes_of(&context));
            ("Written", (context, versions)).into_bound_py_any(py)
        }
        Outcome::Change(Change { is_made, value, context, .. }) => {
            let value = value.map(|value| PyBytes::new(py, &value));
            ("Change", (is_made, value, bytes_of(&context))).into_bound_py_any(py)
        }
    }
}

pub fn list_of<'py>(py: Python<'py>, values: &[Bytes]) -> PyResult<Bound<'py, PyList>> {
    PyList::new(py, values.iter().map(|value| PyBytes::new(py, value)))
}
