//! The sentence and the remedy for each trouble of a member.

use rondo_protocol::limits::DISK_SLOW_LAG;
use rondo_protocol::trouble::Trouble;
use rondo_protocol::wire::ClockReport;

use super::{Facts, Names, clocks, site};

const PARTITION_REMEDY: &str =
    "Check the network and the firewall between their peer ports, and do not restart any node meanwhile.";

/// Returns a message about a lost quorum, and the remedy. `vnodes` counts the virtual nodes of the current ring that
/// are known to lack a quorum.
pub(super) fn no_quorum(what: &str, vnodes: usize, absent: &Names<'_>, partition: Option<String>) -> (String, String) {
    let keys = match vnodes {
        0 => "them",
        1 => "its keys",
        _ => "their keys",
    };
    let what = format!("{what}, and requests for {keys} are refused");
    let start = format!("Start {} again.", absent.list());
    match partition {
        Some(partition) if absent.0.is_empty() => (format!("{what}: {partition}."), PARTITION_REMEDY.to_owned()),
        Some(partition) => (format!("{what}: {} unreachable, and {partition}.", absent.are()), start),
        None if absent.0.is_empty() => (
            format!("{what}: too many replicas are missing data."),
            "Wait until they are repaired from the other replicas.".into(),
        ),
        None if 0 < vnodes => (format!("{what}: {} unreachable.", absent.are()), start),
        None => (
            format!("{what}: {} unreachable, and other replicas are leaving or lack data.", absent.are()),
            format!("{start} If keys are moving between nodes, `rondo cluster abort` cancels the move."),
        ),
    }
}

pub(super) fn describe_partition(partition: String) -> (String, String) {
    (format!("{partition}."), PARTITION_REMEDY.to_owned())
}

