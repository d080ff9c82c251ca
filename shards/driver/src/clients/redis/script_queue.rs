//! The order in which a node's one interpreter runs the scripts of all its shards.
//!
//! A script can take a thousand times as long as another one. In the order of arrival, a few connections with such a script
//! would make all others time out. So the different scripts take turns, and each turn may last as long as one run of the
//! slowest among them.

use core::time::Duration;
use std::collections::VecDeque;

use rondo_redis::{Queued, ScriptSource, ScriptTask};

/// The waiting runs `T`, by their scripts.
#[derive(Debug)]
pub struct ScriptQueue<T> {
    /// The first one has the turn.
    scripts: VecDeque<ScriptRuns<T>>,
    turn_left: Duration,
}

#[derive(Debug)]
struct ScriptRuns<T> {
    /// `None` for the commands that manage the cache.
    source: Option<ScriptSource>,
    runs: VecDeque<T>,
    last_took: Duration,
}

impl<T> Default for ScriptQueue<T> {
    fn default() -> Self {
        ScriptQueue { scripts: VecDeque::new(), turn_left: Duration::ZERO }
    }
}

impl<T> ScriptQueue<T> {
    pub fn is_empty(&self) -> bool {
        self.scripts.is_empty()
    }

    pub fn push(&mut self, task: &ScriptTask, run: T) {
        let source = source_of(task);
        if let Some(script) = self.scripts.iter_mut().find(|script| script.source.as_ref() == source) {
            return script.runs.push_back(run);
        }
        self.scripts.push_back(ScriptRuns { source: source.cloned(), runs: [run].into(), last_took: Duration::ZERO });
    }

    /// Passes the next run to `perform`, which returns how long it has taken.
    pub fn run_next(&mut self, perform: impl FnOnce(T) -> Duration) {
        let Some(script) = self.scripts.front_mut() else { return };
        script.last_took = perform(script.runs.pop_front().expect("a script without runs is removed"));
        self.turn_left = self.turn_left.saturating_sub(script.last_took);
        if script.runs.is_empty() {
            self.scripts.pop_front();
        } else if self.turn_left.is_zero() {
            self.scripts.rotate_left(1);
        } else {
            return;
        }
        self.turn_left = self.scripts.iter().map(|script| script.last_took).max().unwrap_or_default();
    }
}

/// A transaction counts as its first script.
fn source_of(task: &ScriptTask) -> Option<&ScriptSource> {
    match task {
        ScriptTask::Run(script) => Some(&script.source),
        ScriptTask::Transaction(transaction) => transaction.queued.iter().find_map(|queued| match queued {
            Queued::Script(task) => source_of(task),
            Queued::Answered(_) | Queued::Keys(_) => None,
        }),
        ScriptTask::Load(_) | ScriptTask::Exists(_) | ScriptTask::Flush => None,
    }
}

#[cfg(test)]
mod tests {
    use rondo_redis::Script;

    use super::*;

    #[test]
    fn scripts_get_equal_time_whatever_one_run_takes() {
        let mut queue = ScriptQueue::default();
        for (text, millis, runs) in [("s", 40, 3), ("a", 10, 9), ("b", 20, 3)] {
            let source = ScriptSource::Text(text.into());
            let task = ScriptTask::Run(Script { source, key: None, arguments: Vec::new(), is_read_only: true });
            (0..runs).for_each(|_| queue.push(&task, (text, Duration::from_millis(millis))));
        }
        let mut order = String::new();
        while !queue.is_empty() {
            queue.run_next(|(text, took)| {
                order += text;
                took
            });
        }
        assert_eq!(order, "saaaabbsaaaabsa");
    }
}
