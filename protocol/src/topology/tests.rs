//! Agreement while messages are lost, repeated and delayed, and machines lose their power.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::agreement::{TopologyBallot, Undecided};
use super::site::{LinkLogin, LinkStage, PrimaryLink, SiteChange, SiteError};
use super::*;
use crate::access::{Authority, PasswordHash, Rights, User};
use crate::causality::Hlc;
use crate::limits::{AGREE_ANSWERS_MAX, READMISSION_EPOCHS, RECOVERY_EPOCHS};
use crate::now::Instant;
use crate::ring::VNodeBits;
use crate::standby::{RingCoverage, StandbyCursor};
use crate::view::ConflictPolicy;
use crate::wire::reply::Refusal;
use crate::wire::request::Level;
use crate::wire::{Frame, Header, NamedFeatures, PeerFrame, PeerJoin, PeerVersion, decode_peer, next_frame};

fn member(number: usize) -> Member {
    let name = format!("n{number}");
    let (rack, peer_addr) = (format!("r{}", number % 3), format!("{name}:7601"));
    // Numbers that differ only in their lower half are those of copies.
    Member { name, disk: (number as u64) << 32, rack, peer_addr, weight: 1, since: 0, key: None }
}

fn keyspace(name: &str) -> Keyspace {
    Keyspace::new(name, 3, ConflictPolicy::Lww)
}

fn founded(members: usize) -> Topology {
    let bits = VNodeBits::new(4).expect("4 bits");
    Topology::found(
        (7, "test"),
        bits,
        (1..=members).map(member).collect(),
        vec![keyspace("default")],
        Access::default(),
    )
    .expect("a ring")
}

#[test]
fn a_keyspace_says_how_long_values_stay_and_how_long_they_may() {
    let [hour, day] = [3600, 86_400].map(Duration::from_secs);
    let of = |ttl, ttl_max| Keyspace { ttl, ttl_max, ..keyspace("sessions") };
    for (ttl, ttl_max, asked, stays) in [
        (None, None, None, Ok(None)),
        (None, None, Some(day), Ok(Some(day))),
        (Some(hour), None, None, Ok(Some(hour))),
        (Some(hour), None, Some(Duration::MAX), Ok(Some(Duration::MAX))),
        (None, Some(hour), None, Ok(Some(hour))),
        (Some(hour), Some(day), Some(day), Ok(Some(day))),
        (Some(hour), Some(hour), Some(day), Err(Refusal::BadTtl)),
    ] {
        assert_eq!(of(ttl, ttl_max).lifetime(asked), stays, "{ttl:?} {ttl_max:?} {asked:?}");
    }
    let bad = TopologyChange::CreateKeyspace(of(Some(day), Some(hour)));
    assert_eq!(founded(1).amended(&bad), Err(ChangeError::BadTtl { ttl: day, ttl_max: hour }));
}

/// A cluster in one thread.
struct World {
    random: u64,
    now: Instant,
    /// The durable state of each node, and its running process.
    disks: Vec<DurableState>,
    nodes: Vec<Option<Agreement>>,
    /// The write in progress of each node.
    writes: Vec<Option<DurableState>>,
    /// Messages on their way: receiver, sender, message.
    letters: Vec<(usize, usize, AgreementMessage)>,
    /// Each epoch that some node has acted by.
    adopted: BTreeMap<u64, Topology>,
    told: Vec<(u64, Result<u64, Undecided>)>,
    losses: u64,
}

impl World {
    fn new(seed: u64, members: usize) -> World {
        let durable_state = |number| DurableState::new(member(number).disk, &member(number).name, founded(members));
        let mut world = World {
            random: seed,
            now: Instant(1),
            disks: (1..=members).map(durable_state).collect(),
            nodes: (0..members).map(|_| None).collect(),
            writes: vec![None; members],
            letters: Vec::new(),
            adopted: BTreeMap::new(),
            told: Vec::new(),
            losses: 0,
        };
        (0..members).for_each(|node| world.start(node));
        world
    }

    fn draw(&mut self, below: u64) -> u64 {
        self.random = self.random.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(0x1405_7b7e_f767_814f);
        (self.random >> 33) % below
    }

    fn id(node: usize) -> NodeId {
        member(node + 1).id()
    }

    fn start(&mut self, node: usize) {
        let life = self.draw(1 << 30);
        self.nodes[node] = Some(Agreement::new(World::id(node), life, self.disks[node].clone()));
    }

    fn act(&mut self, node: usize, act: impl FnOnce(&mut Agreement, Instant, &mut Vec<AgreementAction>)) {
        let mut actions = Vec::new();
        if let Some(agreement) = &mut self.nodes[node] {
            act(agreement, self.now, &mut actions);
        }
        for action in actions {
            match action {
                AgreementAction::Send(to, word) => {
                    let to = (0..self.nodes.len()).find(|other| World::id(*other) == to).expect("a member");
                    self.letters.push((to, node, word));
                }
                AgreementAction::Keep(durable_state) => {
                    assert!(self.writes[node].is_none(), "it writes twice at a time");
                    self.writes[node] = Some(*durable_state);
                }
                AgreementAction::Adopt(topology) => {
                    assert!(topology.epoch <= self.disks[node].topology.epoch, "it acts by what is not durable");
                    let known = self.adopted.entry(topology.epoch).or_insert_with(|| topology.clone());
                    assert_eq!(*known, topology, "two topologies for one epoch");
                }
                AgreementAction::Tell(id, outcome) => self.told.push((id, outcome)),
            }
        }
    }

