//! The clients of two sites, and the history of their writes. The value of a write is its number.

use core::time::Duration;
use std::collections::BTreeMap;

use bytes::Bytes;
use rondo_protocol::limits::TRIM_BYTES_MIN;
use rondo_protocol::now::Instant;
use rondo_protocol::object::EncodedObject;
use rondo_protocol::ring::ObjectKey;
use rondo_protocol::view::ConflictPolicy;
use rondo_protocol::wire::reply::DataReply;
use rondo_protocol::wire::request::{Action, Change, Condition, DataRequest, Level, QuorumKind, RequestOptions};

use super::MILLI;
use super::claims::number_of;
use super::operator::{Operator, RENEWED};
use super::plan::KEYS_MAX;
use super::programs::Programs;
use crate::checkers::Violation;
use crate::random::{Permille, Random};
use crate::registers;
use crate::world::World;

const KEYSPACES: [(&str, ConflictPolicy); 4] = [
    ("lww", ConflictPolicy::Lww),
    ("siblings", ConflictPolicy::Siblings),
    (registers::KEYSPACE, ConflictPolicy::Register),
    (RENEWED, ConflictPolicy::Lww),
];

#[derive(Debug)]
pub(super) struct SiteWrite {
    pub(super) site: usize,
    pub(super) key: ObjectKey,
    pub(super) ack: Option<WriteAck>,
}

#[derive(Debug)]
pub(super) struct WriteAck {
    pub(super) at: Instant,
    pub(super) reign: usize,
    /// True if a majority of the key's own replicas has acknowledged the write.
    pub(super) is_of_most: bool,
    /// The ID of the keyspace, if it is the one that is renewed.
    pub(super) keyspace_id: Option<u64>,
    /// The key's object after the write.
    pub(super) object: EncodedObject,
}

#[derive(Debug)]
pub(super) struct KeyHistory {
    pub(super) policy: ConflictPolicy,
    /// The numbers of the acknowledged writes.
    pub(super) acknowledged: Vec<usize>,
    /// True if a write has deleted the key or given it a time to live, so that a sweep may purge it.
    pub(super) is_mortal: bool,
    context: Bytes,
}

#[derive(Debug)]
pub(super) struct Writes {
    pub(super) all: Vec<SiteWrite>,
    pub(super) keys: BTreeMap<ObjectKey, KeyHistory>,
    /// The chance of a write in each turn.
    pub(super) rate: Permille,
    /// The share of the puts that have a time to live.
    pub(super) expiring: Permille,
    /// The number of the first write after the clients have stopped.
    stopped_at: usize,
    random: Random,
}

pub(super) fn keyspace_id_of(topology: &rondo_protocol::topology::Topology, key: &ObjectKey) -> Option<u64> {
    let is_it = |(name, _): &&(String, u64)| name == RENEWED && key.keyspace() == RENEWED.as_bytes();
    topology.site.keyspace_ids.iter().find(is_it).map(|(_, keyspace_id)| *keyspace_id)
}

impl Writes {
    pub(super) fn new(mut random: Random) -> Writes {
        let (count, mut keys) = (random.between(4, KEYS_MAX as u64), BTreeMap::new());
        for (keyspace, policy) in KEYSPACES {
            // The worlds let the registers of these names rot, and take keys of other names for their own.
            let names =
                (0..count).filter_map(|number| ObjectKey::new(keyspace.as_bytes(), format!("r{number}").as_bytes()));
            keys.extend(names.map(|key| {
                (key, KeyHistory { policy, acknowledged: Vec::new(), is_mortal: false, context: Bytes::new() })
            }));
        }
        Writes {
            all: Vec::new(),
            keys,
            rate: *random.pick(&[Permille(40), Permille(150), Permille(400)]),
            expiring: Permille(60),
            stopped_at: 0,
            random,
        }
    }

    pub(super) fn stop(&mut self) {
        (self.rate, self.stopped_at) = (Permille(0), self.all.len());
    }

    /// Sends a write now and then. Some go to the other site, which must refuse them unless it is a former primary.
    pub(super) fn step(&mut self, worlds: &mut [World; 2], operator: &Operator, programs: &Programs) {
        if self.random.happens(self.rate) {
            let chosen = programs.site_of_write(self.all.len()).unwrap_or(operator.primary());
            let site = if self.random.happens(Permille(200)) { operator.standby() } else { chosen };
            let key = self.keys.keys().nth(self.random.index(self.keys.len())).expect("it was counted").clone();
            self.send(key, site, &mut worlds[site]);
        }
    }

