//! Options and named features between nodes of different versions.

use bytes::Bytes;
use rondo_protocol::access::Access;
use rondo_protocol::causality::Hlc;
use rondo_protocol::node::NodeId;
use rondo_protocol::ring::VNodeBits;
use rondo_protocol::topology::site::Enrolment;
use rondo_protocol::topology::{
    ChangeError, ClusterSettings, DurableState, Member, Topology, TopologyChange, TopologyOptions, UsedFeatures,
};
use rondo_protocol::view::{ConflictPolicy, Keyspace};
use rondo_protocol::wire::{DecodeError, NamedFeatures, PeerFrame, PeerJoin, PeerVersion, decode_peer, next_frame};
use rondo_wire::encoding::{Field, TaggedFields, read_body, tagged};

tagged! {
    /// The options of some version.
    Earlier {
        count: u32 = 2,
    }
}

tagged! {
    /// The same options in a later version.
    Later {
        name: String = 1,
        count: u32 = 2,
        is_on: bool = 3,
    }
}

fn bytes_of(value: &impl Field) -> Bytes {
    let mut bytes = Vec::new();
    value.append(&mut bytes);
    bytes.into()
}

pub(crate) fn member(name: &str) -> Member {
    let disk = NodeId::of_name(name).0.into();
    Member {
        name: name.to_owned(),
        disk,
        rack: "r".to_owned(),
        peer_addr: format!("{name}:7601"),
        weight: 1,
        since: 0,
        key: None,
    }
}

fn founded() -> Topology {
    let keyspaces = ["carts", "users"].map(|name| Keyspace::new(name, 2, ConflictPolicy::Lww)).to_vec();
    let bits = VNodeBits::new(2).expect("two bits");
    Topology::found((7, "test"), bits, vec![member("n1"), member("n2")], keyspaces, Access::default()).expect("a ring")
}

/// A field that no version knows yet.
fn unknown() -> TaggedFields {
    TaggedFields::default().with(60_000, Some(&5u64))
}

/// A topology as a later version may make it.
fn with_unknown_options() -> Topology {
    let mut topology = founded();
    topology.options.unknown = unknown();
    topology.keyspaces[1].options.unknown = unknown();
    topology
}

fn set(wanted: TopologyOptions) -> TopologyChange {
    TopologyChange::SetOptions { known: TopologyOptions::default(), wanted }
}

/// Checks `change` at n1, to which n2 has stated `abilities`.
fn checked(change: TopologyChange, abilities: Option<NamedFeatures>) -> Result<TopologyChange, ChangeError> {
    founded().with_members_checked(change, NodeId::of_name("n1"), |_| abilities)
}

#[test]
fn an_earlier_version_changes_its_field_and_keeps_those_of_a_later_one() {
    let later = Later { name: Some("a".to_owned()), count: Some(1), is_on: Some(true), ..Later::default() };
    let mut earlier: Earlier = read_body(bytes_of(&later), "options").expect("it skips two fields");
    assert_eq!(earlier.count.replace(9), Some(1));
    assert_eq!(read_body(bytes_of(&earlier), "options"), Ok(Later { count: Some(9), ..later }));
    assert!(Later::default().is_empty() && !Earlier { count: None, ..earlier }.is_empty());
}

#[test]
fn tags_out_of_order_and_values_of_another_length_are_refused() {
    let four = Bytes::from_static(&[0; 4]);
    let read = |fields: Vec<(u16, Bytes)>| read_body::<Earlier>(bytes_of(&fields), "options");
    assert!(read(vec![(2, four.clone()), (5, Bytes::new())]).is_ok());
    assert!(read(vec![(5, Bytes::new()), (2, four.clone())]).is_err());
    assert!(read(vec![(2, four.clone()), (2, four.clone())]).is_err());
    assert!(read(vec![(2, four.slice(1..))]).is_err());
    assert!(read(vec![(2, Bytes::from_static(&[0; 5]))]).is_err());
}

#[test]
fn unknown_options_survive_a_change_a_restart_and_a_backup() {
    let known = with_unknown_options().keyspace("users").expect("it exists");
    let alter = TopologyChange::AlterKeyspace { wanted: Keyspace { replicas: 1, ..known.clone() }, known };
    let dropped = TopologyChange::DropKeyspace { name: "carts".to_owned() };
    let changed =
        with_unknown_options().amended(&alter).and_then(|topology| topology.amended(&dropped)).expect("valid");
    let saved = DurableState::new(1, "n1", changed).encode();
    let Topology { options, keyspaces, .. } = DurableState::decode(&saved).expect("it is valid").topology;
    assert_eq!([&options.unknown, &keyspaces[0].options.unknown], [&unknown(); 2]);
    let settings = ClusterSettings { keyspaces, ..ClusterSettings::default() };
    assert_eq!(ClusterSettings::decode(settings.encode().into()), Ok(settings));
}

