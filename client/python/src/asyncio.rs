//! Delivers the results of client calls to an event loop: that of asyncio, gevent or eventlet.
//!
//! The background thread that runs the calls never takes the GIL. It queues each result and writes a byte to a socket
//! that the loop watches. The loop then takes all queued results at once.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use pyo3::prelude::*;
use tokio::task::AbortHandle;

use crate::call::Call;
use crate::engine::{Demand, ProcessLocal, lock};
use crate::reply::{Failure, Reply, into_python};
use crate::wake_up::WakeUp;

struct Completed {
    waiter: Py<PyAny>,
    result: Result<Reply, Failure>,
    demand: Demand,
}

struct Queue {
    completed: Mutex<Vec<Completed>>,
    wake_up: WakeUp,
}

/// The queue of completed calls for one event loop.
#[pyclass(frozen, module = "rondo._native")]
pub struct Completions(Arc<Queue>);

/// A handle to an asyncio call that is running as a background task. It can abort the task.
#[pyclass(frozen, module = "rondo._native")]
pub struct Running {
    task: ProcessLocal<AbortHandle>,
    /// An aborted task may still complete. This keeps its result out of the queue.
    is_cancelled: Arc<AtomicBool>,
}

#[pymethods]
impl Completions {
    #[new]
    fn new(is_over_tcp: bool) -> PyResult<Completions> {
        Ok(Completions(Arc::new(Queue { completed: Mutex::default(), wake_up: WakeUp::new(is_over_tcp)? })))
    }

    /// Returns the socket for the event loop to watch. It becomes readable when completed calls are waiting for
    /// [`Completions::take`].
    fn fileno(&self) -> i128 {
        self.0.wake_up.number().into()
    }

    fn start(&self, call: &Call, waiter: Py<PyAny>) -> PyResult<Running> {
        let (work, queue, demand) = (call.take_work()?, Arc::clone(&self.0), call.engine.demand());
        let is_cancelled = Arc::new(AtomicBool::new(false));
        let is_unwanted = Arc::clone(&is_cancelled);
        let task = call.engine.runtime.spawn(async move {
            let result = work.await;
            let mut completed = lock(&queue.completed);
            if is_unwanted.load(Ordering::Relaxed) {
                return;
            }
            completed.push(Completed { waiter, result, demand });
            let is_first = completed.len() == 1;
            drop(completed);
            if is_first {
                queue.wake_up.signal();
            }
        });
        Ok(Running { task: ProcessLocal::new(task.abort_handle()), is_cancelled })
    }

    /// Returns the completed calls: for each, the waiter that `start` was given, and the reply.
    fn take<'py>(&self, py: Python<'py>) -> PyResult<Vec<(Py<PyAny>, Bound<'py, PyAny>)>> {
        // Read the wake-up byte first, and drain the queue second. In this order, any result that arrives after the
        // drain wakes the event loop again.
        self.0.wake_up.clear();
        let completed = core::mem::take(&mut *lock(&self.0.completed));
        let convert = |Completed { waiter, result, demand }| Ok((waiter, into_python(py, demand.engine(), result)?));
        completed.into_iter().map(convert).collect()
    }
}

#[pymethods]
impl Running {
    fn cancel(&self) {
        self.is_cancelled.store(true, Ordering::Relaxed);
        self.task.get().into_iter().for_each(AbortHandle::abort);
    }
}