    /// Random nodes request changes, again and again, while faults occur.
    fn quarrel(seed: u64) -> World {
        let mut world = World::new(seed, 1 + seed as usize % 6);
        world.losses = seed % 3;
        for step in 0..4000 {
            if step % 200 == 0 {
                let node = world.draw(world.nodes.len() as u64) as usize;
                let change = TopologyChange::CreateKeyspace(keyspace(&format!("k{step}")));
                world.act(node, |agreement, now, actions| agreement.request(step, change, now, actions));
            }
            world.step();
        }
        world
    }

    fn step(&mut self) {
        let node = self.draw(self.nodes.len() as u64) as usize;
        match self.draw(12) {
            0 => {
                self.now = self.now + Duration::from_millis(50);
                (0..self.nodes.len()).for_each(|node| self.act(node, Agreement::look));
            }
            1..=3 => {
                if let Some(durable_state) = self.writes[node].take() {
                    self.disks[node] = durable_state;
                    self.act(node, |agreement, _, actions| agreement.kept(true, actions));
                }
            }
            4 if self.draw(40) < self.losses => {
                // The node loses its power. The write in progress has happened or not.
                let written = self.writes[node].take().filter(|_| node.is_multiple_of(2));
                written.into_iter().for_each(|durable_state| self.disks[node] = durable_state);
                self.start(node);
            }
            _ if self.letters.is_empty() => {}
            _ => {
                let letter = self.draw(self.letters.len() as u64) as usize;
                let (to, from, word) = self.letters[letter].clone();
                if self.losses == 0 || 1 < self.draw(10) {
                    self.letters.swap_remove(letter);
                }
                if self.losses == 0 || 1 < self.draw(10) {
                    self.act(to, |agreement, now, actions| agreement.on_message(World::id(from), word, now, actions));
                }
            }
        }
    }
}

#[test]
fn whatever_gets_lost_an_epoch_has_one_topology_and_every_proposal_an_answer() {
    let mut made = 0;
    for seed in 0..150 {
        let mut world = World::quarrel(seed);
        world.losses = 0;
        for _ in 0..20_000 {
            world.step();
        }
        let busy = world.nodes.iter().flatten().filter(|agreement| agreement.is_busy()).count();
        assert_eq!(busy, 0, "seed {seed}: a proposal is not answered");
        made += world.told.iter().filter(|(_, outcome)| outcome.is_ok()).count();
        let epochs: BTreeSet<u64> =
            world.told.iter().filter_map(|(_, outcome)| outcome.as_ref().ok().copied()).collect();
        let done = world.told.iter().filter(|(_, outcome)| outcome.is_ok()).count();
        assert_eq!(epochs.len(), done, "seed {seed}: two changes were told the same epoch");
    }
    assert!(600 < made, "only {made} changes were made");
}

#[test]
fn the_check_finds_a_keeper_that_forgets_its_promise() {
    use crate::planted::{Planted, plant};
    plant(Some(Planted::KeeperForgetsItsPromise));
    let found = std::panic::catch_unwind(|| (0..300).for_each(|seed| drop(World::quarrel(seed))));
    plant(None);
    assert!(found.is_err());
}

#[test]
fn the_latest_ballots_there_are_neither_pile_up_nor_end_all_changes() {
    let durable_state = DurableState::new(member(1).disk, "n1", founded(3));
    let (mut keeper, mut actions) = (Agreement::new(World::id(0), 1, durable_state), Vec::new());
    for life in 0..1000 {
        let ballot = TopologyBallot { round: u32::MAX, node: World::id(1), life };
        keeper.on_message(World::id(1), AgreementMessage::Prepare { epoch: 2, ballot }, Instant(1), &mut actions);
    }
    keeper.kept(true, &mut actions);
    keeper.kept(true, &mut actions);
    let answers = actions
        .iter()
        .filter(|action| matches!(action, AgreementAction::Send(_, AgreementMessage::Promise { .. })))
        .count();
    assert_eq!(answers, AGREE_ANSWERS_MAX);
    actions.clear();
    keeper.request(1, TopologyChange::CreateKeyspace(keyspace("more")), Instant(2), &mut actions);
    assert!(matches!(actions[..], [AgreementAction::Send(_, AgreementMessage::Prepare { .. }), ..]), "{actions:?}");
}

#[test]
fn an_epoch_behind_which_there_is_none_is_not_believed() {
    let durable_state = DurableState::new(member(1).disk, "n1", founded(3));
    let (mut keeper, mut actions) = (Agreement::new(World::id(0), 1, durable_state), Vec::new());
    let last = Topology { epoch: u64::MAX, ..founded(3) };
    keeper.on_message(World::id(1), AgreementMessage::Decided { topology: last }, Instant(1), &mut actions);
    assert!(actions.is_empty(), "{actions:?}");
    keeper.request(1, TopologyChange::CreateKeyspace(keyspace("more")), Instant(2), &mut actions);
    assert!(
        matches!(actions[..], [AgreementAction::Send(_, AgreementMessage::Prepare { epoch: 2, .. }), ..]),
        "{actions:?}"
    );
}

