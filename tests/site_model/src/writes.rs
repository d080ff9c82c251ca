//! The writes of the programs, and the claim about those that `rejoin` saves.
//!
//! Each site that takes writes gets one after each step, and no standby has copied it when the next step begins. The
//! model has a key for each pair of writes, under each policy, and with each of the two as a put or as a delete. So the
//! set of writes that a site holds determines all its objects.

use core::time::Duration;

use bytes::{Bytes, BytesMut};
use rondo_protocol::causality::{ActorId, Ballot, Dot};
use rondo_protocol::object::{ConflictPolicy, EncodedObject, SiblingKind};
use rondo_protocol::planted::{Planted, is_any_planted, is_planted};
use rondo_protocol::register::RegisterRecord;
use rondo_protocol::standby::unsent::{UnsentKind, UnsentRules};
use rondo_protocol::view::Keyspace;

use crate::claims::Claim;
use crate::site::{PART, Site};
use crate::step::{SITES, Step};
use crate::world::World;

const POLICIES: [ConflictPolicy; 3] = [ConflictPolicy::Lww, ConflictPolicy::Siblings, ConflictPolicy::Register];
const WRITES_APART: Duration = Duration::from_millis(100);

/// A bit for each write.
pub(crate) type WriteSet = u128;

#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) struct SiteWrite {
    bit: WriteSet,
    ballot: Ballot,
    /// The writes that its site held.
    seen: WriteSet,
}

/// One of the two writes of a key.
#[derive(Clone, Copy, Debug)]
struct KeyWrite {
    write: SiteWrite,
    is_delete: bool,
}

impl World {
    pub(crate) fn write(&mut self) {
        for site in self.sites.iter_mut().filter(|site| site.takes_writes()) {
            self.now.wall = self.now.wall.plus(WRITES_APART);
            let dot = Dot { hlc: self.now.wall, actor: ActorId::from_u64(self.writes.len() as u64 + 1) };
            let ballot = Ballot { epoch: site.topology.site.ballot_epoch(site.topology.epoch), dot };
            let bit = 1 << self.writes.len();
            self.writes.push(SiteWrite { bit, ballot, seen: site.held });
            site.held |= bit;
        }
        self.now.wall = self.now.wall.plus(WRITES_APART);
    }

    /// Checks what `rejoin` would save at each site that may run it, now or as soon as it reaches the other.
    pub(crate) fn check_saved_writes(&self) -> Option<(Claim, String)> {
        // This check takes most of the time, and the searches for other planted bugs do not need it.
        if is_any_planted() && !is_planted(Planted::RejoinTrustsAbsence) {
            return None;
        }
        let mut pairs = (0..SITES).flat_map(|at| (0..SITES).map(move |to| (at, to)));
        pairs.find_map(|(at, to)| {
            let what = self.find_wrong_key(&self.sites[at], &self.sites[to])?;
            Some((Claim::SavedWrites, format!("`rejoin` of {at} to {to}: {what}")))
        })
    }

    fn find_wrong_key(&self, former: &Site, primary: &Site) -> Option<String> {
        let (keyspace, other) = (former.topology.keyspace(PART)?, primary.topology.for_other_site());
        let history = primary.topology.history();
        former.topology.check_rejoin(&former.topology.history(), &other, &history).ok()?;
        let writes_of = |site: &Site| {
            let held = self.writes.iter().filter(|write| site.held & write.bit != 0);
            Vec::from_iter(held.flat_map(|write| [false, true].map(|is_delete| KeyWrite { write: *write, is_delete })))
        };
        let (own_writes, their_writes) = (writes_of(former), writes_of(primary));
        let keys = own_writes.iter().flat_map(|own| their_writes.iter().map(move |theirs| [*own, *theirs]));
        // `own` is the last write of the key at the former site.
        let keys = keys.filter(|[own, theirs]| former.held & !own.write.seen & theirs.write.bit == 0);
        POLICIES.into_iter().find_map(|policy| {
            let keyspace = Keyspace { policy, ..keyspace.clone() };
            let rules = UnsentRules::of(&keyspace, &former.topology, (&other, &history), self.now.wall);
            keys.clone().find_map(|key| {
                let kind = rules.judge(former.object(key, policy).as_ref(), primary.object(key, policy).as_ref());
                let fault = self.fault_of(kind, key, primary)?;
                Some(format!("{kind:?} {fault} under {policy:?}: {key:?}"))
            })
        })
    }

    fn fault_of(&self, kind: Option<UnsentKind>, [own, theirs]: [KeyWrite; 2], primary: &Site) -> Option<&'static str> {
        if primary.held & own.write.bit == 0 && !own.is_delete && kind.is_none_or(UnsentKind::is_delete) {
            return Some("loses a value");
        }
        // A site does not know that it runs on an earlier state of its disks, and a delete may have left no trace.
        let is_rolled_back = self.steps.iter().any(|step| matches!(step, Step::Restore { .. } | Step::Clone { .. }));
        let may_replace = match is_rolled_back || theirs.is_delete {
            true => theirs.write.ballot.dot < own.write.ballot.dot,
            false => own.write.seen & theirs.write.bit != 0,
        };
        (matches!(kind, Some(UnsentKind::Missing | UnsentKind::Deleted)) && !may_replace).then_some("destroys a write")
    }
}

impl Site {
    /// The object that this site has of the key with these writes.
    fn object(&self, mut key: [KeyWrite; 2], policy: ConflictPolicy) -> Option<EncodedObject> {
        key.sort_by_key(|it| it.write.bit);
        let [first, second] = key;
        let earlier = first.object(None, policy);
        let later = second.object(Some(&earlier).filter(|_| second.write.seen & first.write.bit != 0), policy);
        let held = [(first, earlier), (second, later)].into_iter().filter(|(it, _)| self.held & it.write.bit != 0);
        let (last, object) =
            held.reduce(|(_, one), (last, other)| (last, one.merge(&other, policy, &mut BytesMut::new())))?;
        let is_purged = object.is_deleted() && self.before_copy & last.write.bit != 0;
        (!is_purged).then_some(object)
    }
}

impl KeyWrite {
    fn object(&self, seen: Option<&EncodedObject>, policy: ConflictPolicy) -> EncodedObject {
        let (ballot, value) = (self.write.ballot, self.write.bit.to_le_bytes());
        if policy == ConflictPolicy::Register {
            let deleted = RegisterRecord { promised: ballot, accepted: ballot, ..RegisterRecord::default() };
            let stored = RegisterRecord { written: ballot, value: Some(Bytes::from_iter(value)), ..deleted.clone() };
            return if self.is_delete { deleted.encode() } else { stored.encode() };
        }
        let kind = if self.is_delete { SiblingKind::Tombstone } else { SiblingKind::Value(&value) };
        let context = seen.map(EncodedObject::seen).unwrap_or_default();
        EncodedObject::put(seen, policy, ballot.dot, &context, kind, &mut BytesMut::new()).expect("it is small").object
    }
}
