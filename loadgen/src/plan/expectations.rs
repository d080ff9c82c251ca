//! What the reads of a command may find on a correct server. It follows from the workload and the keyspace.

use core::time::Duration;

use rondo_client::{Level, Routing};
use rondo_wire::view::ConflictPolicy;

use super::{Plan, Work};
use crate::cli::ForeignValues;
use crate::limits::{CONCURRENT_WITHIN, NODE_CLOCKS_APART};
use crate::results::summary::KeyFacts;
use crate::workload::ValueSizes;
use crate::workload::part::Part;
use crate::workload::value::{Stamp, Wrong};

#[derive(Default, Debug)]
pub(crate) struct Expectations {
    pub(crate) has_registers: bool,
    /// The shortest time after which a value may expire.
    pub(crate) lifetime: Option<Duration>,
    pub(crate) keys: KeyFacts,
    /// `None` if neither is known.
    pub(crate) foreign: Option<ForeignValues>,
    /// `None` unless a read must see every write that was acknowledged before it.
    pub(crate) order: Option<WriteOrder>,
}

/// The nanoseconds by which a write must precede another one to be replaced by it for certain.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WriteOrder {
    /// From the acknowledgement of the thread's own write.
    pub(crate) of_own: u64,
    /// From the start of a write that began before this command.
    pub(crate) of_earlier: u64,
    /// From the start of any other write.
    pub(crate) of_other: u64,
}

impl Expectations {
    pub(crate) fn of(plan: &Plan, routing: &Routing) -> Expectations {
        let (common, workload) = (&plan.common, &plan.workload);
        let keyspace = routing.keyspace(common.keyspace());
        let policy = keyspace.map(|keyspace| keyspace.policy);
        let has_registers = policy == Some(ConflictPolicy::Register);
        let of_keyspace = keyspace.and_then(|keyspace| keyspace.ttl.or(keyspace.ttl_max));
        let lifetime = workload.ttl.values().filter_map(|ttl| ttl.0.or(of_keyspace)).min();
        let nodes = u8::try_from(routing.nodes().len()).unwrap_or(u8::MAX);
        let replicas = keyspace.map_or(1, |keyspace| keyspace.replicas.min(nodes));
        let copies = |given: Option<Level>, usual: Option<Level>| {
            let level = given.filter(|level| *level != Level::Default).or(usual).filter(|_| !has_registers);
            level.unwrap_or(Level::Quorum).required(replicas).unwrap_or(replicas)
        };
        let has_deletes = workload.operations.0.delete != 0.0 && !matches!(plan.work, Work::Load { .. });
        let allows_misses = plan.objectives().iter().any(|slo| slo.misses_max() > Some(0.0));
        let keys = KeyFacts {
            count: workload.keys.get(),
            listed: plan.keys.file.hash_of_first(workload.keys.get()),
            may_be_absent: lifetime.is_some() || has_deletes || allows_misses,
            are_foreign: common.foreign_values == Some(ForeignValues::Accept),
            replicas,
            read: copies(common.read, keyspace.map(|keyspace| keyspace.read)),
            written: copies(common.write, keyspace.map(|keyspace| keyspace.write)),
        };
        // An older sibling outlives a delete without a context, and a value that expires.
        let is_ordered = keys.is_read_after(&keys) && !(policy == Some(ConflictPolicy::Siblings) && keys.may_be_absent);
        let order = WriteOrder::of(plan, has_registers, nodes);
        let foreign = common.foreign_values.or(match &plan.work {
            _ if plan.keys.file.count() == 0 => Some(ForeignValues::Reject),
            Work::Verify { record: Some(_), .. } => Some(ForeignValues::Reject),
            Work::Run(..) | Work::Load { .. } | Work::Verify { .. } => None,
        });
        Expectations {
            has_registers,
            lifetime,
            keys,
            foreign,
            order: (is_ordered && plan.run().is_some()).then_some(order),
        }
    }
}

impl WriteOrder {
    fn of(plan: &Plan, has_registers: bool, nodes: u8) -> WriteOrder {
        let concurrent = CONCURRENT_WITHIN.as_nanos() as u64;
        // A `modify` has two requests.
        let longest = 2 * plan.nanos.timeout + if plan.common.client { 0 } else { plan.nanos.retry_for };
        // The values of another part have the time of another machine, but never one before `--start-at`.
        let is_shared = plan.common.part != Part::WHOLE && plan.written_by(0, has_registers) == Part::WHOLE;
        WriteOrder {
            of_own: if has_registers || nodes == 1 { 0 } else { NODE_CLOCKS_APART.as_nanos() as u64 },
            of_earlier: if is_shared && plan.common.start_at.is_none() { u64::MAX } else { concurrent },
            of_other: if is_shared { u64::MAX } else { longest + concurrent },
        }
    }
}

impl Plan {
    /// Checks a value that was found under key number `index`. An empty one is right if the workload writes such values.
    #[inline]
    pub(crate) fn read(&self, value: &[u8], index: u64) -> Result<Option<Stamp>, Wrong> {
        if value.is_empty() && self.may_be_empty(index) { Ok(None) } else { self.keys.read(value, index) }
    }

    #[cold]
    fn may_be_empty(&self, index: u64) -> bool {
        let least = self.workload.value_size.values().map(ValueSizes::least).min();
        self.keys.file.size(index).filter(|_| self.has_listed_sizes()).or(least) == Some(0)
    }
}