#[test]
fn keepers_are_the_longest_there_of_racks_of_their_own() {
    let names = |topology: &Topology| {
        let keepers = topology.keepers();
        keepers.iter().map(|keeper| topology.member(*keeper).expect("a member").name.clone()).collect::<Vec<_>>()
    };
    assert_eq!(names(&founded(2)), ["n1"]);
    assert_eq!(names(&founded(7)), ["n1", "n2", "n3"]);
    let mut topology = founded(4);
    topology.members[0].since = 5;
    assert_eq!(names(&topology), ["n2", "n3", "n4"]);
    topology.members.iter_mut().for_each(|member| member.rack = "r".to_owned());
    assert_eq!(names(&topology), ["n2", "n3", "n4"]);
}

#[test]
fn a_member_comes_takes_over_and_goes_again() {
    let start = founded(3);
    let goal = |topology: &Topology, weights: &[u16]| {
        let goal = Goal { weights: weights.to_vec(), ..topology.goal() };
        let steps = topology.plan(&goal, &vec![core::num::NonZeroU16::MIN; goal.weights.len()]).steps;
        Goal { steps: vec![steps.last().expect("something moves").clone()], ..goal }
    };
    let joined = start.amended(&TopologyChange::Join(member(0))).expect("a member more");
    assert_eq!(joined.owners.iter().filter(|owner| **owner == 0).count(), 0);
    assert_eq!(joined.view(member(1).id()).expect("a view").ring.preference_list(crate::ring::VNode(0)).len(), 3);
    assert!(matches!(joined.amended(&TopologyChange::Join(member(0))), Err(ChangeError::MemberExists { .. })));
    let begin = TopologyChange::Begin { epoch: joined.epoch, goal: goal(&joined, &[1; 4]) };
    let moving = joined.amended(&begin).expect("it begins");
    assert!(matches!(moving.amended(&begin), Err(ChangeError::OldPlan { .. })));
    let stayed = moving.amended(&TopologyChange::Abort).expect("it ends");
    assert_eq!((stayed.owners, stayed.next), (joined.owners.clone(), None));
    let grown = moving.amended(&TopologyChange::Finish { epoch: moving.epoch }).expect("it ends");
    let name = || "n0".to_owned();
    assert!(matches!(grown.amended(&TopologyChange::Remove { name: name() }), Err(ChangeError::OwnsKeys { .. })));
    let begin = TopologyChange::Begin { epoch: grown.epoch, goal: goal(&grown, &[0, 1, 1, 1]) };
    let leaving = grown.amended(&begin).expect("it begins");
    let left = leaving.amended(&TopologyChange::Finish { epoch: leaving.epoch }).expect("it ends");
    assert_eq!(left.member(member(0).id()).expect("still there").weight, 0);
    let alone = left.amended(&TopologyChange::Remove { name: name() }).expect("it goes");
    assert_eq!((alone.members.len(), alone.owners.iter().max()), (3, Some(&2)));
}

/// Changes that each turn on a feature.
fn features() -> [TopologyChange; 2] {
    let known = TopologyOptions::default();
    let hold = TopologyOptions { hold_max_seconds: Some(9), ..known.clone() };
    let rate = TopologyOptions { copy_bytes_a_second: Some(9), ..known.clone() };
    [hold, rate].map(|wanted| TopologyChange::SetOptions { known: known.clone(), wanted })
}

fn with_carts() -> Topology {
    Topology { keyspaces: vec![keyspace("carts")], ..founded(3) }
}

#[test]
fn a_pending_join_is_dropped_when_a_feature_is_turned_on() {
    let others = [(TopologyChange::CreateKeyspace(keyspace("other")), true)];
    for (change, stays) in features().map(|feature| (feature, false)).into_iter().chain(others) {
        let durable_state = DurableState::new(1, "n1", with_carts());
        let (mut agreement, mut actions) = (Agreement::new(World::id(0), 1, durable_state), Vec::new());
        agreement.request(1, TopologyChange::Join(member(4)), Instant(1), &mut actions);
        let topology = with_carts().amended(&change).expect("a valid change");
        agreement.on_message(World::id(1), AgreementMessage::Decided { topology }, Instant(2), &mut actions);
        assert_eq!(agreement.is_busy(), stays, "{change:?}");
    }
}

#[test]
fn a_feature_is_not_turned_on_if_a_member_or_a_disk_has_joined_since_the_check() {
    let start = with_carts();
    let disks: Vec<u64> = start.members.iter().map(|member| member.disk).collect();
    for feature in features() {
        let checked = TopologyChange::Checked { disks: disks.clone(), change: Box::new(feature.clone()) };
        let used = start.amended(&checked).expect("all members were checked");
        assert_eq!(Ok(&used), start.amended(&feature).as_ref());
        for joining in [member(4), Member { disk: 77, ..member(1) }] {
            let (name, join) = (joining.name.clone(), TopologyChange::Join(joining));
            assert_eq!(
                start.amended(&join).expect("it joins").amended(&checked),
                Err(ChangeError::UncheckedMember { name })
            );
            let unchanged = TopologyChange::SetOptions { known: used.options.clone(), wanted: used.options.clone() };
            let unchanged = TopologyChange::Checked { disks: disks.clone(), change: Box::new(unchanged) };
            assert!(
                used.amended(&join).and_then(|joined| joined.amended(&unchanged)).is_ok(),
                "a node that joins while the feature is on supports it"
            );
        }
    }
}

