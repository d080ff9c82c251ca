//! Splits a transaction on several keys into *runs*: consecutive commands on one key, of which at least one may write.
//!
//! The caller applies a run like a transaction on one key. Commands that use neither a key nor the connection's state,
//! such as `PING`, do not end a run.

use std::sync::Arc;

use super::{Transaction, TransactionScope};
use crate::access::KeyAccess;
use crate::commands::{ConnectionCommand, Request, parse};
use crate::expiry::Moment;

impl Transaction {
    /// Removes and returns the run that begins at the iterator's position, if one does. `keyspace` is the selected one.
    pub fn next_run(&mut self, keyspace: &Arc<str>) -> Option<Box<Transaction>> {
        if self.singles != 0 {
            return None;
        }
        let mut run = Box::new(Transaction { is_run: true, ..Transaction::new(Arc::clone(keyspace)) });
        let (start, count) = (self.taken, self.count);
        let (mut end, mut may_write, mut has_scripts) = ((start, count), false, false);
        while let Some(arguments) = self.next() {
            let mut scope = run.scope.clone();
            // The default moment has no limit on expiry times, so it accepts all that the real one accepts.
            let access = match parse(&arguments, &Moment::default()) {
                Ok(Request::Keys(request)) => {
                    request.items().for_each(|(key, _)| scope.add(keyspace, key));
                    Some(request.access())
                }
                Ok(Request::Connection(ConnectionCommand::Script(task))) => {
                    has_scripts = true;
                    task.key().inspect(|key| scope.add(keyspace, key));
                    task.key().map(|_| if task.is_read_only() { KeyAccess::Read } else { KeyAccess::Write })
                }
                Ok(Request::Connection(command)) if !is_neutral(&command, keyspace) => break,
                Ok(Request::Connection(_)) | Err(_) => None,
            };
            if !matches!(scope, TransactionScope::OneKey { .. }) {
                break;
            }
            if let Some(access) = access {
                (run.scope, run.has_scripts, end) = (scope, has_scripts, (self.taken, self.count));
                may_write |= access == KeyAccess::Write;
            }
        }
        run.count = count - end.1;
        if !may_write {
            (self.taken, self.count, self.singles) = (start, count, run.count);
            return None;
        }
        (self.taken, self.count) = end;
        run.commands = self.commands[start..self.taken].to_vec();
        Some(run)
    }

    /// Undoes the last [`Transaction::next_run`]. The iterator then returns the commands of `run` one by one.
    pub fn put_back(&mut self, run: &Transaction) {
        (self.taken, self.count, self.singles) = (self.taken - run.commands.len(), self.count + run.count, run.count);
    }

    /// True if this is a run of another transaction. Its reply consists of items of that transaction's reply.
    pub fn is_run(&self) -> bool {
        self.is_run
    }
}

/// True if `command` uses no key, and leaves the connection as it is.
fn is_neutral(command: &ConnectionCommand, keyspace: &str) -> bool {
    use ConnectionCommand::{Echo, Ping, Select, Time, Unwatch};
    matches!(command, Ping(_) | Echo(_) | Time | Unwatch)
        || matches!(command, Select(name) if crate::session::select(name).is_ok_and(|name| name == keyspace))
}
