//! Summarises the state of the cluster in one sentence, with a remedy.
//!
//! The sentence names the worst problem and counts the others, which follow it in a list. `rondo status`, `/status` and the admin web page all
//! show the same sentence.
//!
//! This module does no I/O: the caller provides what the nodes have reported.

mod clocks;
mod site;
mod troubles;

pub use site::{STANDBY_LOST, TWO_PRIMARIES};

use std::time::Duration;

use rondo_protocol::node::NodeId;
use rondo_protocol::trouble::Trouble;
use rondo_protocol::verdict::{MemberReport, Verdict};
use rondo_protocol::wire::ClockReport;
use serde::{Deserialize, Serialize};

use crate::admin_api::move_report::MoveReport;
use troubles::{describe, describe_partition, no_quorum};

/// Maximum number of node names listed in the summary. A longer list is shortened to its first name and a count.
const NAMES_MAX: usize = 4;

const BLOCKED_MOVE_HINT: &str = " Keys are moving: `rondo cluster status` says whether that can end.";

const MOVE_REMEDY: &str =
    "Requests are served. Wait, and restart no node meanwhile; `rondo cluster abort` stops the move.";

#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub struct Summary {
    /// True if the cluster is healthy: no operator action is needed, and nothing is pending.
    pub is_well: bool,
    /// A sentence that describes the worst problem, and counts the others.
    pub text: String,
    /// The remedy for the worst problem; `None` if the cluster is healthy.
    #[serde(deserialize_with = "crate::admin_api::nullable")]
    pub remedy: Option<String>,
    /// `None` unless keys move.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub moving: Option<MoveReport>,
    /// True if a move is all that is pending.
    pub is_only_moving: bool,
    /// The further problems, the worst first.
    pub others: Vec<Problem>,
}

#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub struct Problem {
    pub text: String,
    pub remedy: String,
}

/// A member of the cluster with its status report. The report is `None` if the member does not answer.
#[derive(Clone, Debug)]
pub struct Member<'a> {
    pub id: NodeId,
    pub name: &'a str,
    pub report: Option<MemberReport>,
    /// `None` if the member has not reported on its clock.
    pub clock: Option<ClockReport>,
}

/// The information about the hash ring that goes into the cluster's health summary.
#[derive(Clone, Debug, Default)]
pub struct RingFacts<'a> {
    /// The names of the members that own no part of the ring, and therefore store no data.
    pub keyless: Vec<&'a str>,
    /// The number of virtual nodes that may lack a quorum: at most half of their replicas are known to be reachable.
    pub vnodes_below_quorum: usize,
    pub moving: Option<MoveReport>,
    /// The members that gain keys in the current step of a move, and those that lose some. Only a member knows them.
    pub takers: Vec<&'a str>,
    pub givers: Vec<&'a str>,
}