#[test]
fn a_version_is_refused_with_the_features_that_it_lacks() {
    let options = TopologyOptions { hold_max_seconds: Some(9), copy_bytes_a_second: Some(9), ..Default::default() };
    let both = Topology { options, ..with_carts() };
    let refusal = |offered| both.features().check("n4", offered).err().map(|reject| reject.message);
    assert_eq!(refusal(UsedFeatures::OF_ALL_MEMBERS), None);
    assert!(refusal(NamedFeatures::bit(0)).is_some_and(|said| said.contains("uses a limit on the rate")));
    assert!(refusal(NamedFeatures::NONE).is_some_and(|said| said.contains("standbys and a") && said.contains("0.6.0")));
    assert_eq!(with_carts().features().check("n4", NamedFeatures::NONE), Ok(()));
}

#[test]
fn a_join_request_states_its_version_outside_the_body() {
    let request = |version| PeerJoin {
        cluster: "c".to_owned(),
        cluster_id: 0,
        former: 0,
        member: member(4),
        version,
        features: NamedFeatures::NONE,
    };
    let [unstated, stated] = [None, Some(PeerVersion::HIGHEST)].map(|version| {
        let mut bytes = Vec::new();
        request(version).encode(&mut bytes);
        let Frame { header, body } = next_frame(&mut bytes[..].into(), 1000).expect("valid").expect("complete");
        assert_eq!(decode_peer(PeerVersion::LOWEST, header, body.clone()), Ok(PeerFrame::Join(request(version))));
        (header, body)
    });
    assert_eq!(unstated.1, stated.1);
    let later = decode_peer(PeerVersion::LOWEST, Header { request_id: 99, ..stated.0 }, stated.1);
    assert_eq!(later, Ok(PeerFrame::Join(request(Some(PeerVersion::HIGHEST)))));
}

#[test]
fn a_pending_join_does_not_bring_back_a_member_that_has_left_meanwhile() {
    let durable_state = DurableState::new(1, "n1", founded(3));
    let (mut agreement, mut actions) = (Agreement::new(World::id(0), 1, durable_state), Vec::new());
    agreement.request(1, TopologyChange::Join(member(4)), Instant(1), &mut actions);
    let joined = founded(3).amended(&TopologyChange::Join(member(4))).expect("a member more");
    let gone = joined.amended(&TopologyChange::Remove { name: "n4".to_owned() }).expect("it owns nothing");
    agreement.on_message(World::id(1), AgreementMessage::Decided { topology: gone }, Instant(2), &mut actions);
    assert!(!agreement.is_busy());
    assert!(
        actions.iter().any(|action| matches!(action, AgreementAction::Tell(1, Err(Undecided::NoMajority { .. })))),
        "{actions:?}"
    );
}

#[test]
fn a_late_proposal_gives_no_place_back_to_a_lost_disk() {
    let start = founded(3);
    let with_disk = |disk, topology: &Topology| {
        TopologyChange::Join(Member { disk, ..topology.named("n1").expect("a member").clone() })
    };
    let (second, third) = (with_disk(1002, &start), with_disk(1003, &start));
    let topology = start.amended(&third).expect("its first disk was lost, and the second one at once");
    assert!(matches!(topology.amended(&second), Err(ChangeError::TakenBefore { .. })));
    let topology = topology.amended(&with_disk(1004, &topology)).expect("it knows whose place it takes");
    assert_eq!(topology.named("n1").expect("a member").disk, 1004);
}

#[test]
fn another_n_is_a_change_of_the_ring_and_others_amend_it() {
    let known = |topology: &Topology| topology.keyspaces[0].replicas;
    let altered = |topology: &Topology, replicas| TopologyChange::AlterKeyspace {
        known: topology.keyspace("default").expect("it is there"),
        wanted: Keyspace { replicas, ..keyspace("default") },
    };
    let growing = founded(5).amended(&altered(&founded(5), 5)).expect("it begins");
    let late = growing.amended(&altered(&founded(5), 4));
    assert!(matches!(late, Err(ChangeError::AlteredBefore { .. })), "{late:?}");
    assert_eq!((known(&growing), growing.goal().replicas), (3, vec![5]));
    let view = growing.view(member(1).id()).expect("a view");
    let (_, copies) = view.place(b"default").expect("it is there");
    let placement = view.placement(crate::ring::ReplicaGroup { vnode: crate::ring::VNode(0), copies });
    assert_eq!((placement.ring.count(), placement.next.count()), (3, 5));

    // A member leaves meanwhile: both changes are made.
    let mut goal = growing.goal();
    goal.weights[0] = 0;
    let steps = growing.plan(&goal, &vec![core::num::NonZeroU16::MIN; goal.weights.len()]).steps;
    let begin = TopologyChange::Begin { epoch: growing.epoch, goal: Goal { steps, ..goal } };
    let mut both = growing.amended(&begin).expect("it begins");
    while both.next.is_some() {
        both = both.amended(&TopologyChange::Finish { epoch: both.epoch }).expect("it ends");
    }
    assert_eq!((known(&both), both.members[0].weight), (5, 0));

    let stayed = growing.amended(&TopologyChange::Abort).expect("it ends");
    assert_eq!((known(&stayed), stayed.next), (3, None));
    assert_eq!(growing.amended(&altered(&growing, 3)).expect("as it was").next, None);
}

