//! The rules of one node in the agreement on topologies. The test plays all other members.

use rondo_protocol::limits::{AGREE_AGAIN_AFTER, AGREE_WITHIN, READMISSION_EPOCHS, RECOVERY_EPOCHS};
use rondo_protocol::now::Instant;
use rondo_protocol::topology::AgreementMessage::{Accept, Accepted, Decided, Prepare, Promise, Refused};
use rondo_protocol::topology::{
    Agreement, AgreementAction, AgreementMessage, ChangeError, DurableState, Member, Topology, TopologyBallot,
    TopologyChange, TopologyVote, Voters,
};

use crate::support::topologies::{create, founded, member, owned_by};

const NOW: Instant = Instant(1);
/// The ballot with which a promise reports a decided topology.
const DECIDED: TopologyBallot = TopologyBallot { round: 0, node: rondo_protocol::node::NodeId(0), life: 0 };

/// A node whose writes are durable at once.
struct Node {
    agreement: Agreement,
    /// The epoch and the ballot of its last prepare request.
    prepared: (u64, TopologyBallot),
    /// The topology of its accept requests since then.
    proposed: Option<Topology>,
    confirmed: Vec<u64>,
}

impl Node {
    fn new(index: usize, topology: &Topology) -> Node {
        Node::with(index, 1, state(index, topology))
    }

    fn with(index: usize, life: u64, state: DurableState) -> Node {
        let agreement = Agreement::new(member(index).id(), life, state);
        Node { agreement, prepared: Default::default(), proposed: None, confirmed: Vec::new() }
    }

    /// Returns the messages that the node sends.
    fn act(&mut self, act: impl FnOnce(&mut Agreement, &mut Vec<AgreementAction>)) -> Vec<AgreementMessage> {
        let (mut actions, mut sent) = (Vec::new(), Vec::new());
        act(&mut self.agreement, &mut actions);
        while !actions.is_empty() {
            match actions.remove(0) {
                AgreementAction::Send(_, message) => {
                    match &message {
                        Prepare { epoch, ballot } => (self.prepared, self.proposed) = ((*epoch, *ballot), None),
                        Accept { topology, .. } => self.proposed = Some(topology.clone()),
                        _ => {}
                    }
                    sent.push(message);
                }
                AgreementAction::Keep(_) => self.agreement.kept(true, &mut actions),
                AgreementAction::Tell(id, Ok(_)) => self.confirmed.push(id),
                AgreementAction::Tell(_, Err(_)) | AgreementAction::Adopt(_) => {}
            }
        }
        sent
    }

    fn request(&mut self, id: u64, change: TopologyChange) {
        self.act(|agreement, actions| agreement.request(id, change, NOW, actions));
    }

    fn receive(&mut self, from: usize, message: AgreementMessage) -> Vec<AgreementMessage> {
        self.act(|agreement, actions| agreement.on_message(member(from).id(), message, NOW, actions))
    }

    fn promises(&mut self, epoch: u64, ballot: TopologyBallot) -> bool {
        self.receive(1, Prepare { epoch, ballot }).iter().any(|message| matches!(message, Promise { .. }))
    }

    fn promised_by(&mut self, from: usize, accepted: Option<(TopologyBallot, &Topology)>) {
        let ((epoch, ballot), accepted) = (self.prepared, accepted.map(|(ballot, it)| (ballot, it.clone())));
        self.receive(from, Promise { epoch, ballot, accepted });
    }

    fn accepted_by(&mut self, from: usize) {
        let (epoch, ballot) = self.prepared;
        self.receive(from, Accepted { epoch, ballot });
    }

    fn epoch(&self) -> u64 {
        self.agreement.topology().epoch
    }
}

fn state(index: usize, topology: &Topology) -> DurableState {
    DurableState::new(member(index).disk, &member(index).name, topology.clone())
}

fn ballot(round: u32, proposer: usize) -> TopologyBallot {
    TopologyBallot { round, node: member(proposer).id(), life: 1 }
}

fn with_keyspace(topology: &Topology, name: &str) -> Topology {
    topology.amended(&create(name)).expect("a new name")
}

/// Members in one rack, of which the first three are the keepers.
fn three_keepers_of(members: usize) -> Topology {
    let mut topology = founded(members);
    topology.members.iter_mut().for_each(|member| member.rack = "rack".to_owned());
    topology
}

fn give_up(index: usize, by: Voters) -> TopologyChange {
    TopologyChange::GiveUp { disks: vec![member(index).disk], writes_off: false, by }
}

