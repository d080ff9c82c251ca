//! Converts results and errors to the classes of `rondo._results` and `rondo._errors`.

use std::sync::Arc;
use std::time::SystemTime;

use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyBytes, PyList};
use pyo3::{IntoPyObjectExt, intern};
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

    fn into_exception(self, py: Python<'_>) -> PyErr {
        exception(py, self.error.kind(), self.error.to_string(), self.is_unknown(), self.error.is_retryable())
    }
}

pub fn invalid_argument(py: Python<'_>, message: String) -> PyErr {
    exception(py, "bad_input", message, false, false)
}

fn exception(py: Python<'_>, kind: &str, message: String, is_unknown: bool, is_retryable: bool) -> PyErr {
    static ERROR_OF: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    let error_of = ERROR_OF.import(py, "rondo._errors", "error_of");
    error_of
        .and_then(|make| make.call1((kind, message, is_unknown, is_retryable)))
        .map_or_else(|error| error, PyErr::from_value)
}

pub fn into_python<'py>(
    py: Python<'py>,
    engine: &Arc<Engine>,
    result: Result<Reply, Failure>,
) -> PyResult<Bound<'py, PyAny>> {
    match result.map_err(|failure| failure.into_exception(py))? {
        Reply::Flag(flag) => flag.into_bound_py_any(py),
        Reply::Seconds(seconds) => seconds.into_bound_py_any(py),
        Reply::Value(Get { values, .. }) if 1 < values.len() => {
            let message =
                format!("the key has {} siblings: read() returns them, and update() merges them", values.len());
            Err(exception(py, "siblings", message, false, false))
        }
        Reply::Value(found) => found.value().map(|value| PyBytes::new(py, value)).into_bound_py_any(py),
        Reply::Outcome(outcome) => outcome_object(py, outcome),
        Reply::Batch(results) => {
            let object = |result| {
                into_python(py, engine, result).unwrap_or_else(|error| error.into_value(py).into_bound(py).into_any())
            };
            Ok(PyList::new(py, results.into_iter().map(object))?.into_any())
        }
        Reply::All(mut results) => {
            if let Some(worst) = results.iter().position(|result| result.as_ref().is_err_and(Failure::is_unknown)) {
                results.swap(0, worst);
            }
            let objects: Vec<_> =
                results.into_iter().map(|result| into_python(py, engine, result)).collect::<PyResult<_>>()?;
            objects.into_bound_py_any(py)
        }
        Reply::Keys(Keys { keys, next }) => {
            (list_of(py, &keys)?, next.map(|next| next.to_string())).into_bound_py_any(py)
        }
        Reply::Update(update) => Update::new(engine, *update).into_bound_py_any(py),
        Reply::Lock(lock) => lock.map(|lock| Lock::new(engine, lock)).into_bound_py_any(py),
        Reply::Events(source) => Events::new(engine, source).into_bound_py_any(py),
        Reply::Event(Event::Key(key, get)) => {
            let fields = (PyBytes::new(py, &key), outcome_object(py, Outcome::Get(get))?);
            results_module(py)?.call_method1(intern!(py, "KeyState"), fields)
        }
        Reply::Event(Event::Mark(class, None)) => results_module(py)?.call_method0(class),
        Reply::Event(Event::Mark(class, Some(cursor))) => results_module(py)?.call_method1(class, (cursor,)),
        Reply::Event(Event::Stalled(reason)) => reason.into_bound_py_any(py),
        Reply::Invalid(message) => Err(invalid_argument(py, message)),
    }
}

fn results_module(py: Python<'_>) -> PyResult<&Bound<'_, PyModule>> {
    static RESULTS: PyOnceLock<Py<PyModule>> = PyOnceLock::new();
    Ok(RESULTS.get_or_try_init(py, || py.import("rondo._results").map(Bound::unbind))?.bind(py))
}

fn outcome_object(py: Python<'_>, outcome: Outcome) -> PyResult<Bound<'_, PyAny>> {
    let results = results_module(py)?;
    let bytes_of = |context: &Context| PyBytes::new(py, context.as_bytes());
    match outcome {
        Outcome::Get(Get { values, context, expires_at, .. }) => {
            let seconds = expires_at.and_then(|at| at.duration_since(SystemTime::UNIX_EPOCH).ok());
            let fields = (list_of(py, &values)?, bytes_of(&context), seconds.map(|time| time.as_secs_f64()));
            results.call_method1(intern!(py, "entry_of"), fields)
        }
        Outcome::Written(Written { context, versions, .. }) => {
            // Return the causal context only if the key has at most one version. With several, the next put would use
            // the context to overwrite concurrent values that the caller has never read.
            let context = (versions <= 1 && !context.is_empty()).then(|| bytes_of(&context));
            results.call_method1(intern!(py, "Written"), (context, versions))
        }
        Outcome::Change(Change { is_made, value, context, .. }) => {
            let value = value.map(|value| PyBytes::new(py, &value));
            results.call_method1(intern!(py, "Change"), (is_made, value, bytes_of(&context)))
        }
    }
}

pub fn list_of<'py>(py: Python<'py>, values: &[Bytes]) -> PyResult<Bound<'py, PyList>> {
    PyList::new(py, values.iter().map(|value| PyBytes::new(py, value)))
}
