//! Defines `Call`, a client request that has been prepared but not started. Python code runs it by blocking on it or by
//! awaiting it.

use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use pyo3::exceptions::PyRuntimeError;
use pyo3::prelude::*;

use crate::engine::{Engine, lock};
use crate::reply::{Failure, Reply, into_python};

/// How often a blocking call checks for signals. This bounds how long Ctrl-C takes to interrupt it.
const SIGNAL_INTERVAL: Duration = Duration::from_millis(50);

pub type Work = Pin<Box<dyn Future<Output = Result<Reply, Failure>> + Send>>;

#[pyclass(frozen, module = "rondo._native")]
pub struct Call {
    work: Mutex<Option<Work>>,
    pub engine: Arc<Engine>,
}

impl Call {
    pub fn new(engine: Arc<Engine>, work: impl Future<Output = Result<Reply, Failure>> + Send + 'static) -> Call {
        Call { work: Mutex::new(Some(Box::pin(work))), engine }
    }

    pub fn take_work(&self) -> PyResult<Work> {
        lock(&self.work).take().ok_or_else(|| PyRuntimeError::new_err("this request cannot be started twice"))
    }
}

#[pymethods]
impl Call {
    /// Runs the request to completion with the GIL released. If a signal handler raises an exception, the request is
    /// abandoned.
    fn wait<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        let mut work = self.take_work()?;
        loop {
            match py.detach(|| self.engine.run_for(SIGNAL_INTERVAL, &mut work)) {
                Some(result) => return into_python(py, &self.engine, result),
                None => py.check_signals()?,
            }
        }
    }
}
