//! The checkers `standby`, `takeover` and `standby-backup`.
//!
//! - `standby`: a majority of the standby's replicas has each write that a majority acknowledged before the claimed
//!   time, and no value that such a write has replaced. In the end both clusters have the same values and
//!   users, and so have the standby's replicas. No cluster is linked while a member has an earlier version.
//! - `takeover`: the same holds for a new primary and the writes of earlier ones. After a switch these are all writes,
//!   and after a promotion those before its time. Each write of a primary is later than all that it has copied.
//! - `standby-backup`: a standby that may be backed up has the writes from before its link.

use bytes::BytesMut;
use rondo_protocol::now::Instant;
use rondo_protocol::object::{EncodedObject, Sibling};
use rondo_protocol::register::RegisterRecord;
use rondo_protocol::ring::ObjectKey;
use rondo_protocol::view::ConflictPolicy;

use super::Sites;
use super::writes::{KeyHistory, WriteAck, keyspace_id_of};
use crate::checkers::Violation;
use crate::node::true_time;
use crate::world::World;

/// The true time before which the standby claims to have all writes; `None` during its first copy.
pub(super) fn claimed(sites: &Sites) -> Option<Instant> {
    let as_of = sites.link.progress(&sites.worlds, sites.operator.standby()).iter().map(|known| known.as_of).max()?;
    (as_of.0 != 0).then(|| true_time(as_of.minus(sites.clocks_ahead)))
}

pub(super) fn check(sites: &mut Sites) -> Result<(), Violation> {
    let (claimed, reigns) = (claimed(sites), sites.operator.reigns.clone());
    let (primary, current) = (sites.operator.primary(), reigns.len() - 1);
    // A write of a single replica may be lost with its disk before the switch.
    let keeps_all = reigns.iter().map(|reign| sites.worlds[reign.site].profile.loses_nothing).collect::<Vec<_>>();
    let has_survived = |ack: &WriteAck| {
        let ended = &reigns[ack.reign..current];
        let is_kept =
            ended.iter().all(|reign| reign.lost_from.is_none_or(|lost_from| ack.at < lost_from && ack.is_of_most));
        is_kept && (ack.is_of_most || ended.len() == 1 && keeps_all[ack.reign])
    };
    check_site(sites, primary, "takeover", |ack| ack.reign < current && has_survived(ack))?;
    let (standby, before_link) = (&sites.worlds[1 - primary].cluster.latest().site, sites.operator.before_link);
    if standby.link().is_some() && standby.may_be_backed_up() && claimed.is_none_or(|claimed| claimed < before_link) {
        let is_owed = |ack: &WriteAck| ack.is_of_most && ack.at < before_link && has_survived(ack);
        check_site(sites, 1 - primary, "standby-backup", is_owed)?;
    }
    let Some(claimed) = claimed else { return Ok(()) };
    check_site(sites, 1 - primary, "standby", |ack| ack.is_of_most && ack.at < claimed && has_survived(ack))
}

fn check_site(
    sites: &mut Sites,
    site: usize,
    checker: &'static str,
    is_owed: impl Fn(&WriteAck) -> bool,
) -> Result<(), Violation> {
    let Sites { worlds, writes, operator, losses, .. } = sites;
    let held_from = if site == operator.primary() { losses.of_primary } else { losses.of_standby() }.held_from;
    let horizon = worlds.iter().map(|world| world.horizons.iter().map(|(_, time)| *time).max()).max().flatten();
    for (key, history) in &writes.keys {
        let keyspace_id = keyspace_id_of(worlds[operator.primary()].cluster.latest(), key);
        let acks = history.acknowledged.iter().filter_map(|number| Some((number, writes.all[*number].ack.as_ref()?)));
        let owed: Vec<_> = acks
            .filter(|(number, ack)| held_from <= **number && ack.keyspace_id == keyspace_id && is_owed(ack))
            .collect();
        if owed.is_empty() {
            continue;
        }
        let world = &mut worlds[site];
        let replicas = world.cluster.replicas_of(key);
        let copies: Vec<_> = replicas.iter().filter_map(|seat| world.sound_copy_at(*seat, key)).collect();
        for (number, ack) in owed {
            let may_be_purged = history.is_mortal && Some(ack.object.latest()) <= horizon;
            let lacks = |copy: &&Option<EncodedObject>| match copy {
                Some(copy) => {
                    shows_replaced(copy, &ack.object, history)
                        || !may_be_purged && !includes(copy, &ack.object, history)
                }
                None => !may_be_purged,
            };
            let lacking = copies.iter().filter(lacks).count();
            if replicas.len() - lacking <= replicas.len() / 2 {
                let what = format!(
                    "{lacking} of {replicas:?} at site {site} lack write {number} on {key:?}: {ack:?}; they have {copies:?}"
                );
                return Err(Violation::new(checker, what));
            }
        }
    }
    Ok(())
}

/// The object of a register change has only its version. That of a delete has none, so any later record includes it.
fn includes(copy: &EncodedObject, written: &EncodedObject, history: &KeyHistory) -> bool {
    match (history.policy, RegisterRecord::of(copy).zip(RegisterRecord::of(written))) {
        (ConflictPolicy::Register, records) => {
            records.is_some_and(|(copy, written)| written.written.max(written.accepted) <= copy.accepted)
        }
        (ConflictPolicy::Lww, _) => written.newest() <= copy.newest(),
        (ConflictPolicy::Siblings, _) => copy.seen().covers(written.newest()),
    }
}

