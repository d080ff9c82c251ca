//! A model of the steps of a move: one write races with the commands, the pulls and the ends of the steps.
//!
//! Real topologies make the changes, and real views decide when a step may end. Real cores decide which nodes suffice
//! for a put, for a get and as the sources of a new replica. The model itself states two rules, which scenarios test: a
//! pull brings all that its source has, and both nodes refuse the writes of earlier epochs from then on.

use core::time::Duration;
use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard};

use rondo_protocol::ring::{Copies, ReplicaGroup, VNode};
use rondo_protocol::topology::{Goal, Topology, TopologyChange};
use rondo_protocol::view::ClusterView;
use rondo_protocol::wire::request::Level;
use stateright::{Model, Property};

use super::{Interner, explore};
use crate::repair::world::World;
use crate::support::topologies::{NodeSet, member, owned_by, owners};

#[test]
fn a_majority_reads_the_write_of_a_majority_in_every_step_of_a_move() {
    explore(Moves::new(Level::Quorum, Level::Quorum), |_, step| format!("{step:?}"));
}

#[test]
fn one_replica_reads_the_write_of_all_in_every_step_of_a_move() {
    explore(Moves::new(Level::All, Level::One), |_, step| format!("{step:?}"));
}

const NODES: usize = 5;
const ALL: NodeSet = 0b11111;
const FIRST_REPLICAS: NodeSet = 0b00111;
/// The replicas after each step: one replaced twice, two replaced at once, and fewer and then more.
const GOALS: [&[NodeSet]; 3] = [&[0b01011, 0b11001], &[0b11100], &[0b00001, 0b01011]];
const COMMANDS_MAX: u8 = 2;

struct Moves {
    first: Topology,
    tables: Mutex<Tables>,
}

struct Tables {
    topologies: Interner<Topology>,
    /// For each topology, its view and its replicas in the current ring and in the next one.
    views: Vec<(ClusterView, [NodeSet; 2])>,
    successors: HashMap<(usize, Change), Option<usize>>,
    /// By the replicas of both rings, and by the nodes that are up.
    abilities: HashMap<([NodeSet; 2], NodeSet), Abilities>,
}

/// The outcomes of real cores if only some nodes are up.
#[derive(Clone, Copy)]
struct Abilities {
    can_put: bool,
    can_get: bool,
    complete: NodeSet,
}

#[derive(Clone, PartialEq, Hash, Debug, Default)]
struct Cluster {
    topology: usize,
    commands: u8,
    /// The nodes that have reported in this epoch that they have their data.
    complete: NodeSet,
    /// A change that the keepers have not decided yet.
    proposal: Option<Change>,
    write: Write,
    holders: NodeSet,
}

#[derive(Clone, Copy, PartialEq, Hash, Debug, Default)]
enum Write {
    #[default]
    Unsent,
    /// `refusing` are the nodes that have adopted a later epoch than that of `topology`.
    Sent {
        topology: usize,
        stored: NodeSet,
        refusing: NodeSet,
    },
    Acknowledged,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Change {
    Begin { goal: usize },
    Abort,
    Suspend,
    Finish { epoch: u64, rests: bool },
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum Step {
    Command(Change),
    Propose(Change),
    Decide,
    SendWrite,
    Store {
        node: usize,
    },
    /// The node pulls from all other nodes in `up`, and reports if that completes it.
    Pull {
        node: usize,
        up: NodeSet,
    },
}

impl Moves {
    fn new(write: Level, read: Level) -> Moves {
        let mut first = owned_by(NODES, FIRST_REPLICAS);
        (first.keyspaces[0].write, first.keyspaces[0].read) = (write, read);
        let (successors, abilities) = Default::default();
        Moves {
            first,
            tables: Mutex::new(Tables { topologies: Interner::new(), views: Vec::new(), successors, abilities }),
        }
    }

    fn tables(&self) -> MutexGuard<'_, Tables> {
        self.tables.lock().expect("no step has panicked")
    }
}

impl Tables {
    fn add(&mut self, topology: Topology) -> usize {
        let view = topology.view(member(0).id()).expect("a ring");
        let number = self.topologies.number(topology);
        if number == self.views.len() {
            let placement = view.placement(ReplicaGroup { vnode: VNode(0), copies: Copies::steady(3) });
            let rings = [placement.ring, placement.next].map(|ring| {
                let is_replica =
                    |node: &usize| placement.place(member(*node).id()).is_some_and(|place| ring.has(place));
                (0..NODES).filter(is_replica).map(|node| 1 << node).sum()
            });
            self.views.push((view, rings));
        }
        number
    }

    fn replicas(&self, topology: usize) -> NodeSet {
        let (_, [ring, next]) = self.views[topology];
        ring | next
    }

    /// Makes the change. Returns `None` if the topology refuses it.
    fn decide(&mut self, cluster: Cluster, change: Change) -> Option<Cluster> {
        let key = (cluster.topology, change);
        if !self.successors.contains_key(&key) {
            let before = &self.topologies.values[cluster.topology];
            let amended = before.amended(&change.of(before)).ok().map(|topology| self.add(topology));
            self.successors.insert(key, amended);
        }
        let topology = self.successors[&key]?;
        // A former replica may delete its copy at once.
        Some(Cluster { topology, complete: 0, holders: cluster.holders & self.replicas(topology), ..cluster })
    }

