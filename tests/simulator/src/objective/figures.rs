//! The latencies and failures that a program has seen.

use core::fmt;
use core::time::Duration;

use rondo_protocol::now::Instant;

use crate::fault::Seat;

/// One request of a program.
#[derive(Clone, Copy, Debug)]
pub struct Sample {
    pub is_put: bool,
    /// When the request was due. Latencies count from here, also if the program could not send it at once.
    pub begun: Instant,
    /// The node that was asked last.
    pub node: Option<Seat>,
    /// The node that has kept the request without an answer until a repetition had no time left.
    pub held_by: Option<Seat>,
    pub ending: Ending,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Ending {
    Unanswered,
    /// It succeeded within its timeout, with this latency.
    Done(Duration),
    Failed,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Figures {
    pub done: usize,
    pub failed: usize,
    /// Failed puts that were sent to the faulty node before a client could know of the fault. They are not in `failed`.
    pub lost_with_node: usize,
    pub get_p99: Duration,
    pub get_max: Duration,
    pub put_p99: Duration,
}

impl Figures {
    /// Sums up `samples`. `is_lost_with_node` decides about each put that has failed.
    pub fn of(samples: &[Sample], is_lost_with_node: impl Fn(&Sample) -> bool) -> Figures {
        let (mut figures, mut gets, mut puts) = (Figures::default(), Vec::new(), Vec::new());
        for sample in samples {
            match sample.ending {
                Ending::Done(latency) if sample.is_put => puts.push(latency),
                Ending::Done(latency) => gets.push(latency),
                Ending::Failed | Ending::Unanswered if sample.is_put && is_lost_with_node(sample) => {
                    figures.lost_with_node += 1;
                }
                Ending::Failed | Ending::Unanswered => figures.failed += 1,
            }
        }
        gets.sort_unstable();
        puts.sort_unstable();
        let p99 = |sorted: &[Duration]| sorted.get(sorted.len() * 99 / 100).copied().unwrap_or_default();
        let get_max = gets.last().copied().unwrap_or_default();
        Figures { done: gets.len() + puts.len(), get_p99: p99(&gets), get_max, put_p99: p99(&puts), ..figures }
    }

    /// The head of the table whose rows end with the text form of figures.
    pub const HEAD: &str = "| Event | done | failed | puts lost with the node | P99 of gets, ms | slowest get, ms | P99 of puts, ms |\n\
        |---|--:|--:|--:|--:|--:|--:|";
}

impl fmt::Display for Figures {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Figures { done, failed, lost_with_node, .. } = self;
        let [get_p99, get_max, put_p99] =
            [self.get_p99, self.get_max, self.put_p99].map(|time| time.as_secs_f64() * 1e3);
        write!(out, "{done} | {failed} | {lost_with_node} | {get_p99:.1} | {get_max:.1} | {put_p99:.1}")
    }
}