fn shows_replaced(copy: &EncodedObject, written: &EncodedObject, history: &KeyHistory) -> bool {
    let is_replaced = |sibling: Sibling<'_>| match history.policy {
        ConflictPolicy::Siblings => {
            written.seen().covers(sibling.dot) && written.siblings().all(|kept| kept.dot != sibling.dot)
        }
        ConflictPolicy::Lww | ConflictPolicy::Register => !includes(copy, written, history),
    };
    copy.siblings()
        .filter(|sibling| sibling.kind.value().is_some() && sibling.kind.expires_at().is_none())
        .any(is_replaced)
}

/// Checks that an object which the primary `site` has stored holds no write of the other site from its own term.
pub(super) fn check_time(sites: &Sites, site: usize, key: &ObjectKey, object: &EncodedObject) -> Result<(), Violation> {
    let reign = sites.operator.reign();
    if reign.site != site || !sites.worlds[site].cluster.latest().site.is_primary() {
        return Ok(());
    }
    for sibling in object.siblings().filter(|sibling| reign.writes_from < sibling.dot.hlc) {
        if let Some(number) = number_of(sibling).filter(|number| sites.writes.all[*number].site != site) {
            let what =
                format!("site {site} has copied write {number} on {key:?}, which is later than its own writes may be");
            return Err(Violation::new("takeover", what));
        }
    }
    Ok(())
}

/// Describes a difference between the users or the values of the clusters, if there is one.
pub(super) fn difference(sites: &mut Sites) -> Option<String> {
    let Sites { worlds, writes, operator, losses, .. } = sites;
    let [one, other] = worlds.each_ref().map(|world| &world.cluster.latest().access);
    if one != other {
        return Some(format!("the users are {one:?} and {other:?}"));
    }
    let kept_from = losses.of_standby().kept_from;
    // The standby may have a version that a minority of the primary has lost.
    let is_exact = worlds.iter().all(|world| world.profile.loses_nothing);
    writes.keys.iter().find_map(|(key, history)| {
        let [primary, standby] =
            [operator.primary(), operator.standby()].map(|site| merged(&mut worlds[site], key, history));
        let both = primary
            .iter()
            .chain(&standby)
            .cloned()
            .reduce(|one, other| one.merge(&other, history.policy, &mut BytesMut::new()));
        let [of_primary, of_standby, of_both] =
            [&primary, &standby, &both].map(|object| values(object.as_ref(), kept_from, &worlds[0]));
        let is_undropped = |site: usize, shown: &[usize], other: &[usize]| {
            let is_own = |number: &usize| writes.all[*number].site == site && losses.may_be_undropped(site, *number);
            shown.iter().any(|number| is_own(number) && !other.contains(number))
        };
        if is_undropped(operator.primary(), &of_primary, &of_standby)
            || is_undropped(operator.standby(), &of_standby, &of_primary)
        {
            return None;
        }
        // After a switch only new writes go back, so the former primary does not regain a version that it has lost.
        let reign = operator.reign();
        let is_inherited = primary.as_ref().is_some_and(|object| object.latest() <= reign.writes_from);
        if is_inherited && !worlds[operator.standby()].profile.loses_nothing {
            return None;
        }
        let keyspace_id = keyspace_id_of(worlds[operator.primary()].cluster.latest(), key);
        let is_former =
            |number: &usize| writes.all[*number].ack.as_ref().is_some_and(|ack| ack.keyspace_id != keyspace_id);
        let differs = of_standby != of_both || is_exact && of_standby != of_primary || of_standby.iter().any(is_former);
        differs.then(|| format!("{key:?} is {primary:?} at the primary, and {standby:?} at the standby"))
    })
}

/// Describes a replica of the standby that lacks a value of another one, if there is one. Registers need only a majority.
pub(super) fn lagging_replica(sites: &mut Sites) -> Option<String> {
    let world = &mut sites.worlds[sites.operator.standby()];
    let mut keys = sites.writes.keys.iter().filter(|(_, history)| history.policy != ConflictPolicy::Register);
    keys.find_map(|(key, history)| {
        let all = merged(world, key, history);
        world.cluster.replicas_of(key).into_iter().find_map(|seat| {
            let copy = world.sound_copy_at(seat, key)?;
            let differs = values(copy.as_ref(), 0, world) != values(all.as_ref(), 0, world);
            differs.then(|| format!("{key:?} is {copy:?} at {seat}, and {all:?} at all replicas together"))
        })
    })
}

fn merged(world: &mut World, key: &ObjectKey, history: &KeyHistory) -> Option<EncodedObject> {
    let copies = world.cluster.replicas_of(key).into_iter().filter_map(|seat| world.sound_copy_at(seat, key).flatten());
    copies.reduce(|one, other| one.merge(&other, history.policy, &mut BytesMut::new()))
}

/// The numbers of the writes from `first` on whose values the object shows.
fn values(object: Option<&EncodedObject>, first: usize, world: &World) -> Vec<usize> {
    let is_live =
        |sibling: &Sibling<'_>| sibling.kind.expires_at().is_none_or(|expiry| world.now() < true_time(expiry));
    let siblings = object.into_iter().flat_map(EncodedObject::siblings).filter(is_live);
    siblings.filter_map(number_of).filter(|number| first <= *number).collect()
}

pub(super) fn number_of(sibling: Sibling<'_>) -> Option<usize> {
    let text = String::from_utf8_lossy(sibling.kind.value()?);
    Some(text.parse().expect("each value is the number of its write"))
}