#[test]
fn each_promise_is_sent_only_after_its_own_write() {
    let mut agreement = Node::new(0, &founded(3)).agreement;
    let mut actions = Vec::new();
    for round in [1, 2] {
        agreement.on_message(member(1).id(), Prepare { epoch: 2, ballot: ballot(round, 1) }, NOW, &mut actions);
    }
    assert!(matches!(actions[..], [AgreementAction::Keep(_)]), "{actions:?}");
    actions.clear();
    agreement.kept(true, &mut actions);
    assert!(matches!(actions[..], [AgreementAction::Send(..), AgreementAction::Keep(_)]), "{actions:?}");
    actions.clear();
    agreement.kept(false, &mut actions);
    assert_eq!(actions, [], "the second write has failed");
    agreement.look(NOW, &mut actions);
    agreement.kept(true, &mut actions);
    assert!(matches!(actions[..], [AgreementAction::Keep(_), AgreementAction::Send(..)]), "{actions:?}");
}

#[test]
fn a_change_is_confirmed_only_after_its_topology_is_durable() {
    let (mut node, mut actions) = (Node::new(0, &founded(3)), Vec::new());
    node.request(1, create("a"));
    let topology = with_keyspace(&founded(3), "a");
    node.agreement.on_message(member(1).id(), Decided { topology }, NOW, &mut actions);
    assert!(matches!(actions[..], [AgreementAction::Keep(_)]), "{actions:?}");
    node.act(|agreement, actions| agreement.kept(true, actions));
    assert_eq!(node.confirmed, [1]);
}

#[test]
fn an_acceptance_binds_like_a_promise_and_the_last_one_is_reported() {
    for epoch in [2, RECOVERY_EPOCHS] {
        let (mut node, topology) = (Node::new(0, &founded(3)), Topology { epoch, ..founded(3) });
        let (low, high) = (ballot(2, 1).min(ballot(2, 2)), ballot(2, 1).max(ballot(2, 2)));
        for ballot in [ballot(1, 1), high] {
            assert_eq!(node.receive(1, Accept { ballot, topology: topology.clone() }), [Accepted { epoch, ballot }]);
        }
        assert!(!node.promises(epoch, low));
        let ballot = ballot(3, 1);
        assert_eq!(
            node.receive(1, Prepare { epoch, ballot }),
            [Promise { epoch, ballot, accepted: Some((high, topology)) }]
        );
    }
}

#[test]
fn only_a_keeper_on_its_recorded_directory_votes_and_only_on_the_next_epoch() {
    let topology = Topology { epoch: 5, ..founded(4) };
    let (own, copy, empty) = (0, 1, 9 << 32);
    for (index, other_disk, epochs) in [
        (0, own, &[6, READMISSION_EPOCHS, RECOVERY_EPOCHS][..]),
        (3, own, &[READMISSION_EPOCHS, RECOVERY_EPOCHS]),
        (0, copy, &[READMISSION_EPOCHS]),
        (0, empty, &[]),
    ] {
        let state = DurableState { disk: member(index).disk + other_disk, ..state(index, &topology) };
        let votes = |epoch: &u64| Node::with(index, 1, state.clone()).promises(*epoch, ballot(1, 1));
        let voted: Vec<u64> = [4, 5, 6, 7, READMISSION_EPOCHS, RECOVERY_EPOCHS].into_iter().filter(votes).collect();
        assert_eq!(voted, epochs, "member {index} on disk {}", state.disk);
    }
}

#[test]
fn a_member_that_has_voted_in_a_recovery_takes_no_part_in_earlier_epochs() {
    let (epoch, low) = (RECOVERY_EPOCHS, ballot(1, 1));
    for vote in [Prepare { epoch, ballot: low }, Accept { ballot: low, topology: Topology { epoch, ..founded(3) } }] {
        let mut node = Node::new(0, &founded(3));
        node.receive(1, vote);
        assert!(!node.promises(2, ballot(9, 2)));
        node.receive(2, Decided { topology: with_keyspace(&founded(3), "a") });
        assert_eq!(node.epoch(), 1);
    }
}

#[test]
fn a_vote_lasts_until_its_epoch_is_decided() {
    let (mut node, topology) = (Node::new(0, &founded(3)), with_keyspace(&founded(3), "a"));
    node.receive(1, Accept { ballot: ballot(5, 1), topology: topology.clone() });
    node.receive(2, Decided { topology: founded(3) });
    assert!(!node.promises(2, ballot(1, 2)));
    node.receive(1, Decided { topology });
    let (epoch, ballot) = (3, ballot(1, 2));
    assert_eq!(node.receive(2, Prepare { epoch, ballot }), [Promise { epoch, ballot, accepted: None }]);
}

