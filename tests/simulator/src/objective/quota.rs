//! Checks that a user who floods gets its quota within 20 %, from two seconds after each change of the cluster on.

use core::ops::RangeInclusive;
use core::time::Duration;

use rondo_protocol::access::ANONYMOUS;
use rondo_protocol::topology::QuotaChange;

use super::{Ending, Event, FAULTY, Figures, Load, MILLI, Pace, Run};
use crate::checkers::Violation;
use crate::fault::{Fault, Seat};
use crate::random::Permille;

const QUOTA: u32 = 200;
/// The time that the cluster has to adapt to a change.
const SETTLING: Duration = Duration::from_secs(2);
const MEASURED: Duration = Duration::from_millis(1500);

/// The multiples of the quota that may be answered.
const ANSWERED: RangeInclusive<f64> = 0.8..=1.2;

/// A state of the cluster, and the fault that leads to it.
type Phase = (&'static str, Option<Fault>);

impl Run {
    /// Floods at ten times the quota, on three nodes of two shards, through the faults of `event`.
    pub(super) fn flood_beyond_quota(&mut self, event: Event) -> Result<(), Violation> {
        let requests_per_second = Some(QUOTA.into());
        let name = ANONYMOUS.to_owned();
        self.world.set_quota(QuotaChange::User {
            name,
            requests_per_second,
            bytes_per_second: None,
            is_suspended: None,
        });
        self.world.run(MILLI * 300, |_| false)?;
        self.require(!self.world.cluster.latest().quotas.is_empty(), "the quota was not set")?;
        let phases = phases(event);
        let time = (SETTLING + MEASURED) * phases.len() as u32;
        let load = Load::new(Pace::Rate(5 * QUOTA), Permille(100));
        let programs = [0, 1].map(|shard| self.start(Load { shard, is_plain: true, ..load }, time));
        for (name, fault) in phases {
            fault.into_iter().for_each(|fault| self.world.plan_fault(self.world.now(), fault));
            self.world.run(SETTLING, |_| false)?;
            let from = self.world.now();
            self.world.run(MEASURED, |_| false)?;
            let mut samples: Vec<_> = programs.into_iter().flat_map(|program| self.world.samples(program)).collect();
            samples.retain(|sample| from <= sample.begun && matches!(sample.ending, Ending::Done(_)));
            self.figures = Figures::of(&samples, |_| false);
            let share = samples.len() as f64 / MEASURED.as_secs_f64() / f64::from(QUOTA);
            self.require(ANSWERED.contains(&share), &format!("{name}: {share:.2} of the quota is answered"))?;
        }
        Ok(())
    }
}

fn phases(event: Event) -> Vec<Phase> {
    let (faulty, others) = (|| vec![FAULTY], || vec![Seat(0), Seat(1)]);
    match event {
        Event::QuotaRestart => vec![
            ("all nodes up", None),
            ("one node down", Some(Fault::Crash { nodes: faulty() })),
            ("after its restart", Some(Fault::Start { nodes: faulty() })),
        ],
        _ => vec![
            ("one link broken", Some(Fault::Partition { left: faulty(), right: vec![Seat(0)] })),
            // The node that is cut off answers nothing. It spends a quota of its own on requests that then fail.
            ("one node cut off", Some(Fault::Partition { left: faulty(), right: others() })),
            ("after the partition", Some(Fault::Reconnect)),
        ],
    }
}
