//! Delivers the results of client calls to an asyncio event loop.
//!
//! The background thread that runs the calls never takes the GIL. It queues each result and writes a byte to a socket
//! that the loop watches. The loop then completes the futures of all queued results at once.

use std::io::{Read, Write};
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Mutex};

use pyo3::intern;
use pyo3::prelude::*;
use tokio::task::AbortHandle;

use crate::call::Call;
use crate::engine::{Demand, ProcessLocal, lock};
use crate::reply::{Failure, Reply, into_python};

struct Completed {
    future: Py<PyAny>,
    result: Result<Reply, Failure>,
    demand: Demand,
}

struct Queue {
    completed: Mutex<Vec<Completed>>,
    writer: UnixStream,
    reader: UnixStream,
}

/// The queue of completed calls for one asyncio event loop.
#[pyclass(frozen, module = "rondo._native")]
pub struct Completions(Arc<Queue>);

/// A handle to an asyncio call that is running as a background task. It can abort the task.
#[pyclass(frozen, module = "rondo._native")]
pub struct Running(ProcessLocal<AbortHandle>);

#[pymethods]
impl Completions {
    #[new]
    fn new() -> PyResult<Completions> {
        let (reader, writer) = UnixStream::pair()?;
        reader.set_nonblocking(true)?;
        Ok(Completions(Arc::new(Queue { completed: Mutex::default(), writer, reader })))
    }

    /// Returns the file descriptor for the asyncio event loop to watch. It becomes readable when completed calls are
    /// waiting for [`Completions::deliver`].
    fn fileno(&self) -> RawFd {
        self.0.reader.as_raw_fd()
    }

    fn start(&self, call: &Call, future: Py<PyAny>) -> PyResult<Running> {
        let (work, queue, demand) = (call.take_work()?, Arc::clone(&self.0), call.engine.demand());
        let task = call.engine.runtime.spawn(async move {
            let result = work.await;
            let mut completed = lock(&queue.completed);
            completed.push(Completed { future, result, demand });
            let is_first = completed.len() == 1;
            drop(completed);
            if is_first {
                // The write cannot fail: the queue owns both ends of the socket, and only a few bytes are ever unread.
                let _ = (&queue.writer).write(&[0]);
            }
        });
        Ok(Running(ProcessLocal::new(task.abort_handle())))
    }

    fn deliver(&self, py: Python<'_>) -> PyResult<()> {
        // Read the wake-up byte first, and drain the queue second. In this order, any result that arrives after the
        // drain wakes the event loop again.
        let _ = (&self.0.reader).read(&mut [0; 64]);
        let completed = core::mem::take(&mut *lock(&self.0.completed));
        let complete = |Completed { future, result, demand }| {
            let future: Bound<'_, PyAny> = future.into_bound(py);
            if future.call_method0(intern!(py, "done"))?.is_truthy()? {
                return Ok(());
            }
            match into_python(py, demand.engine(), result) {
                Ok(value) => future.call_method1(intern!(py, "set_result"), (value,)).map(drop),
                Err(error) => future.call_method1(intern!(py, "set_exception"), (error.into_value(py),)).map(drop),
            }
        };
        // Use `fold` so that an error does not stop the iteration: every future must be completed, or its caller would
        // wait forever.
        completed.into_iter().map(complete).fold(Ok(()), Result::and)
    }
}

#[pymethods]
impl Running {
    fn cancel(&self) {
        self.0.get().into_iter().for_each(AbortHandle::abort);
    }
}
