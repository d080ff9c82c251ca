//! The laws of a correction of the time.

use bytes::BytesMut;
use proptest::prelude::*;
use proptest::sample::Index;
use rondo_protocol::causality::{ActorId, Dot, Hlc, VersionVector};
use rondo_protocol::object::{EncodedObject, SiblingKind, TimeCorrection};
use rondo_protocol::view::ConflictPolicy;

use super::policies;

const NOW_MILLIS: u64 = 1_800_000_000_000;
const DAY_MILLIS: u64 = 86_400_000;
const CORRECTION: TimeCorrection =
    TimeCorrection { time: Hlc(NOW_MILLIS << 16), latest: Hlc((NOW_MILLIS + 400 * DAY_MILLIS) << 16), ballot_epoch: 9 };

fn retimed(object: &EncodedObject, policy: ConflictPolicy) -> EncodedObject {
    CORRECTION.apply(object, policy).unwrap_or_else(|| object.clone())
}

fn values(object: &EncodedObject) -> Vec<Option<&[u8]>> {
    let mut values: Vec<_> = object.siblings().map(|sibling| sibling.kind.value()).collect();
    values.sort_unstable();
    values
}

/// The objects that three replicas have in turn. Each step is a replica, whether it has first merged the previous object,
/// whether its client has read, and the days by which the clocks advance.
fn history(policy: ConflictPolicy, steps: &[(usize, bool, bool, u64)]) -> Vec<EncodedObject> {
    let (mut replicas, mut objects) = ([None, None, None::<EncodedObject>], Vec::<EncodedObject>::new());
    let (mut time, arena) = (Hlc::from_millis(NOW_MILLIS - 20 * DAY_MILLIS), &mut BytesMut::new());
    for (number, (replica, merges, has_read, days)) in steps.iter().enumerate() {
        let own = &mut replicas[*replica];
        if let Some(last) = objects.last().filter(|_| *merges) {
            *own = Some(own.as_ref().map_or(last.clone(), |own| own.merge(last, policy, arena)));
        }
        time = Hlc(time.0 + 1 + ((days * DAY_MILLIS) << 16));
        let dot = Dot { hlc: time, actor: ActorId::from_u64((*replica as u64 + 1) << 40) };
        let seen = own.as_ref().filter(|_| *has_read).map_or(VersionVector::default(), EncodedObject::seen);
        let value = [number as u8];
        let kind = if number % 4 == 3 { SiblingKind::Tombstone } else { SiblingKind::Value(&value) };
        *own = Some(EncodedObject::put(own.as_ref(), policy, dot, &seen, kind, arena).expect("it is small").object);
        objects.extend(own.clone());
    }
    objects
}

proptest! {
    #[test]
    fn retiming_commutes_with_merging_and_keeps_the_values(
        policy in policies(),
        steps in prop::collection::vec((0..3usize, any::<bool>(), any::<bool>(), prop_oneof![Just(0), 1..30u64]), 1..12),
        picks in any::<[Index; 2]>(),
    ) {
        let (objects, arena) = (history(policy, &steps), &mut BytesMut::new());
        let [one, other] = picks.map(|pick| pick.get(&objects));
        let merged = one.merge(other, policy, arena);
        let result = retimed(&merged, policy);
        prop_assert_eq!(&retimed(one, policy).merge(&retimed(other, policy), policy, arena), &result);
        prop_assert_eq!(values(&result), values(&merged));
        prop_assert!(result.latest() <= CORRECTION.mark());
        prop_assert_eq!(result.correction_mark().is_some(), CORRECTION.time < merged.latest());
        prop_assert_eq!(EncodedObject::decode(result.bytes().clone()), Ok(result));
    }
}

#[test]
fn a_value_keeps_its_time_to_live_and_a_tombstone_outlasts_a_horizon_at_the_correction() {
    let dot = Dot { hlc: Hlc::from_millis(NOW_MILLIS + DAY_MILLIS), actor: ActorId::from_u64(7) };
    for policy in [ConflictPolicy::Lww, ConflictPolicy::Siblings] {
        let put = |kind| {
            let outcome = EncodedObject::put(None, policy, dot, &VersionVector::default(), kind, &mut BytesMut::new());
            retimed(&outcome.expect("it is small").object, policy)
        };
        let expiring = put(SiblingKind::Expiring(b"value", Hlc::from_millis(dot.hlc.millis() + 5000)));
        assert_eq!(expiring.expires_at(), Some(Hlc::from_millis(NOW_MILLIS + 5000)));
        assert_eq!(put(SiblingKind::Tombstone).purge_at(), Some(CORRECTION.mark()));
    }
}
