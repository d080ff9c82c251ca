//! The seeds that spend their CPU time on data which enters or leaves a store without its log.

use core::time::Duration;

use rondo_protocol::limits::SWEEP_INTERVAL;

use super::{NetworkMix, Profile, SmallLimits};
use crate::fault::FaultKind;
use crate::random::{Permille, Random};

const MILLI: Duration = Duration::from_millis(1);

impl Profile {
    /// Makes the seed one in which keys move all the time. The cluster is small, its network is good enough for moves to
    /// end, and most keys are in runs and written only once.
    pub fn churn(&mut self, random: &mut Random) {
        (self.churns, self.has_lags, self.moves_between_faults, self.has_early_steps) = (true, true, false, false);
        self.joining = random.between(1, 2) as usize;
        self.shards = (0..3 + self.joining).map(|_| *random.pick(&[1, 1, 2])).collect();
        (self.racks, self.vnode_bits) = (random.between(1, 3) as usize, random.between(2, 3) as u8);
        let NetworkMix { latency, held_max, .. } = self.network;
        self.network = NetworkMix { latency, held_max, ..NetworkMix::default() };
        (self.redis_clients, self.has_watchers, self.checks_status, self.registers.operations) = (0, false, false, 20);
        (self.is_cold, self.pull_gap, self.rolls_back) = (random.happens(Permille(850)), None, false);
        self.sweep_interval = *random.pick(&[SWEEP_INTERVAL, MILLI * 1000, MILLI * 300]);

        let workload = &mut self.workload;
        (workload.clients, workload.operations, workload.keys) = (3, 160, 2);
        (workload.single_writes, workload.writes) = (Permille(700), Permille(750));
        workload.value_bytes_max = workload.value_bytes_max.min(700);
        workload.spread_over(Duration::from_secs(20));

        self.step_gap = MILLI * 6000;
        self.steps.set(FaultKind::NewRing, 1);
        self.steps.set(FaultKind::NewRack, 1);
        if random.happens(Permille(450)) {
            self.loses_files = false;
            self.change_copies();
        }
        // The few keys of a seed then need several pages, pieces and levels of a Merkle tree.
        self.small_limits = random.happens(Permille(500)).then(|| SmallLimits::draw(random));
    }
}