#[test]
fn a_keyspace_has_as_many_replicas_as_its_requests_wait_for() {
    let waits = |count, replicas| Keyspace { read: Level::Count(count), replicas, ..keyspace("default") };
    let topology = founded(3);
    let refused = |wanted| {
        let known = topology.keyspace("default").expect("it is there");
        topology.amended(&TopologyChange::AlterKeyspace { known, wanted }).expect_err("it makes no sense")
    };
    assert!(matches!(refused(waits(4, 5)), ChangeError::BadLevel { replicas: 3, .. }), "it has three yet");
    assert!(matches!(refused(waits(2, 1)), ChangeError::BadLevel { replicas: 1, .. }));
    assert!(matches!(refused(waits(1, 17)), ChangeError::BadReplicas { .. }));
    let twin = TopologyChange::CreateKeyspace(keyspace("default"));
    assert!(matches!(topology.amended(&twin), Err(ChangeError::KeyspaceExists { .. })));
    let policy = ConflictPolicy::Register;
    assert!(matches!(refused(Keyspace { policy, ..keyspace("default") }), ChangeError::FixedPolicy));
}

#[test]
fn a_replacement_gets_the_vnodes_of_its_predecessor_and_no_others() {
    let topology =
        founded(4).amended(&TopologyChange::Join(Member { rack: "r1".to_owned(), ..member(5) })).expect("it joins");
    let goal = topology.replaced("n4", "n5").expect("n4 is of its rack");
    let moves = topology.moves(&goal).expect("a ring");
    let kept = topology.view(member(1).id()).expect("a view").ring.shares(3)[3].held;
    assert!(moves.iter().all(|moved| (moved.from, moved.to) == (Some(3), 4)), "{moves:?}");
    assert_eq!((moves.len(), &goal.weights), (kept, &vec![1, 1, 1, 0, 1]));
    assert!(matches!(topology.replaced("n5", "n4"), Err(ChangeError::OwnsNothing { .. })));
    assert!(matches!(topology.replaced("n3", "n4"), Err(ChangeError::KeepsKeys { .. })));
    assert!(matches!(topology.replaced("n4", "n9"), Err(ChangeError::UnknownMember { .. })));
    let goal = Goal { weights: vec![0; 5], ..topology.goal() };
    let nobody = TopologyChange::Begin { epoch: topology.epoch, goal };
    assert!(matches!(topology.amended(&nobody), Err(ChangeError::NobodyKeeps)));
}

/// Two of three keepers are gone, and all others are asked to continue without them. One of the two comes back.
fn recover(seed: u64) -> World {
    let mut world = World::new(seed, 4 + seed as usize % 3);
    let members = world.nodes.len() as u64;
    let (dies, returns) = (world.draw(1500), 1500 + world.draw(4000));
    for step in 0..9000 {
        match step {
            _ if step == dies => world.nodes[..2].fill_with(|| None),
            _ if step == returns => world.start(0),
            _ => {}
        }
        let is_over = world.adopted.keys().any(|epoch| RECOVERY_EPOCHS <= *epoch);
        if step % 150 == 0 {
            let node = if returns < step && !is_over { 0 } else { world.draw(members) as usize };
            let change = TopologyChange::CreateKeyspace(keyspace(&format!("k{step}")));
            world.act(node, |agreement, now, actions| agreement.request(step, change, now, actions));
        }
        if step % 700 == 0 && dies < step && !is_over {
            let change = TopologyChange::GiveUp {
                disks: vec![member(1).disk, member(2).disk],
                writes_off: false,
                by: if members == 4 { Voters::WhoeverIsLeft } else { Voters::Members },
            };
            let node = 2 + world.draw(members - 2) as usize;
            world.act(node, |agreement, now, actions| agreement.request(step, change, now, actions));
        }
        world.step();
    }
    let recovered = world.adopted.range(RECOVERY_EPOCHS..).next().map(|(_, topology)| topology.clone());
    for topology in recovered.iter().flat_map(|recovered| world.adopted.range(..recovered.epoch)) {
        let kept = &recovered.as_ref().expect("it is there").keyspaces;
        let is_kept = topology.1.keyspaces.iter().all(|keyspace| kept.contains(keyspace));
        assert!(is_kept, "seed {seed}: epoch {} was decided beside the recovery", topology.0);
    }
    world
}

#[test]
fn members_go_on_without_their_keepers_and_nothing_decided_is_lost() {
    let over = |world: &World| world.adopted.keys().any(|epoch| RECOVERY_EPOCHS < *epoch);
    let recovered = (0..40).filter(|seed| over(&recover(*seed))).count();
    assert!(32 < recovered, "only {recovered} of 40 went on");
}