#[test]
fn a_pending_join_does_not_bring_back_a_member_that_the_next_epoch_removes() {
    let start = owned_by(4, 0b0111);
    let mut node = Node::new(0, &start);
    node.request(1, TopologyChange::Join(Member { peer_addr: "moved:7601".to_owned(), ..member(3) }));
    let topology = start.amended(&TopologyChange::Remove { name: member(3).name }).expect("it owns nothing");
    node.receive(1, Decided { topology });
    assert!(!node.agreement.is_busy());
}

#[test]
fn a_copy_of_a_directory_keeps_its_vote_only_in_the_same_epoch() {
    let vote = TopologyVote { recovery: 0, promised: ballot(1, 1), accepted: None };
    let kept = DurableState { vote: vote.clone(), ..state(0, &founded(3)) };
    let vote_of_copy = |topology| DurableState::of_copy(kept.clone(), 7, "n1", topology).vote;
    assert_eq!(vote_of_copy(founded(3)), vote);
    assert_eq!(vote_of_copy(with_keyspace(&founded(3), "a")), TopologyVote::default());
}

#[test]
fn a_restarted_proposer_uses_no_ballot_again() {
    let [first, second] = [1, 2].map(|life| {
        let mut node = Node::with(3, life, state(3, &founded(4)));
        node.request(1, create("a"));
        node.prepared
    });
    assert_ne!(first, second);
}

#[test]
fn a_proposer_counts_only_its_keepers_answers_to_the_current_request() {
    let mut node = Node::new(0, &founded(4));
    node.request(1, create("a"));
    let (epoch, old) = node.prepared;
    node.receive(1, Refused { epoch, ballot: old, promised: ballot(5, 1) });
    node.act(|agreement, actions| agreement.look(NOW + AGREE_AGAIN_AFTER, actions));
    let (_, ballot) = node.prepared;
    let strangers = [(1, epoch, old), (1, epoch - 1, ballot), (3, epoch, ballot)];

    node.promised_by(0, None);
    for (from, epoch, ballot) in strangers {
        node.receive(from, Promise { epoch, ballot, accepted: None });
    }
    node.accepted_by(1);
    assert_eq!((&node.proposed, node.epoch()), (&None, 1));

    node.promised_by(1, None);
    assert!(node.proposed.is_some());
    node.promised_by(2, None);
    node.accepted_by(0);
    for (from, epoch, ballot) in strangers {
        node.receive(from, Accepted { epoch, ballot });
    }
    assert_eq!(node.epoch(), 1);
    node.accepted_by(1);
    assert_eq!(node.epoch(), 2);
}

#[test]
fn a_proposer_completes_the_topology_of_the_highest_ballot_without_confirming_its_own() {
    let [low, high] = ["low", "high"].map(|name| with_keyspace(&founded(3), name));
    let reports = [(ballot(1, 1), &low), (ballot(2, 1), &high)];
    for first in [0, 1] {
        let mut node = Node::new(0, &founded(3));
        node.promises(2, ballot(3, 1));
        node.request(1, create("own"));
        node.promised_by(1, Some(reports[first]));
        node.promised_by(2, Some(reports[1 - first]));
        [1, 2].into_iter().for_each(|keeper| node.accepted_by(keeper));
        assert_eq!((node.agreement.topology(), &node.confirmed[..]), (&high, &[][..]));
    }
}

#[test]
fn the_decision_of_one_change_does_not_confirm_the_change_that_has_taken_its_turn() {
    let decided = Decided { topology: with_keyspace(&founded(3), "a") };
    let mut overtaken = Node::new(0, &founded(3));
    overtaken.request(1, create("a"));
    overtaken.request(2, give_up(2, Voters::Members));
    overtaken.receive(1, decided.clone());
    assert_eq!(overtaken.confirmed, [0; 0]);

    let mut timed_out = Node::new(0, &founded(3));
    timed_out.request(1, create("a"));
    timed_out.act(|agreement, actions| agreement.request(2, create("b"), NOW + AGREE_AGAIN_AFTER, actions));
    timed_out.act(|agreement, actions| agreement.look(NOW + AGREE_WITHIN, actions));
    timed_out.receive(1, decided);
    assert_eq!(timed_out.confirmed, [0; 0]);
}

