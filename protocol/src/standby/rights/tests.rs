//! The requests that each right admits, and the secrets that each description holds.

use core::num::NonZeroU16;

use super::*;
use crate::access::{KeyspaceRight, PasswordHash};
use crate::causality::Hlc;
use crate::encoding::{Field, read_body};
use crate::node::{NodeId, ShardIndex};
use crate::ring::{TokenRange, VNodeBits};
use crate::standby::DescribeQuery;
use crate::topology::{Member, TopologyChange};
use crate::view::{ConflictPolicy, Keyspace};

fn names(names: &[&str]) -> Vec<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

fn authority(name: &'static str) -> Authority {
    Authority { certificate: name.into(), private_key: format!("key of {name}").into() }
}

fn primary() -> Topology {
    let (name, rack, peer_addr) = ("n1".to_owned(), "r".to_owned(), "n1:1".to_owned());
    let members = vec![Member { name, disk: 1, rack, peer_addr, weight: 1, since: 0, key: None }];
    let keyspaces = ["carts", "wages"].map(|name| Keyspace::new(name, 1, ConflictPolicy::Lww)).to_vec();
    let founded = Topology::found((1, "c"), VNodeBits::DEFAULT, members, keyspaces, Access::default()).expect("a ring");
    let mut access = Access { authorities: vec![authority("a"), Authority::foreign("b".into())], ..Access::closed() };
    let writes = |keyspaces: &[&str]| Rights {
        keyspaces: names(keyspaces).into_iter().map(|keyspace| KeyspaceRight { keyspace, may_write: true }).collect(),
        ..Rights::default()
    };
    let copies = |keyspace, may_switch| Rights { copies: names(&[keyspace]), may_switch, ..Rights::default() };
    for (name, rights) in [
        ("full", Rights { standby: true, ..Rights::default() }),
        ("all", copies("*", false)),
        ("allowed", copies("*", true)),
        ("part", copies("carts", true)),
        ("shop", writes(&["carts", "wages"])),
        ("payroll", writes(&["wages"])),
    ] {
        access.set(User { name: name.to_owned(), password: PasswordHash::of(name.as_bytes()), rights });
    }
    Topology { access, ..founded }
}

fn right_of<'a>(topology: &'a Topology, user: &str) -> LinkRight<'a> {
    LinkRight::of_login(&topology.access, &LinkLogin(format!("{user}:")))
}

/// The keyspaces of the admitted pull.
fn pull(user: &str, keyspaces: &[&str], selection: PullSelection) -> Result<Vec<String>, LinkRightError> {
    let mut request = StandbyRequest::Pull(Box::new(PullQuery {
        cluster_id: 1,
        epoch: 1,
        node: NodeId(1),
        shard: ShardIndex(0),
        shards: NonZeroU16::MIN,
        tokens: TokenRange::ALL,
        keyspaces: names(keyspaces),
        selection,
        bytes_max: 0,
        progress: (0, Hlc(0)),
    }));
    let primary = primary();
    right_of(&primary, user).admit(&mut request, |name| primary.keyspace(name).is_some())?;
    let StandbyRequest::Pull(query) = request else { unreachable!("it stays a pull") };
    Ok(query.keyspaces)
}

fn described_to(user: &str) -> Topology {
    let (primary, mut described) = (primary(), primary());
    right_of(&primary, user).restrict(&mut described);
    described
}

#[test]
fn a_pull_beyond_the_right_is_refused_and_never_narrowed() {
    let marks = |user, keyspaces: &[&str]| pull(user, keyspaces, PullSelection::Marks);
    let lacks = |name: &str| Err(LinkRightError::Keyspace { name: name.to_owned() });
    assert_eq!([marks("full", &[]), marks("all", &[])], [Ok(Vec::new()), Ok(Vec::new())]);
    assert_eq!(marks("shop", &["carts"]), Err(LinkRightError::NoRight));
    assert_eq!(marks("part", &[]), Err(LinkRightError::NotAll));
    assert_eq!(marks("part", &["carts", "wages"]), lacks("wages"));
    assert_eq!(marks("part", &["carts", "dropped"]), Ok(names(&["carts"])));
    assert_eq!(marks("part", &["dropped"]), lacks("dropped"));
    assert_eq!(pull("part", &[], PullSelection::Prefixes(Vec::new())), Ok(names(&["carts"])));
    assert_eq!(pull("part", &[], PullSelection::Prefixes(vec![1])), Err(LinkRightError::NotAll));
}

#[test]
fn only_full_trust_or_a_consent_admits_the_steps_of_a_switch() {
    let primary = primary();
    for step in [LinkRequest::Pause((2, 1)), LinkRequest::Cancel((2, 1))] {
        let query = DescribeQuery { link_request: Some(step), ..DescribeQuery::default() };
        let is_admitted = |user| {
            right_of(&primary, user).admit(&mut StandbyRequest::Describe(Box::new(query.clone())), |_| true).is_ok()
        };
        assert_eq!(["full", "allowed", "all", "part", "shop"].map(is_admitted), [true, true, false, false, false]);
    }
}

#[test]
fn a_description_has_private_keys_only_with_full_trust_and_only_the_users_of_the_copied_keyspaces() {
    let [a, b] = ["a", "b"].map(|name| Authority::foreign(name.into()));
    assert_eq!(described_to("full").access.authorities, [authority("a")]);
    assert_eq!(described_to("all").access, Access { authorities: vec![a.clone()], ..primary().access });
    assert_eq!(described_to("allowed").access.authorities, [a, b]);
    let part = described_to("part");
    assert!(part.keyspaces.len() == 2 && part.access.own_authorities().next().is_none());
    assert!(part.access.user("payroll").is_none() && part.access.users_of("wages").is_empty());
    assert_eq!(part.access.users_of("carts"), ["part", "shop"]);
    let removed = described_to("nobody").access;
    assert!(removed.users.is_empty() && removed.own_authorities().next().is_none());
}

#[test]
fn a_standby_that_only_copies_keeps_its_own_authority_first() {
    let standby =
        Access { authorities: vec![authority("b"), Authority::foreign("retired".into())], ..Access::default() };
    let taken = |user| standby.following(&described_to(user).access).expect("it has an authority").authorities;
    assert_eq!(taken("full"), [authority("a")]);
    assert_eq!(taken("all"), [authority("b"), Authority::foreign("a".into())]);
    assert_eq!(taken("allowed"), taken("all"));
    assert_eq!(Access::default().following(&described_to("all").access), None);
}

#[test]
fn the_rights_are_encoded_as_keyspaces_that_cannot_exist_and_end_with_theirs() {
    let primary = primary();
    let (rights, mut bytes) = (primary.access.user("part").expect("it exists").rights.clone(), Vec::new());
    rights.append(&mut bytes);
    let (_, released): ((bool, bool), Vec<KeyspaceRight>) = read_body(bytes.clone().into(), "rights").expect("rights");
    assert_eq!(released.iter().map(|right| &right.keyspace).collect::<Vec<_>>(), ["(switch)", "(copy)carts"]);
    assert_eq!(read_body(bytes.into(), "rights"), Ok(rights));
    let dropped = primary.amended(&TopologyChange::DropKeyspace { name: "carts".to_owned() }).expect("it exists");
    assert_eq!(right_of(&dropped, "part"), LinkRight::Nothing);
}
