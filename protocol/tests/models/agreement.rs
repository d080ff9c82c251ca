//! A model of the keepers' agreement. Each node is a real [`Agreement`] with a disk.
//!
//! The requests of a scenario arrive in their order, at any time. A message arrives at any time before the next one on
//! its link is sent, or never. An answer arrives at once or never. A scenario may also allow a fault: a late answer, a
//! timeout, a restart, or a power cut before a write is durable.

use core::hash::{Hash, Hasher};
use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard};

use rondo_protocol::limits::{AGREE_AGAIN_AFTER, READMISSION_EPOCHS};
use rondo_protocol::now::Instant;
use rondo_protocol::topology::{
    Agreement, AgreementAction, AgreementMessage, DurableState, Topology, TopologyChange, Voters,
};
use stateright::{Model, Property};

use super::{Interner, explore};
use crate::support::topologies::{create, founded, member};

#[test]
fn two_proposers_decide_one_topology_despite_a_fault() {
    Scenario::new(vec![(0, create("a")), (1, create("b"))], Bounds { epoch: 2, faults: 1, steps: 9 }).check();
}

#[test]
fn the_loser_of_one_epoch_builds_on_the_winner_in_the_next() {
    Scenario::new(vec![(0, create("a")), (1, create("b"))], Bounds { epoch: 3, faults: 0, steps: 12 }).check();
}

#[test]
fn three_proposers_decide_one_topology() {
    let requests = vec![(0, create("a")), (1, create("b")), (2, create("c"))];
    Scenario::new(requests, Bounds { epoch: 2, faults: 0, steps: 9 }).check();
}

#[test]
fn a_recovery_undoes_no_decision_although_the_lost_keeper_still_runs() {
    let give_up = TopologyChange::GiveUp { disks: vec![member(2).disk], writes_off: false, by: Voters::Members };
    let requests = vec![(0, create("a")), (2, create("b")), (0, give_up)];
    Scenario::new(requests, Bounds { epoch: 2, faults: 0, steps: 9 }).check();
}

const NODES: usize = 3;

struct Scenario {
    /// Each change with the node that proposes it.
    requests: Vec<(usize, TopologyChange)>,
    bounds: Bounds,
    tables: Mutex<Tables>,
}

/// The limits of a search, which keep it to a few seconds.
struct Bounds {
    /// The last epoch on which the keepers vote.
    epoch: u64,
    faults: u8,
    steps: usize,
}

struct Tables {
    nodes: Interner<Node>,
    envelopes: Interner<Envelope>,
    topologies: Interner<Topology>,
    /// A node is deterministic, so it handles each input only once in each of its states.
    reactions: HashMap<(usize, Input), Arc<Reaction>>,
}

#[derive(Clone, Debug)]
struct Node {
    index: usize,
    agreement: Agreement,
    disk: DurableState,
    life: u64,
    now: Instant,
}

#[derive(Debug)]
struct Envelope {
    from: usize,
    to: usize,
    message: AgreementMessage,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Input {
    Request(usize),
    Message(usize),
    /// The node handles the message, and restarts before its write is durable.
    MessageThenPowerCut(usize),
    Timeout,
    Restart,
}

#[derive(Default)]
struct Reaction {
    node: usize,
    sent: Vec<usize>,
    adopted: Vec<usize>,
    /// The requests that were reported as decided, with their epochs.
    confirmed: Vec<(usize, u64)>,
}

#[derive(Clone, PartialEq, Debug, Default)]
struct Cluster {
    nodes: [usize; NODES],
    /// The last message on each link, by sender and receiver.
    in_transit: [[Option<usize>; NODES]; NODES],
    adopted: BTreeSet<usize>,
    steps: usize,
    requested: usize,
    faults: u8,
    violation: Option<&'static str>,
}

#[derive(Clone, Copy, PartialEq, Debug)]
struct Step {
    node: usize,
    input: Input,
    answer: Answer,
}

/// The treatment of the messages that a receiver returns to the sender.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Answer {
    Prompt,
    Lost,
    Late,
}

impl Scenario {
    fn new(requests: Vec<(usize, TopologyChange)>, bounds: Bounds) -> Scenario {
        let (nodes, envelopes, topologies) = (Interner::new(), Interner::new(), Interner::new());
        let tables = Mutex::new(Tables { nodes, envelopes, topologies, reactions: HashMap::new() });
        Scenario { requests, bounds, tables }
    }

