//! Asks all addresses of a name in `join`. They may be several nodes, or one node with IPv4 and IPv6.

use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::thread;

use rondo_protocol::wire::{PeerReject, RejectReason};

use super::newcomer::JoinAnswer;
use crate::limits::SEED_ADDRESSES_MAX;

/// The answers of one entry of `join`, each with the address for messages.
pub(super) struct SeedAnswers(Vec<(String, JoinAnswer)>);

impl SeedAnswers {
    pub(super) fn of(seed: &str, ask: impl Fn(&str) -> io::Result<JoinAnswer> + Sync) -> SeedAnswers {
        let ask = |address: &str| ask(address).unwrap_or_else(JoinAnswer::Failed);
        let only = |answer| SeedAnswers(vec![(seed.to_owned(), answer)]);
        let found: Vec<SocketAddr> = match seed.to_socket_addrs() {
            Ok(found) => found.take(SEED_ADDRESSES_MAX).collect(),
            Err(error) => return only(JoinAnswer::Failed(error)),
        };
        match found[..] {
            [] => only(ask(seed)),
            [address] => only(ask(&address.to_string())),
            _ => SeedAnswers::of_several(at_once(&found, |address| (*address, ask(&address.to_string())))),
        }
    }

    /// Keeps the failures that must prevent the founding of a cluster, because a member may be behind them. An address
    /// does not count if the first one answers, or if only the other IP version does.
    fn of_several(mut answers: Vec<(SocketAddr, JoinAnswer)>) -> SeedAnswers {
        let has_failed = |answer: &JoinAnswer| matches!(answer, JoinAnswer::Failed(_));
        let answering: Vec<SocketAddr> =
            answers.iter().filter(|(_, answer)| !has_failed(answer)).map(|(address, _)| *address).collect();
        let first_has_failed = answers.first().is_some_and(|(_, answer)| has_failed(answer));
        let counts = |failed: &SocketAddr| {
            answering.is_empty()
                || first_has_failed && answering.iter().any(|other| other.is_ipv4() == failed.is_ipv4())
        };
        answers.retain(|(address, answer)| !has_failed(answer) || counts(address));
        SeedAnswers(answers.into_iter().map(|(address, answer)| (address.to_string(), answer)).collect())
    }

    pub(super) fn into_all(self) -> Vec<(String, JoinAnswer)> {
        self.0
    }

    /// The answer that stands for the whole entry: a reason to wait, or else the latest topology.
    pub(super) fn into_one(self) -> Option<(String, JoinAnswer)> {
        self.0.into_iter().max_by_key(|(_, answer)| match answer {
            JoinAnswer::Rejected(PeerReject { reason: RejectReason::NameTaken, .. }) => (3, 0),
            JoinAnswer::Rejected(PeerReject { reason: RejectReason::NotYet, .. }) => (2, 0),
            JoinAnswer::Admitted(topology) => (1, topology.epoch),
            JoinAnswer::Rejected(_) | JoinAnswer::Waits(_) | JoinAnswer::Failed(_) => (0, 0),
        })
    }
}

/// Applies `work` to each item on a thread of its own, and returns the results in order.
pub(super) fn at_once<T: Sync, R: Send>(items: &[T], work: impl Fn(&T) -> R + Sync) -> Vec<R> {
    thread::scope(|scope| {
        let threads: Vec<_> = items.iter().map(|item| scope.spawn(|| work(item))).collect();
        threads
            .into_iter()
            .map(|thread| thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
            .collect()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The addresses whose outcomes count, if those marked `true` answer.
    fn counted(addresses: &[(&str, bool)]) -> Vec<String> {
        let outcome = |(address, answers): &(&str, bool)| {
            let answer = match answers {
                true => JoinAnswer::Rejected(PeerReject { reason: RejectReason::NotYet, message: String::new() }),
                false => JoinAnswer::Failed(io::ErrorKind::TimedOut.into()),
            };
            (address.parse().expect("an address"), answer)
        };
        let answers = SeedAnswers::of_several(addresses.iter().map(outcome).collect());
        answers.into_all().into_iter().map(|(address, _)| address).collect()
    }

    #[test]
    fn a_silent_address_hides_no_answer_and_prevents_a_founding_only_if_it_may_be_another_node() {
        let [one, two, six] = ["10.0.0.1:1", "10.0.0.2:1", "[fd00::1]:1"];
        assert_eq!(counted(&[(one, false), (two, true)]), [one, two]);
        assert_eq!(counted(&[(six, false), (one, true)]), [one]);
        assert_eq!(counted(&[(one, true), (two, false)]), [one]);
        assert_eq!(counted(&[(six, false), (one, false)]), [six, one]);
    }
}
