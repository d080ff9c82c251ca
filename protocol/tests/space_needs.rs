//! The disk space that a ring change takes on each member, and the changes that must not start.

use rondo_protocol::access::Access;
use rondo_protocol::ring::VNodeBits;
use rondo_protocol::topology::{Goal, Member, MemberDisk, MemberSpace, SpaceVerdict, Topology, TopologyChange};
use rondo_protocol::view::{ConflictPolicy, Keyspace};

const GB: u64 = 1_000_000_000;

fn member(number: u64) -> Member {
    let (name, rack, peer_addr) = (format!("n{number}"), "default".to_owned(), format!("n{number}:7601"));
    Member { name, disk: number << 32, rack, peer_addr, weight: 1, since: 0, key: None }
}

/// Four members, with three copies of the keyspaces `large` and `small`.
fn founded() -> Topology {
    let keyspace = |name: &str| Keyspace::new(name, 3, ConflictPolicy::Lww);
    let (bits, keyspaces) = (VNodeBits::new(6).expect("6 bits"), vec![keyspace("large"), keyspace("small")]);
    Topology::found((7, "test"), bits, (1..=4).map(member).collect(), keyspaces, Access::default()).expect("a ring")
}

/// A member with three quarters of 400 GB and of 4 GB, and with `usable` bytes above its reserve.
fn disk(usable: u64) -> MemberDisk {
    MemberDisk {
        space: Some(MemberSpace { free_bytes: GB + usable, reserve_bytes: GB }),
        file_system: None,
        keyspace_bytes: Some([("large".to_owned(), 300 * GB), ("small".to_owned(), 3 * GB)].into()),
    }
}

fn verdicts(topology: &Topology, change: impl FnOnce(&mut Goal), disks: &[MemberDisk]) -> Vec<SpaceVerdict> {
    let mut goal = topology.goal();
    change(&mut goal);
    goal.steps = Some(topology.plan(&goal, &vec![core::num::NonZeroU16::MIN; goal.weights.len()]).steps)
        .filter(|steps| !steps.is_empty())
        .unwrap_or(goal.steps);
    topology.space_needs(&goal, disks).expect("valid rings").iter().map(|need| need.verdict).collect()
}

#[test]
fn each_receiver_of_a_leaving_members_keys_is_judged_by_its_own_disk() {
    let leave = |goal: &mut Goal| goal.weights[3] = 0;
    let disks = [disk(150 * GB), disk(50 * GB), MemberDisk::default(), MemberDisk::default()];
    assert_eq!(verdicts(&founded(), leave, &disks), [SpaceVerdict::Fits, SpaceVerdict::Lacks, SpaceVerdict::Unknown]);
    let unmeasured = vec![MemberDisk { keyspace_bytes: None, ..disk(150 * GB) }; 4];
    assert_eq!(verdicts(&founded(), leave, &unmeasured), [SpaceVerdict::Unknown; 3]);
}

#[test]
fn more_replicas_need_the_space_of_their_keyspace_only() {
    let raised = |keyspace: usize| verdicts(&founded(), |goal| goal.replicas[keyspace] = 4, &vec![disk(50 * GB); 4]);
    assert_eq!([raised(0), raised(1)], [[SpaceVerdict::Lacks; 4], [SpaceVerdict::Fits; 4]]);
}

#[test]
fn only_the_disk_of_a_new_member_can_block_its_join() {
    let joined = founded().amended(&TopologyChange::Join(member(5))).expect("it joins");
    for (usable, expected) in [(400 * GB, SpaceVerdict::Fits), (100 * GB, SpaceVerdict::Lacks)] {
        let mut found = verdicts(&joined, |_| {}, &[disk(0), disk(0), disk(0), disk(0), disk(usable)]);
        assert_eq!(found.pop(), Some(expected));
        assert!(!found.contains(&SpaceVerdict::Lacks), "{found:?}");
    }
}

#[test]
fn members_on_one_file_system_count_its_space_once() {
    use SpaceVerdict::{Fits, Lacks};
    for (usable, expected) in [(150 * GB, [Lacks, Lacks, Fits]), (300 * GB, [Fits; 3])] {
        let disks = ["a", "a", "b", "b"].map(|name| MemberDisk { file_system: Some(name.to_owned()), ..disk(usable) });
        assert_eq!(verdicts(&founded(), |goal| goal.weights[3] = 0, &disks), expected);
    }
}