#[test]
fn an_unfinished_recovery_does_not_block_other_changes() {
    for seed in 0..40 {
        let mut world = World::new(seed, 5);
        let change = TopologyChange::GiveUp { disks: vec![member(2).disk], writes_off: false, by: Voters::Members };
        world.act(0, |agreement, now, actions| agreement.request(1, change, now, actions));
        (0..world.draw(60)).for_each(|_| world.step());
        world.nodes[0] = None;
        for step in 0..8000 {
            if step % 300 == 0 && step < 5000 {
                let node = 1 + world.draw(4) as usize;
                let change = TopologyChange::CreateKeyspace(keyspace(&format!("k{step}")));
                world.act(node, |agreement, now, actions| agreement.request(step, change, now, actions));
            }
            world.step();
        }
        let epochs: BTreeSet<u64> = world.disks[1..].iter().map(|durable_state| durable_state.topology.epoch).collect();
        assert!(epochs.len() == 1 && Some(&1) < epochs.first(), "seed {seed}: {epochs:?}");
    }
}

#[test]
fn what_is_given_up_is_no_keeper_and_stays_away_for_good() {
    let give_up = |lost: core::ops::Range<usize>, writes_off| TopologyChange::GiveUp {
        disks: lost.map(|number| member(number).disk).collect(),
        writes_off,
        by: Voters::Members,
    };
    let topology = founded(5).amended(&give_up(1..3, true)).expect("three are left");
    assert_eq!((topology.epoch, topology.keepers().len()), (RECOVERY_EPOCHS, 3));
    assert!(topology.keepers().iter().all(|keeper| ![member(1).id(), member(2).id()].contains(keeper)));
    let back = topology.amended(&TopologyChange::Join(Member { peer_addr: "elsewhere:1".to_owned(), ..member(1) }));
    assert!(matches!(back, Err(ChangeError::GivenUp { .. })), "{back:?}");
    assert!(matches!(founded(5).amended(&give_up(1..6, false)), Err(ChangeError::NobodyKeeps)));
    assert!(matches!(topology.amended(&give_up(1..3, true)), Err(ChangeError::GivenUpBefore)));

    // Keys that only those two and one other node had are served by that one until they are copied again.
    let view = topology.view(member(3).id()).expect("a view");
    let placements = (0..16).map(|vnode| {
        let group =
            crate::ring::ReplicaGroup { vnode: crate::ring::VNode(vnode), copies: crate::ring::Copies::steady(3) };
        view.placement(group).ring.count()
    });
    assert_eq!(placements.collect::<BTreeSet<u8>>(), [1, 2, 3].into());
}

/// These nodes restart on copies of their data directories.
fn copy_directories(world: &mut World, nodes: core::ops::Range<usize>) {
    for node in nodes {
        let (kept, drawn) = (world.disks[node].clone(), world.draw(1 << 30));
        let (name, topology) = (member(node + 1).name, kept.topology.clone());
        (world.writes[node], world.disks[node]) = (None, DurableState::of_copy(kept, drawn, &name, topology));
        world.start(node);
    }
}

/// Requests votes for all copies.
fn readmit(world: &mut World, node: usize) {
    let known = world.disks[node].topology.clone();
    let copies =
        known.members.iter().zip(&world.disks).filter(|(member, durable_state)| member.disk != durable_state.disk);
    let change = TopologyChange::Readmit {
        copies: copies.map(|(member, durable_state)| (member.disk, durable_state.disk)).collect(),
    };
    world.act(node, |agreement, now, actions| agreement.request(1_000_000, change, now, actions));
}

/// After some faults all directories are copied, or all but that of the last node, which stays away. Returns the world
/// after some time in which a keyspace was requested, and whether the keyspace exists.
fn move_to_other_disks(seed: u64, is_in_place: bool) -> (World, bool) {
    let mut world = World::new(seed, 3 + seed as usize % 3);
    let nodes = world.nodes.len();
    world.losses = seed % 3;
    for step in 0..1500 {
        if step % 150 == 0 {
            let node = world.draw(nodes as u64) as usize;
            let change = TopologyChange::CreateKeyspace(keyspace(&format!("k{step}")));
            world.act(node, |agreement, now, actions| agreement.request(step, change, now, actions));
        }
        world.step();
    }
    let left = nodes - usize::from(seed.is_multiple_of(2));
    copy_directories(&mut world, 0..left);
    world.nodes[left..].fill_with(|| None);
    world.nodes.iter_mut().flatten().for_each(|agreement| agreement.set_in_place(is_in_place));
    for step in 0..20_000 {
        if step == 12_000 || !is_in_place {
            world.losses = 0; // A restarted node forgets its pending changes and its address.
        }
        if step % 3000 == 0 && step <= 12_000 {
            let node = world.draw(left as u64) as usize;
            readmit(&mut world, node);
        }
        if step == 14_000 {
            let change = TopologyChange::CreateKeyspace(keyspace("after"));
            world.act(0, |agreement, now, actions| agreement.request(7, change, now, actions));
        }
        world.step();
        world.nodes[left..].fill_with(|| None);
    }
    let is_created = world.told.iter().any(|(id, outcome)| *id == 7 && outcome.is_ok());
    (world, is_created)
}