impl Summary {
    /// Summarises the reports of all `members` of a cluster.
    pub fn of(members: &[Member<'_>], ring: RingFacts<'_>) -> Summary {
        let reports: Vec<_> = members.iter().map(|member| (member.id, member.report.clone())).collect();
        let Verdict { mut troubles, partitions, keeps_quorum } = Verdict::of(&reports);
        let names = |ids: &[NodeId]| {
            Names(members.iter().filter(|member| ids.contains(&member.id)).map(|member| member.name).collect())
        };
        let time_left = members.iter().flat_map(|member| &member.report).map(|report| report.sync.time_left).max();
        let absent = names(troubles.get(&Trouble::OutOfReach).map_or(&[], Vec::as_slice));
        let mut partition = partitions.first().map(|(from, to)| {
            let more = if 1 < partitions.len() { ", and links between other nodes are down too" } else { "" };
            format!("{} cannot reach {}{more}", names(&[*from]).list(), names(to).list())
        });
        let facts = Facts { members, absent: &absent, time_left: time_left.unwrap_or_default(), keeps_quorum };
        // A failing disk may return the data after its repair, so no loss is to be accepted before that.
        let mut lost = troubles.remove(&Trouble::DataLost).unwrap_or_default();
        lost.retain(|id| !troubles.get(&Trouble::DiskFailing).is_some_and(|failing| failing.contains(id)));
        let lost = (!lost.is_empty()).then_some(lost);
        let mut said = Vec::from_iter(lost.map(|ids| describe(Trouble::DataLost, &names(&ids), &facts)));
        let apart = troubles.get(&Trouble::ClockApart).cloned().unwrap_or_default();
        // A clock that is behind also finds its own timestamps in the future. That is one problem.
        troubles.entry(Trouble::ClockAhead).or_default().retain(|id| !apart.contains(id));
        if ring.moving.is_some() {
            // In a move, each receiver has pulls left. It is behind only if it has also lost data.
            let is_wounded = |(_, report): &&(NodeId, Option<MemberReport>)| {
                report.as_ref().is_some_and(|report| 0 < report.sync.wounded_vnodes)
            };
            let wounded: Vec<NodeId> = reports.iter().filter(is_wounded).map(|(id, _)| *id).collect();
            troubles.entry(Trouble::Behind).or_default().retain(|id| wounded.contains(id));
        }
        troubles.retain(|_, ids| !ids.is_empty());
        let failing = troubles.remove(&Trouble::RequestsFail);
        // These concern programs and not the nodes, so they do not count as problems.
        let notices = [Trouble::RedisRefused, Trouble::Throttled]
            .map(|trouble| troubles.remove(&trouble).map(|ids| describe(trouble, &names(&ids), &facts)));
        let held_back =
            troubles.remove(&Trouble::HeldBack).map(|ids| describe(Trouble::HeldBack, &names(&ids), &facts));
        let suspected = troubles.remove(&Trouble::SelfCheckFailed);
        let mut refusing = troubles.remove(&Trouble::NoQuorum);
        // A member does not count replicas with a far clock, so a wrong clock is the cause to name.
        if ring.vnodes_below_quorum == 0 && refusing.is_some() {
            let wrong = troubles.remove(&Trouble::ClockApart);
            let cause = wrong.map(|ids| describe(Trouble::ClockApart, &names(&ids), &facts));
            if let Some(cause) = cause.or_else(|| clocks::spread(members)) {
                said.push(cause);
                refusing = None;
            }
        }
        if 0 < ring.vnodes_below_quorum || refusing.is_some() {
            let what = match ring.vnodes_below_quorum {
                0 => format!("Some keys have no quorum at {}", names(&refusing.unwrap_or_default()).list()),
                1 => "1 virtual node has no quorum".to_owned(),
                vnodes => format!("{vnodes} virtual nodes have no quorum"),
            };
            said.push(no_quorum(&what, ring.vnodes_below_quorum, &absent, partition.take()));
            // Do not report the unreachable nodes separately: the message about the lost quorum already names them.
            troubles.remove(&Trouble::OutOfReach);
        }
        // These keep replicas from catching up, so they are named first.
        let causes = [
            Trouble::Overloaded,
            Trouble::FutureVersions,
            Trouble::MovePaused,
            Trouble::RepairUnanswered,
            Trouble::RepairNotStored,
            Trouble::ObjectsRefused,
        ];
        let mut troubles = Vec::from_iter(troubles);
        troubles.sort_by_key(|(trouble, _)| match causes.contains(trouble) {
            true => (Trouble::Behind, 0),
            false => (*trouble, 1),
        });
        for (trouble, ids) in troubles {
            if Trouble::OutOfReach < trouble {
                said.extend(partition.take().map(describe_partition));
            }
            said.push(describe(trouble, &names(&ids), &facts));
        }
        said.extend(partition.map(describe_partition));
        // Any other problem explains failed requests.
        said.extend(
            failing.filter(|_| said.is_empty()).map(|ids| describe(Trouble::RequestsFail, &names(&ids), &facts)),
        );
        // It lasts until an operator ends it, so it must not hide a current problem.
        said.extend(suspected.map(|ids| describe(Trouble::SelfCheckFailed, &names(&ids), &facts)));
        let count = match said.len() {
            0 | 1 => String::new(),
            2 => " There is 1 other problem.".to_owned(),
            all => format!(" There are {} other problems.", all - 1),
        };
        let (is_fine, moving, mut said) = (said.is_empty(), ring.moving, said.into_iter());
        let mut notices = notices.into_iter().flatten();
        let (text, remedy) = match (said.next(), moving) {
            (Some((text, remedy)), Some(_)) if !absent.0.is_empty() => {
                (text + &count, Some(remedy + BLOCKED_MOVE_HINT))
            }
            (Some((text, remedy)), _) => (text + &count, Some(remedy)),
            (None, Some(moving)) => (keys_are_moving(moving, ring.takers, ring.givers), Some(MOVE_REMEDY.to_owned())),
            (None, None) => match notices.next() {
                Some((text, remedy)) => (format!("The nodes are healthy. {text} {remedy}"), None),
                None => (all_is_well(members.len(), ring.keyless), None),
            },
        };
        // This notice explains why a move or a repair is slow, and means nothing without one.
        let held_back = if remedy.is_some() { held_back } else { None };
        let others = said.chain(held_back).chain(notices).map(|(text, remedy)| Problem { text, remedy }).collect();
        Summary { is_well: remedy.is_none(), text, remedy, moving, is_only_moving: is_fine && moving.is_some(), others }
    }
}

/// The cluster-wide context for describing a health problem.
struct Facts<'a> {
    members: &'a [Member<'a>],
    absent: &'a Names<'a>,
    /// The estimated time until every member is in sync with the other replicas of its keys; zero if unknown.
    time_left: Duration,
    keeps_quorum: bool,
}