    fn check(self) {
        explore(self, |scenario, step| {
            let (Input::Message(number) | Input::MessageThenPowerCut(number)) = step.input else {
                return format!("{step:?}");
            };
            let envelope = format!("{:?}", scenario.tables().envelopes.values[number]);
            format!("{step:?}: {envelope:.150}")
        });
    }

    fn tables(&self) -> MutexGuard<'_, Tables> {
        self.tables.lock().expect("no step has panicked")
    }

    /// Gives `input` to a node, and judges its decisions. Returns its reaction.
    fn apply(&self, tables: &mut Tables, cluster: &mut Cluster, node: usize, input: Input) -> Arc<Reaction> {
        let key = (cluster.nodes[node], input);
        let reaction = tables.reactions.get(&key).cloned().unwrap_or_else(|| {
            let reaction = Arc::new(self.react(tables, key));
            tables.reactions.insert(key, Arc::clone(&reaction));
            reaction
        });
        cluster.nodes[node] = reaction.node;
        if !reaction.adopted.is_empty() || !reaction.confirmed.is_empty() {
            cluster.adopted.extend(&reaction.adopted);
            let adopted: Vec<_> = cluster.adopted.iter().map(|number| &tables.topologies.values[*number]).collect();
            cluster.violation = cluster.violation.or(self.violation(&adopted, &reaction.confirmed));
        }
        reaction
    }

    /// Runs the real code. Like a shard, it delivers a node's messages to itself at once.
    fn react(&self, tables: &mut Tables, (node, input): (usize, Input)) -> Reaction {
        let (mut node, mut actions) = (tables.nodes.values[node].clone(), Vec::new());
        match input {
            Input::Request(index) => {
                node.agreement.request(index as u64 + 1, self.requests[index].1.clone(), node.now, &mut actions);
            }
            Input::Message(number) | Input::MessageThenPowerCut(number) => {
                let Envelope { from, message, .. } = &tables.envelopes.values[number];
                node.agreement.on_message(member(*from).id(), message.clone(), node.now, &mut actions);
            }
            Input::Timeout => {
                node.now = node.now + AGREE_AGAIN_AFTER;
                node.agreement.look(node.now, &mut actions);
            }
            Input::Restart => {}
        }
        let has_power = !matches!(input, Input::MessageThenPowerCut(_) | Input::Restart);
        let (mut reaction, mut queue) = (Reaction::default(), VecDeque::from(actions));
        while let Some(action) = queue.pop_front() {
            let mut actions = Vec::new();
            match action {
                AgreementAction::Send(to, message) if to == member(node.index).id() => {
                    node.agreement.on_message(to, message, node.now, &mut actions);
                }
                AgreementAction::Send(to, message) if self.is_in_scope(&message) => {
                    let to = (0..NODES).find(|index| member(*index).id() == to).expect("a member");
                    reaction.sent.push(tables.envelopes.number(Envelope { from: node.index, to, message }));
                }
                AgreementAction::Keep(state) if has_power => {
                    node.disk = *state;
                    node.agreement.kept(true, &mut actions);
                }
                AgreementAction::Adopt(topology) => reaction.adopted.push(tables.topologies.number(topology)),
                AgreementAction::Tell(id @ 1.., Ok(epoch)) => reaction.confirmed.push((id as usize - 1, epoch)),
                AgreementAction::Send(..) | AgreementAction::Keep(_) | AgreementAction::Tell(..) => {}
            }
            queue.extend(actions);
        }
        if !has_power {
            node = Node::start(node.index, node.disk, node.life + 1);
        }
        Reaction { node: tables.nodes.number(node), ..reaction }
    }

    fn is_in_scope(&self, message: &AgreementMessage) -> bool {
        let AgreementMessage::Prepare { epoch, .. } = message else { return true };
        *epoch <= self.bounds.epoch || epoch.is_multiple_of(READMISSION_EPOCHS)
    }

    fn violation(&self, adopted: &[&Topology], confirmed: &[(usize, u64)]) -> Option<&'static str> {
        for (index, one) in adopted.iter().enumerate() {
            if adopted[..index].iter().any(|other| other.epoch == one.epoch) {
                return Some("an epoch has two topologies");
            }
            let is_kept_by = |later: &Topology| one.keyspaces.iter().all(|keyspace| later.keyspaces.contains(keyspace));
            if adopted.iter().any(|other| one.epoch < other.epoch && !is_kept_by(other)) {
                return Some("a decision is undone");
            }
        }
        // A topology that has a change refuses to make it again.
        let is_made = |(request, epoch): &(usize, u64)| {
            adopted
                .iter()
                .any(|topology| topology.epoch == *epoch && topology.amended(&self.requests[*request].1).is_err())
        };
        if confirmed.iter().all(is_made) { None } else { Some("a confirmed change is missing") }
    }
}

