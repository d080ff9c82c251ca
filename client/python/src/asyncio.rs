//! Delivers the results of client calls to an event loop: that of asyncio, gevent or eventlet.
//!
//! The background thread that runs the calls never takes the GIL. It queues each result and writes a byte to a socket
//! that the loop watches. The loop then takes all queued results at once.

use std::io::{Read, Write};
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Mutex};

use pyo3::prelude::*;
use tokio::task::AbortHandle;

use crate::call::Call;
use crate::engine::{Demand, ProcessLocal, lock};
use crate::reply::{Failure, Reply, into_python};

struct Completed {
    waiter: Py<PyAny>,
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
    /// waiting for [`Completions::take`].
    fn fileno(&self) -> RawFd {
        self.0.reader.as_raw_fd()
    }

    fn start(&self, call: &Call, waiter: Py<PyAny>) -> PyResult<Running> {
        let (work, queue, demand) = (call.take_work()?, Arc::clone(&self.0), call.engine.demand());
        let task = call.engine.runtime.spawn(async move {
            let result = work.await;
            let mut completed = lock(&queue.completed);
            completed.push(Completed { waiter, result, demand });
            let is_first = completed.len() == 1;
            drop(completed);
            if is_first {
                // The write cannot fail: the queue owns both ends of the socket, and only a few bytes are ever unread.
                let _ = (&queue.writer).write(&[0]);
            }
        });
        Ok(Running(ProcessLocal::new(task.abort_handle())))
    }

    /// Returns the completed calls: for each, the waiter that `start` was given, and the reply.
    fn take<'py>(&self, py: Python<'py>) -> PyResult<Vec<(Py<PyAny>, Bound<'py, PyAny>)>> {
        // Read the wake-up byte first, and drain the queue second. In this order, any result that arrives after the
        // drain wakes the event loop again.
        let _ = (&self.0.reader).read(&mut [0; 64]);
        let completed = core::mem::take(&mut *lock(&self.0.completed));
        let convert = |Completed { waiter, result, demand }| Ok((waiter, into_python(py, demand.engine(), result)?));
        completed.into_iter().map(convert).collect()
    }
}

#[pymethods]
impl Running {
    fn cancel(&self) {
        self.0.get().into_iter().for_each(AbortHandle::abort);
    }
}
