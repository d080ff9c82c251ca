//! Generates the clients' requests from the seed. Most use a few keys, so that they conflict. The others
//! use keys with a single put, which some later delete.

use core::time::Duration;

use rondo_protocol::wire::request::Level;

use crate::client::{PlannedRequest, Target};
use crate::cluster::Cluster;
use crate::fault::Seat;
use crate::history::{Key, Kind};
use crate::profile::WorkloadMix;
use crate::random::Random;

const MILLI: Duration = Duration::from_millis(1);
/// The maximum number of items in a batch: enough to be split between shards.
const BATCH_ITEMS_MAX: usize = 5;

#[derive(Debug)]
pub struct Workload {
    mix: WorkloadMix,
    random: Random,
    operations_left: usize,
    /// The keys that have had their single put.
    written_once: Vec<Key>,
}

impl Workload {
    pub fn new(mix: WorkloadMix, random: Random) -> Workload {
        Workload { mix, random, operations_left: mix.operations, written_once: Vec::new() }
    }

    /// The number of operations still to be generated.
    pub fn operations_left(&self) -> usize {
        self.operations_left
    }

    /// Generates a client's next requests: a single one, or a get and a write with its context. Empty at the end.
    pub fn draw(&mut self, cluster: &Cluster) -> Vec<PlannedRequest> {
        if self.operations_left == 0 {
            return Vec::new();
        }
        if self.random.happens(self.mix.single_writes) {
            return self.draw_single(cluster);
        }
        let key = self.draw_key();
        let writes = self.random.happens(self.mix.writes);
        if self.random.happens(self.mix.batches) {
            return vec![self.draw_batch(cluster, key, writes)];
        }
        if !writes {
            return vec![self.request(cluster, vec![(key, Kind::Get)], false)];
        }
        let write = self.draw_write();
        if !self.random.happens(self.mix.informed) {
            // Some of these writes carry the context of the last reply, which may be that of a write.
            let is_chained = !key.lww && 0 < self.mix.informed.0 && self.operations_left.is_multiple_of(3);
            return vec![self.request(cluster, vec![(key, write)], is_chained)];
        }
        let read = self.request(cluster, vec![(key, Kind::Get)], false);
        vec![read, self.request(cluster, vec![(key, write)], true)]
    }

    fn draw_single(&mut self, cluster: &Cluster) -> Vec<PlannedRequest> {
        let kind = if self.random.happens(self.mix.writes) { self.draw_write() } else { Kind::Get };
        if let Kind::Put { .. } = kind {
            let key = Key { number: self.mix.keys + self.written_once.len(), ..self.draw_key() };
            self.written_once.push(key);
            return vec![self.request(cluster, vec![(key, kind)], false)];
        }
        let key = if self.written_once.is_empty() { self.draw_key() } else { *self.random.pick(&self.written_once) };
        let mut requests = vec![self.request(cluster, vec![(key, Kind::Get)], false)];
        requests.extend((kind == Kind::Delete).then(|| self.request(cluster, vec![(key, kind)], true)));
        requests
    }

    fn draw_write(&mut self) -> Kind {
        if self.random.happens(self.mix.deletes) {
            return Kind::Delete;
        }
        self.draw_put()
    }

    fn draw_put(&mut self) -> Kind {
        Kind::Put { value_bytes: self.random.between(8, self.mix.value_bytes_max as u64) as usize }
    }

    // A batch never deletes, because at most one delete per key may be unsettled. It writes no key twice, so the order
    // of its items does not matter. It may read a key twice; such reads are coalesced.
    fn draw_batch(&mut self, cluster: &Cluster, first: Key, writes: bool) -> PlannedRequest {
        let mut keys = vec![first];
        for _ in 1..BATCH_ITEMS_MAX {
            let key = self.draw_key();
            if !writes || !keys.contains(&key) {
                keys.push(key);
            }
        }
        let items = keys.into_iter().map(|key| (key, if writes { self.draw_put() } else { Kind::Get })).collect();
        self.request(cluster, items, false)
    }

    fn request(&mut self, cluster: &Cluster, items: Vec<(Key, Kind)>, informed: bool) -> PlannedRequest {
        self.operations_left = self.operations_left.saturating_sub(items.len());
        let level = self.draw_level();
        let target = self.draw_target(cluster, items[0].0);
        let is_sloppy = self.random.happens(self.mix.sloppy);
        let is_put = matches!(items[0].1, Kind::Put { .. });
        let ttl = (is_put && self.random.happens(self.mix.brief)).then(|| self.random.time(MILLI, self.mix.ttl_max));
        PlannedRequest { items, level, is_sloppy, timeout: self.mix.timeout, ttl, informed, target }
    }

    fn draw_key(&mut self) -> Key {
        let lww = self.random.happens(self.mix.lww);
        Key { lww, number: self.random.index(self.mix.keys) }
    }

    fn draw_level(&mut self) -> Level {
        if self.random.happens(self.mix.default_level) {
            return Level::Default;
        }
        *self.random.pick(&[Level::One, Level::Quorum, Level::All, Level::Count(1), Level::Count(2), Level::Count(3)])
    }

    fn draw_target(&mut self, cluster: &Cluster, key: Key) -> Target {
        if self.random.happens(self.mix.stray) {
            let seat = Seat(self.random.index(cluster.nodes()));
            return (seat, self.random.below(u64::from(cluster.shards(seat).get())) as u16);
        }
        let replicas = cluster.replicas(key);
        let seat = *self.random.pick(&replicas);
        (seat, cluster.owning_shard(seat, &key.object_key()).0)
    }
}