#[test]
fn members_give_copied_directories_their_votes_back_and_nothing_decided_is_lost() {
    for seed in 0..60 {
        let (world, is_created) = move_to_other_disks(seed, true);
        assert!(is_created, "seed {seed}: the cluster cannot be changed any more: {:?}", world.told);
        let latest = world.adopted.last_key_value().expect("some epoch").1;
        assert!((READMISSION_EPOCHS..RECOVERY_EPOCHS).contains(&latest.epoch), "seed {seed}: {}", latest.epoch);
        let kept = world.adopted.values().flat_map(|topology| &topology.keyspaces);
        assert!(kept.into_iter().all(|keyspace| latest.keyspaces.contains(keyspace)), "seed {seed}");
    }
}

#[test]
fn a_copy_of_a_whole_cluster_at_other_addresses_decides_nothing() {
    for seed in 0..10 {
        let (world, is_created) = move_to_other_disks(seed, false);
        assert!(!is_created && world.adopted.keys().all(|epoch| *epoch < READMISSION_EPOCHS), "seed {seed}");
    }
}

#[test]
fn copies_of_directories_that_were_given_up_get_no_later_epoch_than_the_members() {
    let copies = vec![(member(1).disk, member(1).disk + 1), (member(2).disk, member(2).disk + 1)];
    let give_up = TopologyChange::GiveUp { disks: vec![member(1).disk], writes_off: false, by: Voters::Members };
    let start = founded(3);
    let readmitted = start.amended(&TopologyChange::Readmit { copies: copies.clone() }).expect("there are two");
    assert_eq!(readmitted.members[0].disk, member(1).disk + 1);
    let went_on = start.amended(&give_up).expect("two are left");
    assert!(readmitted.epoch < went_on.epoch);
    let again = went_on.amended(&TopologyChange::Readmit { copies }).expect("the second one");
    assert_eq!(again.members[0].disk, member(1).disk, "what was given up stays so");
    let nobody = readmitted.amended(&TopologyChange::Readmit { copies: vec![(member(1).disk, 7)] });
    assert_eq!(nobody, Err(ChangeError::NobodyToReadmit));
}

#[test]
fn copies_get_votes_together_where_most_keepers_lack_them() {
    // The first three of these are keepers.
    let start = founded(5);
    let found = |copied: &[usize], empty: &[usize], away: &[usize]| {
        let disk = |node| {
            let number = (1..=5).find(|number| member(*number).id() == node && !away.contains(number))?;
            let disk = if empty.contains(&number) { member(number + 10).disk } else { member(number).disk };
            Some(disk + u64::from(copied.contains(&number)))
        };
        start.copies_to_readmit(disk).map(|copies| copies.len())
    };
    assert_eq!(found(&[1], &[], &[]), None, "the other keepers agree on it");
    assert_eq!(found(&[1, 2], &[], &[]), Some(2));
    assert_eq!(found(&[1, 5], &[], &[2]), Some(2));
    assert_eq!(found(&[1, 2], &[], &[3, 4, 5]), None, "too few members are there");
    assert_eq!(found(&[3], &[1, 2], &[]), None, "what was on the lost disks must be given up by an operator");
}

fn with_keys(topology: &Topology) -> Topology {
    let keys = topology.members.iter().map(|member| (member.disk, NodeKey([member.disk as u8; 32]))).collect();
    let (known, mut wanted) = (topology.access.clone(), topology.access.clone());
    wanted.remove("anonymous");
    topology.amended(&TopologyChange::SetAccess { known, wanted, keys }).expect("all keys are named")
}

#[test]
fn users_come_with_keys_of_all_members_and_replace_nobody_elses_change() {
    let open = founded(3);
    let (known, wanted) = (Access::default(), Access::closed());
    let change =
        |known: &Access, keys| TopologyChange::SetAccess { known: known.clone(), wanted: wanted.clone(), keys };
    let result = open.amended(&change(&known, vec![(open.members[0].disk, NodeKey([1; 32]))]));
    assert!(matches!(result, Err(ChangeError::NoKey { .. })), "{result:?}");
    let closed = with_keys(&open);
    assert!(closed.has_keys() && !closed.access.allows_anonymous);
    assert_eq!(closed.amended(&change(&known, Vec::new())), Err(ChangeError::AccessChangedBefore));

    let ops = User { name: "ops".to_owned(), password: PasswordHash::of(b"secret"), rights: Rights::default() };
    let authority =
        Authority { certificate: Bytes::from_static(b"public"), private_key: Bytes::from_static(b"secret") };
    let access = Access { allows_anonymous: false, users: vec![ops], authorities: vec![authority] };
    let told = Topology { access, ..closed.clone() }.without_secrets();
    assert_eq!(told, Topology { access: Access::closed(), ..closed });
}

#[test]
fn a_member_that_moves_before_it_knows_of_keys_keeps_its_own() {
    let closed = with_keys(&founded(3));
    let moved = Member { peer_addr: "elsewhere:1".to_owned(), key: None, ..closed.members[0].clone() };
    let after = closed.amended(&TopologyChange::Join(moved.clone())).expect("it has moved");
    assert_eq!((&after.members[0].peer_addr, after.members[0].key), (&moved.peer_addr, closed.members[0].key));
    let stranger = Member { name: "n9".to_owned(), disk: 99, ..moved };
    assert!(matches!(closed.amended(&TopologyChange::Join(stranger)), Err(ChangeError::NoKey { .. })));
}