/// Returns a message about the health problem `trouble`, and its remedy. `names` lists the affected members.
pub(super) fn describe(trouble: Trouble, names: &Names<'_>, facts: &Facts<'_>) -> (String, String) {
    let Facts { members, absent, time_left, keeps_quorum } = *facts;
    let affected = members.iter().filter(|member| names.0.contains(&member.name));
    let clock_reports: Vec<ClockReport> = affected.filter_map(|member| member.clock).collect();
    let list = names.list();
    let (text, remedy) = match trouble {
        Trouble::ShardSilent => (
            format!("A shard of {list} is not responding."),
            "Check the load and the disk of that machine; if the shard stays unresponsive, the node exits and \
             must be restarted."
                .into(),
        ),
        Trouble::DataLost => (
            format!("{list} lost data that no other node has: the affected keys cannot be read or listed."),
            "`rondo damage list --data DIR` there shows what is missing. Stop that node, run `rondo damage accept \
             --data DIR` and start it again; then restore the keys from a backup."
                .into(),
        ),
        Trouble::LossWaits => (
            format!("{list} lost data that may exist on {}, which cannot be reached.", absent.list()),
            format!(
                "Start {} again. Only if that is impossible, run `rondo damage accept --admin ADDR`, with the \
                 address of {list}.",
                absent.list()
            ),
        ),
        Trouble::DiskFailing => (
            format!("The disk of {list} is failing, and writes are refused there."),
            "Check the kernel log there. If the file system has shut down or turned read-only, stop the node, mount it again, \
             and start the node. Otherwise repair or replace the disk."
                .into(),
        ),
        Trouble::DiskStalled => (
            format!("The disk of {list} is not responding, and writes are refused there."),
            "Find out what is blocking the disk (check the kernel log and the underlying storage); no restart is \
             needed.".into(),
        ),
        Trouble::DiskFull => (
            format!("The disk of {list} is full and accepts only deletes."),
            "Delete data, or enlarge the disk; no restart is needed.".into(),
        ),
        Trouble::ClockApart => clocks::apart(names, &clock_reports),
        Trouble::ClockAhead => clocks::ahead(names, &clock_reports),
        Trouble::FutureVersions => (
            format!("A clock that was ahead has left versions from the future on {list}: their keys refuse writes, and \
                 they block moves, refills, standbys and switches."),
            "Check that the clocks are right. `rondo cluster retime` lists the keys, and with --yes gives them the current \
             time."
                .into(),
        ),
        Trouble::StoreDown => (
            format!("The storage engine of {list} is down and being reopened."),
            "Wait; if this persists, `rondo status --admin ADDR` of that node shows why.".into(),
        ),
        Trouble::OutOfReach => (
            format!("{} unreachable{}.", names.are(), if keeps_quorum { "; all keys keep their quorum" } else { "" }),
            format!("Start {list} again, or find out why there is no response."),
        ),
        Trouble::Stopping => (
            format!("{} stopping.", names.are()),
            "Wait for the shutdown to finish, then start the node again.".into(),
        ),
        Trouble::NonVoting => (
            format!(
                "{} still receiving data and {} no vote in the quorums of register keyspaces yet.",
                names.are(),
                if names.0.len() == 1 { "has" } else { "have" }
            ),
            "Wait, and do not restart any other node meanwhile.".into(),
        ),
        Trouble::MergeBacklog => (
            format!("Compaction on {list} is far behind, and writes are slowed down."),
            "This resolves itself after a bulk load, an upgrade or a change of the shard count. If it persists, free \
             disk space, write less, or add nodes."
                .into(),
        ),
        Trouble::RewritePaused => (
            format!("Decompression of stored values is paused on {list}, because it would leave too little disk space \
                 for puts."),
            "Requests are served. Delete data, enlarge the disk or add nodes, and it continues by itself; or turn the \
             compression of that keyspace on again."
                .into(),
        ),
        Trouble::MovePaused => (
            format!("The move of keys to {list} is paused, because it would leave too little disk space for puts."),
            "Requests are served. Delete data or enlarge the disk, and it continues by itself. Or cancel it with `rondo \
             cluster abort`, and add nodes."
                .into(),
        ),
        Trouble::RepairUnanswered => (
            format!("Repair on {list} has made no progress for a minute: a reachable replica does not answer its requests, \
                 or refuses them."),
            "The log of that node names the replica. Check its disk and the link to it. Repair continues by itself \
             where it has stopped."
                .into(),
        ),
        Trouble::RepairNotStored => (
            format!("Repair on {list} has made no progress for a minute: the fetched data cannot be stored there."),
            "Check the free space, the disk and the load of that node. Repair continues by itself where it has stopped."
                .into(),
        ),
        Trouble::ObjectsRefused => (
            format!("Repair on {list} has fetched all but some keys, which are refused there: their time is in the future, \
                 or they would have too many siblings."),
            "Other keys are not affected, but sweeps and moves wait. Correct the clocks and run `rondo cluster retime`, or merge the \
             siblings of the keys that `rondo bigkeys` lists."
                .into(),
        ),
        Trouble::HintsOverdue => (
            format!("Writes that were kept as hints on {list} have not reached a reachable replica within 30 s."),
            "Gets may not find these writes yet. If no other line names the cause, check the disks of the replicas and \
             `repair-mib-per-second`. Do not restart that node with an empty data directory."
                .into(),
        ),
        Trouble::SelfCheckFailed => (
            format!("A self-check has failed on {list}: data there was wrong or missing, and gets may have missed writes."),
            "Keys with other replicas are repaired automatically. Keep the log of that node, check its disk and memory, \
             and report a bug if they are sound. Then run `rondo repair` there: this message ends when that finds nothing."
                .into(),
        ),
        Trouble::NoQuorum => no_quorum(&format!("Some keys have no quorum at {list}"), 0, absent, None),
        Trouble::DiskSlow => (
            format!("The disk of {list} is slow: its writes take {DISK_SLOW_LAG:?} or longer."),
            "Requests that need that replica are slow too. Check the disk and what else uses it, and do not restart \
             any other node meanwhile."
                .into(),
        ),
        Trouble::ScriptsStuck => (
            format!("The script thread of {list} is stuck: scripts of Redis clients are refused there."),
            "Other commands work. If this persists, restart that node, and report the script that was running.".into(),
        ),
        Trouble::CertificateExpired => (
            format!("The certificate of {list} has expired: clients cannot connect there over TLS."),
            "Renew the files in `tls-cert` and `tls-key` there, then `systemctl reload rondo` or SIGHUP.".into(),
        ),
        Trouble::ClusterKeyApart => (
            format!("The cluster key of {list} is unknown to other members: restoring a backup needs several cluster \
                 keys, and a node that loses its disk may be unable to rejoin."),
            "List all keys in every node's `cluster-key-file`, the new key first, and restart the nodes one at a time. \
             Then remove the old key.".into(),
        ),
        Trouble::KeyspaceFull => (
            format!("A keyspace has reached its quota, and puts to it are refused at {list}."),
            "`rondo quota list` names it. Delete keys, or raise the limit with `rondo quota set`.".into(),
        ),
        Trouble::RequestsFail => (
            format!("{} {list}.", site::REQUESTS_FAIL),
            "`rondo slow` names the likeliest cause, and `rondo clients` the users who are refused.".into(),
        ),
        Trouble::Throttled => (
            format!("A quota or a suspension delays or refuses requests at {list}."),
            "`rondo slow` names the user.".into(),
        ),
        Trouble::RedisRefused => (
            format!("Redis commands were refused at {list} in the last 5 minutes, as unsupported or not atomic."),
            "Libraries may hide these errors: `rondo clients` names the commands and their users. The setting \
             redis-multi = \"in-order\" allows MSET, RENAME and transactions on several keys."
                .into(),
        ),
        Trouble::Overloaded => (
            format!("{} overloaded: requests wait, or are refused.", names.are()),
            "`rondo slow` names the shards and the largest senders. Limit those with `rondo quota set`, or add CPU or \
             nodes."
                .into(),
        ),
        Trouble::HeldBack => (
            format!("Requests hold back the copying of data on {list}, which takes only the CPU that they leave."),
            "It still ends, and the time left includes that. To end it sooner, lower the load.".into(),
        ),
        Trouble::Unknown => (
            format!("{list} reports a problem that this version of rondo does not know."),
            "Run `rondo status --admin ADDR` for that node, with the rondo version that runs there.".into(),
        ),
        Trouble::Behind => {
            let time = match time_left.as_secs() {
                _ if time_left.is_zero() => String::new(),
                seconds => format!(", done in about {} s", seconds + 1),
            };
            let text = format!("{} catching up with the other replicas{time}.", names.are());
            (text, "Wait, and do not restart any other node meanwhile.".into())
        }
    };
    (text, remedy)
}