    /// Changes each register that has not been changed since the clients have stopped. The error names one.
    pub(super) fn change_all_registers(&mut self, site: usize, world: &mut World) -> Result<(), String> {
        let is_due = |history: &KeyHistory| {
            history.policy == ConflictPolicy::Register
                && history.acknowledged.iter().all(|number| *number < self.stopped_at)
        };
        let due: Vec<ObjectKey> =
            self.keys.iter().filter(|(_, history)| is_due(history)).map(|(key, _)| key.clone()).collect();
        due.iter().for_each(|key| self.send(key.clone(), site, world));
        due.first().map_or(Ok(()), |key| Err(format!("{key:?}")))
    }

    /// Puts a value of `bytes` under the last-write-wins key `name`.
    pub(super) fn put(&mut self, name: &str, bytes: usize, site: usize, world: &mut World) {
        let (number, (keyspace, policy)) = (self.all.len(), KEYSPACES[0]);
        let key = ObjectKey::new(keyspace.as_bytes(), name.as_bytes()).expect("a short key");
        let history = KeyHistory { policy, acknowledged: Vec::new(), is_mortal: false, context: Bytes::new() };
        self.keys.entry(key.clone()).or_insert(history);
        self.all.push(SiteWrite { site, key: key.clone(), ack: None });
        let (options, value) = (RequestOptions::default(), Bytes::from(format!("{number:0bytes$}")));
        let seat = world.cluster.replicas_of(&key)[0];
        world.post_write(seat, number as u64, DataRequest::Put { key, options, context: Bytes::new(), value });
    }

    fn send(&mut self, key: ObjectKey, site: usize, world: &mut World) {
        let (number, random) = (self.all.len(), &mut self.random);
        let history = self.keys.get_mut(&key).expect("it is one of the keys");
        let deletes = random.happens(Permille(250));
        let ttl = (!deletes && random.happens(self.expiring)).then(|| random.time(MILLI * 100, Duration::from_secs(6)));
        let width = if ttl.is_some() { TRIM_BYTES_MIN as usize } else { 0 };
        let value = Bytes::from(format!("{number:0width$}"));
        history.is_mortal |= deletes || ttl.is_some();
        let mut options = RequestOptions { ttl, ..RequestOptions::default() };
        if history.policy != ConflictPolicy::Register && random.happens(Permille(200)) {
            (options.level, options.quorum) = (Level::One, QuorumKind::Sloppy);
        }
        let context = if random.happens(Permille(850)) { history.context.clone() } else { Bytes::new() };
        self.all.push(SiteWrite { site, key: key.clone(), ack: None });
        let request = match history.policy {
            ConflictPolicy::Register => {
                let (since, action) =
                    (world.cluster.latest().epoch, if deletes { Action::Delete } else { Action::Put(value) });
                let change = Change {
                    client: number as u64 + 1,
                    number: 1,
                    since,
                    context: Bytes::new(),
                    condition: Condition::Always,
                    action,
                };
                DataRequest::Change { key, options, change: Box::new(change) }
            }
            ConflictPolicy::Lww | ConflictPolicy::Siblings if deletes => DataRequest::Delete { key, options, context },
            ConflictPolicy::Lww | ConflictPolicy::Siblings => DataRequest::Put { key, options, context, value },
        };
        world.post_write(*random.pick(&world.cluster.members()), number as u64, request);
    }

    pub(super) fn on_reply(
        &mut self,
        number: u64,
        reply: DataReply,
        worlds: &[World; 2],
        operator: &Operator,
    ) -> Result<(), Violation> {
        let (DataReply::Stored { receipt, object, token_low } | DataReply::Changed { receipt, object, token_low }) =
            reply
        else {
            return Ok(());
        };
        let write = &mut self.all[number as usize];
        let topology = worlds[write.site].cluster.at(receipt.epoch);
        let reign =
            operator.reigns.iter().rposition(|reign| reign.site == write.site && reign.from_epoch <= receipt.epoch);
        // Until its first link, the other site is a cluster with data of its own.
        let Some(reign) = reign else { return Ok(()) };
        let is_own = |sibling: &rondo_protocol::object::Sibling<'_>| number_of(*sibling) == Some(number as usize);
        if object.siblings().filter(is_own).any(|sibling| sibling.dot.hlc <= operator.reigns[reign].writes_from) {
            return Err(Violation::new(
                "takeover",
                format!("write {number} is not later than the copies of the former primary"),
            ));
        }
        let history = self.keys.get_mut(&write.key).expect("it is one of the keys");
        let mut context = Vec::new();
        object.append_context(token_low, &mut context);
        history.context = context.into();
        history.acknowledged.push(number as usize);
        let (is_of_most, keyspace_id) =
            (receipt.strict && receipt.replicas / 2 < receipt.required, keyspace_id_of(topology, &write.key));
        write.ack = Some(WriteAck { at: worlds[0].now(), reign, is_of_most, keyspace_id, object });
        Ok(())
    }
}