#[test]
fn a_recovery_builds_on_the_latest_topology_that_may_be_decided() {
    let start = founded(3);
    let [lost, won] = ["lost", "won"].map(|name| with_keyspace(&start, name));
    let later = with_keyspace(&won, "later");
    let change = give_up(2, Voters::Members);
    for (lower, higher) in [
        ((DECIDED, &start), (ballot(1, 1), &won)),
        ((ballot(1, 1), &lost), (ballot(2, 1), &won)),
        ((ballot(1, 1), &lost), (DECIDED, &won)),
        ((DECIDED, &won), (ballot(1, 1), &later)),
    ] {
        for reports in [[lower, higher], [higher, lower]] {
            let mut node = Node::new(0, &start);
            node.request(1, change.clone());
            node.promised_by(0, Some(reports[0]));
            node.promised_by(1, Some(reports[1]));
            assert_eq!(node.proposed, higher.1.amended(&change).ok(), "{:?}", reports.map(|(ballot, _)| ballot));
        }
    }
}

#[test]
fn a_recovery_completes_an_accepted_recovery_whatever_else_is_reported() {
    let start = three_keepers_of(4);
    let other = start.amended(&give_up(3, Voters::Members)).expect("three are left");
    let mut node = Node::new(0, &start);
    node.request(1, give_up(2, Voters::Members));
    node.promised_by(0, Some((ballot(1, 1), &other)));
    node.promised_by(1, Some((DECIDED, &with_keyspace(&start, "a"))));
    node.promised_by(3, Some((DECIDED, &start)));
    assert_eq!(node.proposed, Some(other));
}

/// True if a recovery that starts from `start` proposes a topology after these reports.
fn is_quorum(start: &Topology, change: TopologyChange, reports: &[(usize, TopologyBallot, &Topology)]) -> bool {
    let mut node = Node::new(0, start);
    node.request(1, change);
    reports.iter().for_each(|(from, ballot, topology)| node.promised_by(*from, Some((*ballot, topology))));
    node.proposed.is_some()
}

#[test]
fn a_recovery_needs_most_members_and_most_keepers_or_all_that_are_left() {
    let start = three_keepers_of(6);
    for (lost, by, voters, is_enough) in [
        (&[2][..], Voters::Members, &[0, 1, 3, 4][..], true),
        (&[2], Voters::Members, &[0, 1, 3], false),
        (&[2], Voters::Members, &[0, 3, 4, 5], false),
        (&[2], Voters::Members, &[0, 1, 2, 3], false),
        (&[1, 2], Voters::Members, &[0, 3, 4, 5], true),
        (&[1, 2], Voters::WhoeverIsLeft, &[0, 3, 4], false),
        (&[1, 2], Voters::WhoeverIsLeft, &[0, 3, 4, 5], true),
    ] {
        let disks = lost.iter().map(|index| member(*index).disk).collect();
        let reports: Vec<_> = voters.iter().map(|voter| (*voter, DECIDED, &start)).collect();
        let change = TopologyChange::GiveUp { disks, writes_off: false, by };
        assert_eq!(is_quorum(&start, change, &reports), is_enough, "{voters:?} without {lost:?}");
    }
}

#[test]
fn a_recovery_needs_the_keepers_of_the_decided_topology_and_those_of_an_accepted_one() {
    let start = Topology { epoch: 2, ..three_keepers_of(5) };
    // The third member gets a new disk, so the fourth becomes a keeper.
    let accepted = start.amended(&TopologyChange::Join(Member { disk: 9 << 32, ..member(2) })).expect("a new disk");
    for ([one, other], is_enough) in [([3, 4], false), ([2, 4], false), ([2, 3], true)] {
        let reports = [(0, ballot(1, 1), &accepted), (one, DECIDED, &start), (other, DECIDED, &start)];
        let change = TopologyChange::EndRecovery { epoch: RECOVERY_EPOCHS };
        assert_eq!(is_quorum(&start, change, &reports), is_enough, "{one} and {other}");
    }
}

#[test]
fn a_recovery_needs_most_members_of_the_latest_decided_topology() {
    let start = founded(3);
    let grown = start.amended(&TopologyChange::Join(member(3))).expect("a new name");
    for (ballot, is_enough) in [(DECIDED, false), (ballot(1, 1), true)] {
        let reports = [(0, ballot, &grown), (1, DECIDED, &start)];
        assert_eq!(is_quorum(&start, give_up(2, Voters::Members), &reports), is_enough);
    }
}

#[test]
fn a_recovery_ends_only_in_an_epoch_that_all_members_decide() {
    let recovered = Topology { epoch: RECOVERY_EPOCHS + 1, ..founded(3) };
    let ended = recovered.amended(&TopologyChange::EndRecovery { epoch: RECOVERY_EPOCHS });
    assert!(matches!(ended, Err(ChangeError::OldPlan { .. })), "{ended:?}");
}