#[test]
fn another_site_receives_the_bytes_of_a_topology_without_options() {
    assert_eq!(bytes_of(&with_unknown_options().for_other_site()), bytes_of(&founded()));
}

#[test]
fn a_topology_that_needs_a_feature_of_a_later_version_is_refused() {
    let mut bytes = bytes_of(&with_unknown_options()).to_vec();
    // The byte of further flags and then the features follow the fields of a plain topology.
    let features = bytes_of(&founded()).len() + 1;
    bytes[features + 2] = 0x80;
    let what = "features of a later version of rondo";
    assert_eq!(read_body::<Topology>(bytes.into(), "topology"), Err(DecodeError::BadValue { what, found: 1 << 23 }));
}

#[test]
fn no_option_is_set_while_a_member_lacks_its_feature() {
    let change = set(TopologyOptions { hold_max_seconds: Some(9), ..TopologyOptions::default() });
    assert!(matches!(checked(change.clone(), Some(NamedFeatures::NONE)), Err(ChangeError::OldMember { .. })));
    assert!(checked(change.clone(), None).is_ok(), "every member has the features of 0.6.0");
    let change = checked(change, Some(UsedFeatures::offered())).expect("n2 has all features");
    let used = founded().amended(&change).expect("all members were checked").features();
    assert!(used.check("n3", NamedFeatures::NONE).is_err());
    let joined = founded().amended(&TopologyChange::Join(member("n3"))).expect("it joins");
    assert_eq!(joined.amended(&change), Err(ChangeError::UncheckedMember { name: "n3".to_owned() }));
    let plain = TopologyChange::CreateKeyspace(Keyspace::new("new", 1, ConflictPolicy::Lww));
    assert_eq!(checked(plain.clone(), None), Ok(plain));
}

#[test]
fn a_change_of_the_options_does_not_undo_a_concurrent_one() {
    assert_eq!(
        with_unknown_options().amended(&set(TopologyOptions::default())),
        Err(ChangeError::OptionsChangedBefore)
    );
}

#[test]
fn a_join_request_names_its_features_beside_its_version() {
    let join = PeerJoin {
        cluster: "test".to_owned(),
        cluster_id: 0,
        former: 0,
        member: member("n3"),
        version: Some(PeerVersion::LOWEST),
        features: NamedFeatures::bit(0).and(NamedFeatures::bit(23)),
    };
    let mut bytes = Vec::new();
    join.encode(&mut bytes);
    let frame = next_frame(&mut bytes[..].into(), 1000).expect("valid").expect("complete");
    assert_eq!(frame.header.request_id, 0x8000_0108);
    assert_eq!(decode_peer(PeerVersion::LOWEST, frame.header, frame.body), Ok(PeerFrame::Join(join)));
}

fn hold_limit(seconds: u32) -> TopologyChange {
    set(TopologyOptions { hold_max_seconds: Some(seconds), ..TopologyOptions::default() })
}

#[test]
fn an_absent_standby_is_overdue_after_its_hold_or_the_limit_whichever_is_shorter() {
    let second = |number: u64| Hlc::from_millis(1000 * number);
    let mut unlimited = founded();
    unlimited.site.standbys.push(Enrolment {
        cluster_id: 8,
        address: "b:7600".to_owned(),
        hold_seconds: 100,
        confirmed: 1,
        last_switch: 0,
    });
    unlimited.sweeps = unlimited.sweeps.with(2, second(1000));
    let first_overdue =
        |topology: &Topology| (1000..2000).find(|time| topology.overdue_standby(second(*time)).is_some());
    let limited = |seconds| unlimited.amended(&hold_limit(seconds)).expect("a valid change");
    assert_eq!([&unlimited, &limited(10), &limited(500)].map(first_overdue), [Some(1101), Some(1011), Some(1101)]);
    let mut present = limited(10);
    present.site.standbys[0].confirmed = 2;
    assert_eq!(first_overdue(&present), None);
}

#[test]
fn a_node_of_the_same_version_that_does_not_name_a_feature_lacks_it() {
    let silent = NamedFeatures::NONE;
    let refusal = checked(hold_limit(10), Some(silent)).expect_err("n2 would not apply the limit");
    assert!(refusal.to_string().contains("n2 does not support a limit on the hold of standbys"), "{refusal}");
    let limited = founded().amended(&hold_limit(10)).expect("a valid change");
    assert!(limited.needs_newer_version_than(&with_unknown_options()));
    assert!(limited.features().check("n3", silent).is_err());
    assert_eq!(limited.features().check("n3", UsedFeatures::offered()), Ok(()));
    assert_eq!(with_unknown_options().features().check("n3", silent), Ok(()));
}