    fn abilities(&mut self, topology: usize, up: NodeSet) -> Abilities {
        let (_, rings @ [ring, next]) = self.views[topology];
        let up = up & (ring | next);
        *self.abilities.entry((rings, up)).or_insert_with(|| {
            let mut world = World::of(&self.topologies.values[topology], up);
            world.pass(Duration::from_millis(500));
            let complete = nodes(up).filter(|node| world.core(*node).incomplete() == 0).map(|node| 1 << node).sum();
            let coordinator = nodes(up & ring).chain(nodes(up)).next();
            let can_get = coordinator.is_some_and(|node| world.can_get(node));
            Abilities { can_put: coordinator.is_some_and(|node| world.can_put(node)), can_get, complete }
        })
    }
}

impl Change {
    fn of(self, topology: &Topology) -> TopologyChange {
        match self {
            Change::Begin { goal } => {
                let steps = GOALS[goal].iter().map(|replicas| owners(*replicas)).collect();
                TopologyChange::Begin { epoch: topology.epoch, goal: Goal { steps, ..topology.standing() } }
            }
            Change::Abort => TopologyChange::Abort,
            Change::Suspend => TopologyChange::SuspendMove { epoch: topology.epoch },
            Change::Finish { epoch, rests: true } => TopologyChange::FinishAndRest { epoch },
            Change::Finish { epoch, rests: false } => TopologyChange::Finish { epoch },
        }
    }
}

impl Model for Moves {
    type State = Cluster;
    type Action = Step;

    fn init_states(&self) -> Vec<Cluster> {
        vec![Cluster { topology: self.tables().add(self.first.clone()), ..Cluster::default() }]
    }

    fn actions(&self, cluster: &Cluster, steps: &mut Vec<Step>) {
        let tables = self.tables();
        let (view, [ring, next]) = &tables.views[cluster.topology];
        if cluster.commands < COMMANDS_MAX {
            let begins = (0..GOALS.len()).map(|goal| Change::Begin { goal });
            steps.extend(begins.chain([Change::Abort, Change::Suspend]).map(Step::Command));
        }
        let is_complete = |id| nodes(cluster.complete).any(|node| view.ring.nodes()[node].id == id);
        if cluster.proposal.is_some() {
            steps.push(Step::Decide);
        } else if view.may_replace_ring(is_complete) {
            steps.push(Step::Propose(Change::Finish { epoch: view.epoch, rests: false }));
            if 1 < tables.topologies.values[cluster.topology].steps_left() && view.is_moving() {
                steps.push(Step::Propose(Change::Finish { epoch: view.epoch, rests: true }));
            }
        }
        match cluster.write {
            Write::Unsent => steps.push(Step::SendWrite),
            Write::Sent { topology, stored, refusing } => {
                steps.extend(nodes(tables.replicas(topology) & !stored & !refusing).map(|node| Step::Store { node }));
            }
            Write::Acknowledged => {}
        }
        if ring != next {
            for node in nodes(next & !cluster.complete) {
                let sets = (0..=ALL).filter(|up| up & 1 << node != 0 && up & !(ring | next) == 0);
                steps.extend(sets.map(|up| Step::Pull { node, up }));
            }
        }
    }

    fn next_state(&self, cluster: &Cluster, step: Step) -> Option<Cluster> {
        let (mut tables, mut cluster) = (self.tables(), cluster.clone());
        match step {
            Step::Command(change) => {
                return tables.decide(Cluster { commands: cluster.commands + 1, ..cluster }, change);
            }
            Step::Propose(change) => cluster.proposal = Some(change),
            Step::Decide => {
                let change = cluster.proposal.take()?;
                return tables.decide(cluster.clone(), change).or(Some(cluster));
            }
            Step::SendWrite => cluster.write = Write::Sent { topology: cluster.topology, stored: 0, refusing: 0 },
            Step::Store { node } => {
                let Write::Sent { topology, stored, .. } = &mut cluster.write else { return None };
                *stored |= 1 << node;
                cluster.holders |= 1 << node;
                if tables.abilities(*topology, *stored).can_put {
                    cluster.write = Write::Acknowledged;
                }
            }
            Step::Pull { node, up } => {
                if tables.abilities(cluster.topology, up).complete & 1 << node == 0 {
                    return None;
                }
                cluster.complete |= 1 << node;
                if cluster.holders & up != 0 {
                    cluster.holders |= 1 << node;
                }
                if let Write::Sent { topology, refusing, .. } = &mut cluster.write
                    && *topology != cluster.topology
                {
                    *refusing |= up;
                }
            }
        }
        Some(cluster)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("no get misses the acknowledged write", |moves: &Moves, cluster: &Cluster| {
                cluster.write != Write::Acknowledged
                    || !moves.tables().abilities(cluster.topology, ALL & !cluster.holders).can_get
            }),
            Property::sometimes("the write is read after two steps", |moves: &Moves, cluster: &Cluster| {
                let mut tables = moves.tables();
                cluster.write == Write::Acknowledged
                    && tables.replicas(cluster.topology) == GOALS[0][1]
                    && tables.abilities(cluster.topology, cluster.holders).can_get
            }),
        ]
    }
}

fn nodes(set: NodeSet) -> impl Iterator<Item = usize> {
    (0..NODES).filter(move |node| set & 1 << node != 0)
}