/// Node 4 of a cluster with a user, just after it has learned of its removal, and the topology before that.
fn removed(pending: Option<TopologyChange>) -> (Agreement, Vec<AgreementAction>, Topology) {
    let mut before = with_keys(&founded(4));
    before.access.set(User {
        name: "ops".to_owned(),
        password: PasswordHash::of(b"secret"),
        rights: Rights::default(),
    });
    let after = Topology { epoch: before.epoch + 1, access: before.access.clone(), ..with_keys(&founded(3)) };
    let mut node = Agreement::new(member(4).id(), 1, DurableState::new(member(4).disk, "n4", before.clone()));
    pending.into_iter().for_each(|change| node.request(1, change, Instant(1), &mut Vec::new()));
    let mut actions = Vec::new();
    node.on_message(
        member(1).id(),
        AgreementMessage::Decided { topology: after.without_secrets() },
        Instant(2),
        &mut actions,
    );
    (node, actions, before)
}

fn sends(actions: &[AgreementAction]) -> bool {
    actions.iter().any(|action| matches!(action, AgreementAction::Send(..)))
}

#[test]
fn a_removed_member_proposes_nothing_that_builds_on_its_topology_without_users() {
    let change = || TopologyChange::CreateKeyspace(keyspace("new"));
    let (mut node, mut actions, _) = removed(Some(change()));
    node.request(2, change(), Instant(3), &mut actions);
    assert!(!sends(&actions) && !node.is_busy(), "{actions:?}");
    let is_refused =
        |id| actions.iter().any(|action| matches!(action, AgreementAction::Tell(told, Err(_)) if *told == id));
    assert!(is_refused(1) && is_refused(2), "{actions:?}");
}

#[test]
fn a_removed_member_tells_no_member_its_topology_without_users() {
    let (mut node, mut actions, before) = removed(None);
    let (epoch, ballot) = (before.epoch, TopologyBallot { round: 9, node: member(2).id(), life: 1 });
    for word in [AgreementMessage::Wanted { epoch }, AgreementMessage::Prepare { epoch: epoch + 1, ballot }] {
        node.on_message(member(2).id(), word, Instant(3), &mut actions);
    }
    assert!(!sends(&actions), "{actions:?}");
}

fn standby_of(primary: &Topology) -> Topology {
    let own = Topology { cluster_id: 8, ..founded(3) };
    let fenced = own.amended(&TopologyChange::Site(SiteChange::Fence)).expect("it is a primary");
    let link = Box::new(PrimaryLink {
        cluster_id: primary.cluster_id,
        addresses: Vec::new(),
        learnt: Vec::new(),
        login: LinkLogin::default(),
        keyspaces: Vec::new(),
        hold_seconds: 1,
        since: fenced.epoch,
        mirrored: 0,
        coverage: RingCoverage::new(StandbyCursor::default()),
        stage: LinkStage::Following,
        has_lost_copies: false,
    });
    let linked =
        fenced.amended(&TopologyChange::Follow { link, primary: Box::new(primary.clone()) }).expect("it is fenced");
    let freed = linked
        .amended(&TopologyChange::FreeNames { epoch: linked.epoch, time: Hlc(0) })
        .expect("it is the current epoch");
    freed.amended(&TopologyChange::Mirror(Box::new(primary.clone()))).expect("it lacks the keyspace")
}

#[test]
fn the_ballots_of_a_standby_are_above_those_of_a_primary_that_was_recovered() {
    let standby = standby_of(&founded(3));
    assert!(standby.mirrors(&Topology { epoch: READMISSION_EPOCHS, ..founded(3) }));
    let primary = Topology { epoch: 3 * RECOVERY_EPOCHS + 100, ..founded(3) };
    assert!(!standby.mirrors(&primary), "it must copy nothing yet");
    let standby = standby.amended(&TopologyChange::Mirror(Box::new(primary.clone()))).expect("the base rises");
    assert!(primary.site.ballot_epoch(primary.epoch) < standby.site.ballot_epoch(standby.epoch));
}

#[test]
fn a_standby_states_no_time_once_most_replicas_are_given_up() {
    let claim_without = |lost: usize| {
        let disks = (1..=lost).map(|number| member(number).disk).collect();
        let change = TopologyChange::GiveUp { disks, writes_off: false, by: Voters::WhoeverIsLeft };
        standby_of(&founded(3)).amended(&change).expect("a member is left").site.link().map(|link| link.as_of([Hlc(9)]))
    };
    assert_eq!([1, 2].map(claim_without), [Some(Hlc(9)), Some(Hlc(0))]);
}

#[test]
fn a_late_promotion_does_not_halt_a_copy_that_was_discarded_or_lost_meanwhile() {
    let standby = standby_of(&founded(3));
    let link = standby.site.link().expect("it follows");
    let halt = TopologyChange::Site(link.halt());
    assert!(standby.amended(&halt).is_ok());
    let discard = TopologyChange::Follow { link: Box::new(link.clone()), primary: Box::new(founded(3)) };
    let disks = (1..=2).map(|number| member(number).disk).collect();
    let lose = TopologyChange::GiveUp { disks, writes_off: false, by: Voters::WhoeverIsLeft };
    for earlier in [discard, lose] {
        let changed = standby.amended(&earlier).expect("a standby allows it");
        assert_eq!(changed.amended(&halt).err(), Some(SiteError::CopyChanged.into()));
    }
}
