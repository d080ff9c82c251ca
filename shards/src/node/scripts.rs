//! The thread that runs the scripts of Redis clients. One library call of a script may run long, so no executor does it.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::thread;

use flume::{Receiver, Sender};
use rondo_driver::clients::ScriptCall;
use rondo_script::Interpreter;

use crate::limits::SCRIPTS_WAITING_MAX;
use crate::shard::mesh::{Mesh, WaitForRoom};
use crate::shard::reactor::Reactor;

/// The sending end to the thread, which ends with the last of them.
#[derive(Clone, Debug)]
pub(crate) struct ScriptThread {
    calls: Sender<Box<ScriptCall>>,
}

impl ScriptThread {
    pub(crate) fn start(mesh: Mesh) -> io::Result<ScriptThread> {
        let (sender, calls) = flume::bounded(SCRIPTS_WAITING_MAX);
        thread::Builder::new().name("scripts".to_owned()).spawn(move || run(&calls, &mesh))?;
        Ok(ScriptThread { calls: sender })
    }
}

fn run(calls: &Receiver<Box<ScriptCall>>, mesh: &Mesh) {
    let mut interpreter = Interpreter::default();
    for mut call in calls {
        let work = || interpreter.perform(&call.task, &mut call.key, call.protocol);
        let reply = catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|_| {
            // Its state is unknown, and the panic is in the log. Clients send the texts of their scripts again.
            interpreter = Interpreter::default();
            b"-ERR the interpreter has failed on this script\r\n".to_vec()
        });
        mesh.run(call.home, WaitForRoom::Always, move |reactor| reactor.finish_script(*call, Some(reply)));
    }
}

impl Reactor {
    pub(crate) fn interpret(&mut self, call: Box<ScriptCall>) {
        if let Err(error) = self.scripts.calls.try_send(call) {
            self.finish_script(*error.into_inner(), None);
        }
    }

    fn finish_script(&mut self, call: ScriptCall, reply: Option<Vec<u8>>) {
        self.clients.answer_script(call, reply, self.now.instant);
    }
}
