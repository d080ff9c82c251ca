//! Python handles for a read-modify-write update in progress and for a held distributed lock.

use std::sync::{Arc, Mutex};

use pyo3::exceptions::PyRuntimeError;
use pyo3::prelude::*;
use pyo3::types::PyList;
use rondo_client::Error;

use crate::call::Call;
use crate::engine::{Demand, Engine, ProcessLocal, lock};
use crate::keyspace::bytes_of;
use crate::reply::{Failure, Reply, list_of};

#[pyclass(frozen, module = "rondo._native")]
pub struct Update(ProcessLocal<(Arc<tokio::sync::Mutex<rondo_client::Update>>, Arc<Engine>)>);

/// A distributed lock that this process holds. Its `Demand` guard keeps the tokio runtime running between Python calls,
/// so that the lease is renewed. A forked child does not hold its parent's lock.
#[pyclass(frozen, module = "rondo._native")]
pub struct Lock {
    #[pyo3(get)]
    fence: u64,
    held: Mutex<ProcessLocal<(rondo_client::Lock, Demand)>>,
}

impl Update {
    pub fn new(engine: &Arc<Engine>, update: rondo_client::Update) -> Update {
        Update(ProcessLocal::new((Arc::new(update.into()), Arc::clone(engine))))
    }
}

#[pymethods]
impl Update {
    fn values<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyList>> {
        let update = self.0.get().and_then(|(update, _)| update.try_lock().ok()).ok_or_else(in_use)?;
        list_of(py, update.values())
    }

    fn commit(&self, value: Option<&Bound<'_, PyAny>>) -> PyResult<Call> {
        let ((update, engine), value) = (self.0.get().ok_or_else(in_use)?.clone(), value.map(bytes_of).transpose()?);
        Ok(Call::new(engine, async move {
            update.lock().await.commit(value).await.map(Reply::Flag).map_err(Failure::of_write)
        }))
    }
}

fn in_use() -> PyErr {
    PyRuntimeError::new_err("this update is already running, or was created in another process before a fork")
}

impl Lock {
    pub fn new(engine: &Arc<Engine>, lock: rondo_client::Lock) -> Lock {
        Lock { fence: lock.fence(), held: Mutex::new(ProcessLocal::new((lock, engine.demand()))) }
    }
}

#[pymethods]
impl Lock {
    fn is_held(&self) -> bool {
        lock(&self.held).get().is_some_and(|(lock, _)| lock.is_held())
    }

    /// Starts to release the lock, and returns a call that waits for that. Returns `None` if the lock is already
    /// released or belongs to another process. The release continues if the call is cancelled or the client closed.
    fn release(&self) -> Option<Call> {
        let (held, demand) = lock(&self.held).take()?;
        let engine = Arc::clone(demand.engine());
        let release = engine.runtime.spawn(async move {
            let _demand = demand;
            held.release().await
        });
        Some(Call::new(engine, async move {
            release.await.unwrap_or(Err(Error::NotSent)).map(Reply::Flag).map_err(Failure::of_write)
        }))
    }
}