impl Model for Scenario {
    type State = Cluster;
    type Action = Step;

    fn init_states(&self) -> Vec<Cluster> {
        let nodes = core::array::from_fn(|index| {
            let disk = DurableState::new(member(index).disk, &member(index).name, founded(NODES));
            self.tables().nodes.number(Node::start(index, disk, 1))
        });
        vec![Cluster { nodes, ..Cluster::default() }]
    }

    fn actions(&self, cluster: &Cluster, steps: &mut Vec<Step>) {
        let (tables, may_fail) = (self.tables(), cluster.faults < self.bounds.faults);
        if cluster.steps == self.bounds.steps {
            return;
        }
        let step = |node, input| Step { node, input, answer: Answer::Prompt };
        if let Some((node, _)) = self.requests.get(cluster.requested) {
            steps.push(step(*node, Input::Request(cluster.requested)));
        }
        for number in cluster.in_transit.into_iter().flatten().flatten() {
            let node = tables.envelopes.values[number].to;
            let delivery = |answer| Step { node, input: Input::Message(number), answer };
            steps.extend([Answer::Prompt, Answer::Lost].map(delivery));
            if may_fail {
                steps.extend([delivery(Answer::Late), step(node, Input::MessageThenPowerCut(number))]);
            }
        }
        if may_fail {
            steps.extend((0..NODES).flat_map(|node| [step(node, Input::Timeout), step(node, Input::Restart)]));
        }
    }

    fn next_state(&self, before: &Cluster, Step { node, input, answer }: Step) -> Option<Cluster> {
        let (tables, mut cluster) = (&mut *self.tables(), before.clone());
        let mut sender = None;
        cluster.steps += 1;
        match input {
            Input::Request(_) => cluster.requested += 1,
            Input::Message(number) | Input::MessageThenPowerCut(number) => {
                let from = tables.envelopes.values[number].from;
                cluster.in_transit[from][node] = None;
                sender = Some(from);
            }
            Input::Timeout | Input::Restart => {}
        }
        if answer == Answer::Late || !matches!(input, Input::Request(_) | Input::Message(_)) {
            cluster.faults += 1;
        }
        let unanswered = cluster.in_transit;
        for number in self.apply(tables, &mut cluster, node, input).sent.iter().copied() {
            let to = tables.envelopes.values[number].to;
            match answer {
                Answer::Prompt if Some(to) == sender => {
                    for number in self.apply(tables, &mut cluster, to, Input::Message(number)).sent.iter().copied() {
                        cluster.in_transit[to][tables.envelopes.values[number].to] = Some(number);
                    }
                }
                Answer::Lost if Some(to) == sender => {}
                Answer::Prompt | Answer::Lost | Answer::Late => cluster.in_transit[node][to] = Some(number),
            }
        }
        // A step without an effect equals the loss of its message.
        (cluster.in_transit != unanswered || cluster.nodes != before.nodes).then_some(cluster)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("decisions are unique and lasting", |_, cluster: &Cluster| cluster.violation.is_none()),
            Property::sometimes("the last request is decided", |scenario: &Scenario, cluster: &Cluster| {
                let (tables, (_, change)) = (scenario.tables(), &scenario.requests[scenario.requests.len() - 1]);
                cluster.adopted.iter().any(|number| tables.topologies.values[*number].amended(change).is_err())
            }),
        ]
    }
}

/// The search reaches each state first by a shortest path, so the number of steps does not distinguish states.
impl Hash for Cluster {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        let Cluster { nodes, in_transit, adopted, steps: _, requested, faults, violation } = self;
        (nodes, in_transit, adopted, requested, faults, violation).hash(hasher);
    }
}

impl Node {
    fn start(index: usize, disk: DurableState, life: u64) -> Node {
        Node { index, agreement: Agreement::new(member(index).id(), life, disk.clone()), disk, life, now: Instant(1) }
    }
}
