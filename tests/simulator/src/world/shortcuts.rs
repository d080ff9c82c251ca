//! Covered answers and overwrites without a look-up: passes them to their checker, and advances the repair cursors.

use rondo_driver::Shortcut;
use rondo_protocol::object::EncodedObject;

use super::{ShardLife, World};
use crate::checkers::shortcuts::check_overwrite;
use crate::fault::Seat;
use crate::history::Key;

impl World {
    pub(super) fn check_shortcut(&mut self, of: ShardLife, shortcut: Shortcut) {
        let (place, sorted) = (self.place(of), &self.nodes[of.seat.0].sorted[usize::from(of.shard.0)]);
        let verdict = match shortcut {
            Shortcut::Covered { peer, ticket, key } => {
                let stored = sorted.find(key.token(), key.routed()).map(EncodedObject::from_checked);
                return self.covers.note((peer, ticket), place.node, stored);
            }
            Shortcut::Counted(counted) => {
                self.coverage.covered_reads += 1;
                self.covers.check(place, &counted, self.cluster.latest().sweeps.horizon.time)
            }
            Shortcut::Pulled(pull) => {
                if pull.ends_fill {
                    self.check_fill(of, pull.group, self.cluster.seat(pull.source));
                }
                return self.check_pull(of, pull);
            }
            Shortcut::Overwritten { key, object, floor } => {
                self.coverage.blind_overwrites += 1;
                check_overwrite(&key, &object, floor, &sorted.content())
            }
        };
        if let Err(violation) = verdict {
            self.broken(violation.checker, format!("{place:?}: {}", violation.what));
        }
    }

    /// Makes a node pull the changes of the workload's keys from the other replicas.
    pub(super) fn pull_early(&mut self, seat: Seat) {
        let numbers = 0..self.profile.workload.keys;
        let keys = numbers.flat_map(|number| [true, false].map(|lww| Key { lww, number: number as _ }.object_key()));
        let keys: Vec<_> = keys.collect();
        for of in self.lives(seat) {
            let own: Vec<_> = keys.iter().filter(|key| self.cluster.owning_shard(seat, key) == of.shard).collect();
            self.drive(of, "pull", |driver, now, _| own.iter().for_each(|key| driver.pull_early(now, key)));
        }
    }
}