fn keys_are_moving(moving: MoveReport, takers: Vec<&str>, givers: Vec<&str>) -> String {
    let progress = format!("Keys are moving: {}.", moving.in_words());
    if takers.is_empty() {
        return progress;
    }
    format!("{progress} {} taking them over from {}.", Names(takers).are(), Names(givers).list())
}

fn all_is_well(nodes: usize, keyless: Vec<&str>) -> String {
    let note = match keyless.len() {
        0 => String::new(),
        // An operator may want a node to store no data, so mention it without counting it as a problem.
        _ => format!(" No keys are stored on {}: run `rondo cluster add` to rebalance.", Names(keyless).list()),
    };
    match nodes {
        0 | 1 => "All is well: the node is up and no data is missing.".to_owned(),
        nodes => format!("All is well: {nodes} nodes answer and are in sync.{note}"),
    }
}

/// A list of node names, to be formatted as part of a sentence.
struct Names<'a>(Vec<&'a str>);

impl Names<'_> {
    fn list(&self) -> String {
        match self.0.as_slice() {
            [] => "another node".to_owned(),
            [name] => (*name).to_owned(),
            [names @ .., last] if names.len() < NAMES_MAX => format!("{} and {last}", names.join(", ")),
            [first, others @ ..] => format!("{first} and {} other nodes", others.len()),
        }
    }

    fn are(&self) -> String {
        format!("{} {}", self.list(), if self.0.len() == 1 { "is" } else { "are" })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rondo_protocol::wire::SyncState;

    const IN_SYNC: SyncState =
        SyncState { wounded_vnodes: 0, comparisons_left: 0, comparisons: 9, time_left: Duration::ZERO };
    const WELL: &[Trouble] = &[];

    fn check<const N: usize>(nodes: [(&[Trouble], SyncState); N], below_quorum: usize, text: &str, remedy: &str) {
        let names = ["n1", "n2", "n3", "n4", "n5", "n6"];
        let member = |(name, (troubles, sync)): (&'static str, (&[Trouble], SyncState))| {
            let report = MemberReport { troubles: troubles.iter().copied().collect(), sync, unreachable: Vec::new() };
            Member {
                id: NodeId::of_name(name),
                name,
                report: (troubles != [Trouble::OutOfReach]).then_some(report),
                clock: None,
            }
        };
        let nodes: Vec<Member<'_>> = names.into_iter().zip(nodes).map(member).collect();
        let keyless = nodes.get(3).map(|node| node.name).into_iter().filter(|_| nodes.len() == 4).collect();
        let ring = RingFacts { keyless, vnodes_below_quorum: below_quorum, ..RingFacts::default() };
        let Summary { is_well, text: found, remedy: to_do, .. } = Summary::of(&nodes, ring);
        assert_eq!((found.as_str(), is_well), (text, remedy.is_empty()));
        let to_do = to_do.unwrap_or_default();
        assert!(to_do.starts_with(remedy), "{to_do}");
    }

    /// Checks the summary for two healthy nodes and one with this trouble.
    fn check_one(trouble: Trouble, text: &str, remedy: &str) {
        check([(WELL, IN_SYNC), (&[trouble], IN_SYNC), (WELL, IN_SYNC)], 0, text, remedy);
    }

    #[test]
    fn work_that_requests_hold_back_is_named_only_with_that_work() {
        let summary = |troubles: &[Trouble]| {
            let report =
                MemberReport { troubles: troubles.iter().copied().collect(), sync: IN_SYNC, unreachable: Vec::new() };
            Summary::of(
                &[Member { id: NodeId::of_name("n1"), name: "n1", report: Some(report), clock: None }],
                RingFacts::default(),
            )
        };
        assert_eq!(summary(&[Trouble::HeldBack]), summary(WELL));
        let behind = summary(&[Trouble::Behind, Trouble::HeldBack]);
        assert_eq!(behind.text, summary(&[Trouble::Behind]).text);
        assert!(behind.others[0].text.starts_with("Requests hold back the copying of data on n1"), "{behind:?}");
    }

    #[test]
    fn when_all_is_well_there_is_nothing_to_do() {
        check([(WELL, IN_SYNC)], 0, "All is well: the node is up and no data is missing.", "");
        check([(WELL, IN_SYNC); 3], 0, "All is well: 3 nodes answer and are in sync.", "");
        let text = "All is well: 4 nodes answer and are in sync. No keys are stored on n4: run `rondo cluster add` to rebalance.";
        check([(WELL, IN_SYNC); 4], 0, text, "");
    }

    #[test]
    fn a_move_names_the_nodes_that_take_and_give_keys() {
        let text = keys_are_moving(MoveReport { done_percent: 5, seconds_left: None }, vec!["n4"], vec!["n1", "n2"]);
        assert_eq!(text, "Keys are moving: 5 % done. n4 is taking them over from n1 and n2.");
    }

    #[test]
    fn a_move_is_no_fault_and_hides_none() {
        let summary = |troubles: &[Trouble], wounded_vnodes| {
            let sync = SyncState { comparisons_left: 9, wounded_vnodes, ..IN_SYNC };
            let report = MemberReport { troubles: troubles.iter().copied().collect(), sync, unreachable: Vec::new() };
            let member = Member { id: NodeId::of_name("n4"), name: "n4", report: Some(report), clock: None };
            let moving = Some(MoveReport { done_percent: 34, seconds_left: Some(300) });
            let summary = Summary::of(&[member], RingFacts { keyless: vec!["n4"], moving, ..RingFacts::default() });
            assert_eq!((summary.is_well, summary.moving), (false, moving));
            (summary.text, summary.is_only_moving)
        };
        assert_eq!(summary(WELL, 0), ("Keys are moving: 34 % done, about 5 minutes left.".to_owned(), true));
        assert_eq!(summary(WELL, 3), ("n4 is catching up with the other replicas.".to_owned(), false));
        assert!(!summary(&[Trouble::DiskFull], 0).1);
    }

    #[test]
    fn each_trouble_has_a_sentence_and_a_remedy() {
        use Trouble::*;
        check_one(ShardSilent, "A shard of n2 is not responding.", "Check the load");
        check_one(DiskFailing, "The disk of n2 is failing, and writes are refused there.", "Check the kernel log");
        check_one(
            DiskStalled,
            "The disk of n2 is not responding, and writes are refused there.",
            "Find out what is blocking the disk",
        );
        check_one(DiskFull, "The disk of n2 is full and accepts only deletes.", "Delete data");
        let clock = "The clock of n2 differs from the other nodes by more than 500ms, and writes are refused there.";
        check_one(ClockApart, clock, "Repair the time synchronisation");
        check_one(
            ClockAhead,
            "A clock was ahead and has left timestamps in the future on n2: writes are refused there until the clock \
             reaches its earlier time again.",
            "Wait for",
        );
        check_one(
            NonVoting,
            "n2 is still receiving data and has no vote in the quorums of register keyspaces yet.",
            "Wait, and do not restart any other",
        );
        check_one(
            Unknown,
            "n2 reports a problem that this version of rondo does not know.",
            "Run `rondo status --admin ADDR` for that node",
        );
        check_one(StoreDown, "The storage engine of n2 is down and being reopened.", "Wait; if this persists");
        check_one(OutOfReach, "n2 is unreachable; all keys keep their quorum.", "Start n2 again");
        check_one(Stopping, "n2 is stopping.", "Wait for the shutdown to finish, then start the node again");
    }

    #[test]
    fn a_node_that_catches_up_says_when_it_is_done_if_it_knows() {
        let behind = SyncState { comparisons_left: 3, time_left: Duration::from_millis(4200), ..IN_SYNC };
        let (text, remedy) =
            ("n1 is catching up with the other replicas, done in about 5 s.", "Wait, and do not restart any other");
        check([(WELL, behind), (WELL, IN_SYNC)], 0, text, remedy);
        let filled = SyncState { wounded_vnodes: 3, ..IN_SYNC };
        check([(WELL, filled), (WELL, filled)], 0, "n1 and n2 are catching up with the other replicas.", remedy);
    }

    #[test]
    fn without_a_quorum_it_is_said_who_is_missing() {
        let away = (&[Trouble::OutOfReach][..], SyncState::default());
        let what = "1024 virtual nodes have no quorum, and requests for their keys are refused";
        check(
            [(WELL, IN_SYNC), away, away],
            1024,
            &format!("{what}: n2 and n3 are unreachable."),
            "Start n2 and n3 again.",
        );
        let one = "1 virtual node has no quorum, and requests for its keys are refused: n2 and n3 are unreachable.";
        check([(WELL, IN_SYNC), away, away], 1, one, "Start n2 and n3 again.");
        let filled = SyncState { wounded_vnodes: 1024, ..IN_SYNC };
        let text = format!("{what}: too many replicas are missing data. There is 1 other problem.");
        check([(WELL, filled); 3], 1024, &text, "Wait until they are repaired");
    }

    #[test]
    fn a_quorum_that_only_the_members_know_to_be_missing_is_named_with_its_cause() {
        let (refusing, away) = ((&[Trouble::NoQuorum][..], IN_SYNC), (&[Trouble::OutOfReach][..], IN_SYNC));
        let text = "Some keys have no quorum at n1 and n3, and requests for them are refused: n2 is unreachable, and other \
                    replicas are leaving or lack data.";
        check([refusing, away, refusing], 0, text, "Start n2 again. If keys are moving");
        let stopping = (&[Trouble::Stopping][..], IN_SYNC);
        check([(WELL, IN_SYNC), away, stopping], 0, "n2 is unreachable. There is 1 other problem.", "Start n2");
    }

    /// Returns the sentence and the remedy for three members with these troubles and clocks.
    fn of_clocks(nodes: [(&[Trouble], ClockReport); 3]) -> String {
        let member = |(name, (troubles, clock)): (&'static str, (&[Trouble], ClockReport))| {
            let report = MemberReport { troubles: troubles.iter().copied().collect(), ..MemberReport::default() };
            Member { id: NodeId::of_name(name), name, report: Some(report), clock: Some(clock) }
        };
        let members: Vec<Member<'_>> = ["n1", "n2", "n3"].into_iter().zip(nodes).map(member).collect();
        let summary = Summary::of(&members, RingFacts::default());
        format!("{} {}", summary.text, summary.remedy.unwrap_or_default())
    }

    #[test]
    fn a_wrong_clock_is_named_as_the_cause_of_a_missing_quorum() {
        use Trouble::*;
        let off = |ahead_millis| ClockReport { ahead_millis, ..ClockReport::default() };
        for (millis, how) in
            [(-4000, "4.0 s behind"), (7_200_000, "2 hours ahead of"), (i32::MIN, "more than 24 days behind")]
        {
            let said = of_clocks([(&[ClockApart, ClockAhead, NoQuorum], off(millis)), (WELL, off(0)), (WELL, off(0))]);
            let expected = format!("The clock of n1 is {how} the other nodes, and writes are refused there. Repair");
            assert!(said.starts_with(&expected), "{said}");
        }
        let said = of_clocks([(&[NoQuorum], off(-300)), (WELL, off(0)), (&[NoQuorum], off(300))]);
        assert!(
            said.starts_with("The clock of n3 is 0.6 s ahead of n1, so some keys have no quorum. Repair"),
            "{said}"
        );
    }

    #[test]
    fn each_kind_of_time_in_the_future_is_named_with_its_end_and_its_remedy() {
        for ([used_ahead_seconds, sweep_ahead_seconds, swept_ahead_seconds], end, remedy) in [
            ([7100, 0, 0], "refused there for 118 minutes", "rewind-clock = true"),
            ([0, 31_536_000, 0], "the last sweep 365 days into the future", "correct the sweep"),
            ([0, 20_000, 10_800], "for at least 3 hours", "rondo cluster retime"),
        ] {
            let clock = ClockReport { ahead_millis: 0, used_ahead_seconds, sweep_ahead_seconds, swept_ahead_seconds };
            let said = of_clocks([(&[Trouble::ClockAhead], clock); 3]);
            assert!(said.contains("on n1, n2 and n3") && said.contains(end) && said.contains(remedy), "{said}");
        }
    }

    #[test]
    fn versions_from_the_future_are_named_before_the_replicas_that_wait_for_them() {
        let behind = (WELL, SyncState { comparisons_left: 1, ..IN_SYNC });
        let text = "A clock that was ahead has left versions from the future on n1: their keys refuse writes, and \
                    they block moves, refills, standbys and switches. There is 1 other problem.";
        let advice = "Check that the clocks are right. `rondo cluster retime`";
        check([(&[Trouble::FutureVersions], IN_SYNC), behind, behind], 0, text, advice);
    }

    #[test]
    fn members_that_cannot_reach_each_other_are_named() {
        let member = |name, unreachable: &[&str]| {
            let unreachable = unreachable.iter().map(|name| NodeId::of_name(name)).collect();
            Member {
                id: NodeId::of_name(name),
                name,
                report: Some(MemberReport { unreachable, ..Default::default() }),
                clock: None,
            }
        };
        let members = [member("n1", &["n2"]), member("n2", &[]), member("n3", &[])];
        let summary = Summary::of(&members, RingFacts::default());
        assert_eq!((summary.text.as_str(), summary.is_well), ("n1 cannot reach n2.", false));
        let summary = Summary::of(&members, RingFacts { vnodes_below_quorum: 7, ..RingFacts::default() });
        assert!(summary.text.ends_with("refused: n1 cannot reach n2."), "{summary:?}");
    }

    #[test]
    fn what_was_lost_waits_for_the_node_that_may_have_it() {
        let waits = (&[Trouble::LossWaits][..], SyncState { wounded_vnodes: 7, ..IN_SYNC });
        let text = "n1 lost data that may exist on n3, which cannot be reached. There are 2 other problems.";
        let away = (&[Trouble::OutOfReach][..], SyncState::default());
        check(
            [waits, (WELL, IN_SYNC), away],
            0,
            text,
            "Start n3 again. Only if that is impossible, run `rondo damage accept",
        );
    }

    #[test]
    fn a_loss_that_no_replica_can_repair_is_named_before_all_other_problems() {
        let text = "n1 lost data that no other node has: the affected keys cannot be read or listed.";
        check([(&[Trouble::DataLost], IN_SYNC)], 0, text, "`rondo damage list --data DIR`");
        let both = [(&[Trouble::DataLost][..], IN_SYNC), (&[Trouble::ShardSilent][..], IN_SYNC)];
        check(both, 0, &format!("{text} There is 1 other problem."), "`rondo damage list --data DIR`");
    }

    #[test]
    fn refused_redis_commands_are_named_and_leave_the_cluster_well() {
        let summary = |troubles: &[Trouble]| {
            let report = Some(MemberReport { troubles: troubles.iter().copied().collect(), ..Default::default() });
            Summary::of(&[Member { id: NodeId::of_name("n1"), name: "n1", report, clock: None }], RingFacts::default())
        };
        let alone = summary(&[Trouble::RedisRefused]);
        assert!(alone.is_well && alone.text.starts_with("The nodes are healthy. Redis commands were refused at n1"));
        let second = summary(&[Trouble::RedisRefused, Trouble::DiskFull]);
        assert!(!second.is_well && second.others[0].remedy.contains("redis-multi"), "{second:?}");
    }

    #[test]
    fn a_failing_disk_is_named_in_place_of_its_loss() {
        let text = "The disk of n1 is failing, and writes are refused there.";
        check([(&[Trouble::DataLost, Trouble::DiskFailing], IN_SYNC)], 0, text, "Check the kernel log");
    }

    #[test]
    fn a_failed_self_check_hides_no_current_problem() {
        let text = "A self-check has failed on n2: data there was wrong or missing, and gets may have missed writes.";
        check_one(Trouble::SelfCheckFailed, text, "Keys with other replicas are repaired");
        let both = [(&[Trouble::SelfCheckFailed, Trouble::RequestsFail][..], IN_SYNC)];
        check(both, 0, &format!("{} n1. There is 1 other problem.", site::REQUESTS_FAIL), "`rondo slow`");
    }

    #[test]
    fn of_several_troubles_the_worst_is_named_and_the_others_are_counted() {
        use Trouble::*;
        let text = "The disk of n2 is full and accepts only deletes. There is 1 other problem.";
        check([(&[ClockApart], IN_SYNC), (&[DiskFull], IN_SYNC)], 0, text, "Delete data");
        let away = (&[OutOfReach][..], IN_SYNC);
        check([away; 6], 0, "n1 and 5 other nodes are unreachable; all keys keep their quorum.", "Start n1");
    }
}
