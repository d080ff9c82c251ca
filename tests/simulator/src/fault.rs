//! What can go wrong, one step at a time, in words.
//!
//! The same words are drawn from a seed ([`crate::nemesis`]) and written in scenario files, so the faults of a failing
//! seed can be read, and a story can be made of them.

use core::fmt;
use core::time::Duration;

/// A node's place in the cluster, counted from 0. Written `n1`, `n2`, ….
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Seat(pub usize);

/// One step of misfortune, or of recovery from it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Fault {
    /// Nothing passes between the two groups.
    Partition { left: Vec<Seat>, right: Vec<Seat> },
    /// Nothing passes from `from` to `to`; the other way is open.
    OneWay {
        /// The node whose messages are lost.
        from: Seat,
        to: Seat,
    },
    /// The network is whole again.
    Mend,
    /// The power of these nodes fails: what was not synced is lost, kept or garbled, piece by piece.
    Crash { nodes: Vec<Seat> },
    /// The power of a node fails, and its directory is gone: what comes back is a new one.
    LoseDisk { node: Seat },
    /// The same befalls most keepers at once. An operator says that they are gone for good, and the members decide in their place.
    LoseKeepers,
    /// Somebody copies the directory of a node that is down.
    Copy { node: Seat },
    /// The operator replaces the directory with that copy.
    PutBack { node: Seat },
    /// These nodes write their memtables to the sorted stores, as before a backup.
    Checkpoint { nodes: Vec<Seat> },
    /// Everything in the sorted stores of a node rots. It finds out when it reads it.
    Rot { node: Seat },
    /// These nodes stop in good order.
    Stop { nodes: Vec<Seat> },
    /// These nodes start again, unless they are up.
    Start { nodes: Vec<Seat> },
    /// The power of these nodes fails, and they get other addresses: new ones, or those that others of them had.
    Move { nodes: Vec<Seat> },
    /// Each disk operation of the node takes this many times as long; 1 is its usual speed.
    SlowDisk {
        node: Seat,
        /// How many times as long.
        times: u32,
    },
    /// The node's disks behave like this from now on, if it serves.
    Disk { node: Seat, mood: Mood },
    /// The node's wall clock jumps by this many milliseconds, either way.
    ClockJump { node: Seat, millis: i64 },
    /// One core of the node does nothing for a while.
    Stall { node: Seat, shard: u16, time: Duration },
    /// The cluster has a new epoch, which reaches its shards one after the other.
    NewView,
    /// A machine is to become a member of the cluster.
    Join { node: Seat },
    /// The keys are to be dealt anew to all members.
    Rebalance,
    /// A member is to give all its keys to the others, and to go.
    Leave { node: Seat },
    /// A member is in another rack than was thought.
    SetRack { node: Seat, rack: String },
    /// A member that keeps nothing is to take the place of one that is down.
    Replace { old: Seat, new: Seat },
    /// A keyspace is to have another N.
    Replicas { keyspace: String, copies: u8 },
    /// A keyspace is to go with all its keys, or to be there anew.
    RenewKeyspace,
    /// There is to be one more user, or one fewer, and a stranger asks to be let in.
    ChangeUsers,
    /// The ring is to stay as it is.
    Abort,
    /// All client connections of the node break.
    Disconnect { node: Seat },
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Mood {
    #[default]
    Well,
    /// Every other write, sync or change of names fails; what a failed sync was to make durable never surely is.
    Failing,
    /// It has no room, and whoever looks sees that.
    Full,
    /// It has no room, and nobody is told before they ask for some.
    FullUnseen,
    Hung,
}

impl Mood {
    pub const ALL: [Mood; 5] = [Mood::Well, Mood::Failing, Mood::Full, Mood::FullUnseen, Mood::Hung];

    fn word(self) -> &'static str {
        match self {
            Mood::Well => "well",
            Mood::Failing => "fails",
            Mood::Full => "full",
            Mood::FullUnseen => "full-unseen",
            Mood::Hung => "hangs",
        }
    }
}

/// The kinds of misfortune that a run must show to have met.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum FaultKind {
    /// A peer message was lost on an open link.
    Drop,
    /// A peer message came twice.
    Duplicate,
    /// A peer message overtook another of its link.
    Reorder,
    /// A peer message took at least ten times as long as the quickest.
    Delay,
    /// A peer message met a partition, lay in the network and came later.
    HeldBack,
    /// A client's request lay in the network and came later.
    LateRequest,
    /// A peer message met a partition.
    Partition,
    /// A peer message met a partition that was open the other way.
    OneWay,
    /// A node lost its power while it served.
    Crash,
    /// All nodes lost their power at once.
    CrashAll,
    /// A node lost its directory.
    LostDisk,
    /// A stored object rotted.
    Rot,
    /// A crash took bytes that were written and not yet synced.
    LostBytes,
    /// A crash garbled or kept only some pieces of what was not yet synced.
    TornWrite,
    /// A node stopped in good order and came back.
    CleanRestart,
    /// Members have agreed on another address of one of them.
    Moved,
    /// A disk operation took many times as long as usual.
    SlowDisk,
    /// A write failed on a disk that fails.
    FailedWrite,
    /// A sync failed on a disk that fails.
    FailedSync,
    /// A disk had no room for what was asked.
    FullDisk,
    HungDisk,
    /// A wall clock jumped under a serving node.
    ClockJump,
    /// An event had to wait for a stalled core.
    Stall,
    /// A client connection broke under a serving node.
    Disconnect,
    /// A serving shard learned of a new view.
    NewView,
    /// The ring was replaced by another one.
    NewRing,
    /// A member got another rack.
    NewRack,
    /// A new member took the place of one that was down.
    Replaced,
    /// Members have decided in the place of lost keepers.
    Recovered,
    /// A keyspace got another N.
    NewCopies,
    /// A keyspace got the name of a former one that had keys.
    NewKeyspace,
    /// The members have agreed on other users, and the first time on their keys.
    NewUsers,
}

impl fmt::Display for Seat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "n{}", self.0 + 1)
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Fault::Partition { left, right } => write!(f, "partition {} | {}", names(left), names(right)),
            Fault::OneWay { from, to } => write!(f, "partition {from} > {to}"),
            Fault::Mend => write!(f, "mend"),
            Fault::Crash { nodes } => write!(f, "crash {}", names(nodes)),
            Fault::LoseDisk { node } => write!(f, "lose-disk {node}"),
            Fault::LoseKeepers => write!(f, "lose-keepers"),
            Fault::Copy { node } => write!(f, "copy {node}"),
            Fault::PutBack { node } => write!(f, "put-back {node}"),
            Fault::Checkpoint { nodes } => write!(f, "checkpoint {}", names(nodes)),
            Fault::Rot { node } => write!(f, "rot {node}"),
            Fault::Stop { nodes } => write!(f, "stop {}", names(nodes)),
            Fault::Start { nodes } => write!(f, "start {}", names(nodes)),
            Fault::Move { nodes } => write!(f, "move {}", names(nodes)),
            Fault::SlowDisk { node, times } => write!(f, "slow-disk {node} {times}x"),
            Fault::Disk { node, mood } => write!(f, "disk {node} {}", mood.word()),
            Fault::ClockJump { node, millis } => write!(f, "clock {node} {millis:+}ms"),
            Fault::Stall { node, shard, time } => write!(f, "stall {node} {shard} {}ms", time.as_millis()),
            Fault::NewView => write!(f, "new-view"),
            Fault::Join { node } => write!(f, "join {node}"),
            Fault::Rebalance => write!(f, "rebalance"),
            Fault::Leave { node } => write!(f, "leave {node}"),
            Fault::SetRack { node, rack } => write!(f, "set-rack {node} {rack}"),
            Fault::Replace { old, new } => write!(f, "replace {old} {new}"),
            Fault::Replicas { keyspace, copies } => write!(f, "replicas {keyspace} {copies}"),
            Fault::RenewKeyspace => write!(f, "renew-keyspace"),
            Fault::ChangeUsers => write!(f, "change-users"),
            Fault::Abort => write!(f, "abort"),
            Fault::Disconnect { node } => write!(f, "disconnect {node}"),
        }
    }
}

impl Fault {
    /// Reads what [`fmt::Display`] writes. The error says which word was not understood.
    pub fn parse(words: &[&str]) -> Result<Fault, String> {
        let [verb, rest @ ..] = words else { return Err("there is nothing to do".into()) };
        match (*verb, rest) {
            ("partition", [from, ">", to]) => Ok(Fault::OneWay { from: seat(from)?, to: seat(to)? }),
            ("partition", groups) => {
                let bar = groups.iter().position(|word| *word == "|").ok_or("partition wants: A… | B…, or A > B")?;
                Ok(Fault::Partition { left: seats(&groups[..bar])?, right: seats(&groups[bar + 1..])? })
            }
            ("mend", []) => Ok(Fault::Mend),
            ("crash", nodes) => Ok(Fault::Crash { nodes: seats(nodes)? }),
            ("lose-disk", [node]) => Ok(Fault::LoseDisk { node: seat(node)? }),
            ("lose-keepers", []) => Ok(Fault::LoseKeepers),
            ("copy", [node]) => Ok(Fault::Copy { node: seat(node)? }),
            ("put-back", [node]) => Ok(Fault::PutBack { node: seat(node)? }),
            ("checkpoint", nodes) => Ok(Fault::Checkpoint { nodes: seats(nodes)? }),
            ("rot", [node]) => Ok(Fault::Rot { node: seat(node)? }),
            ("stop", nodes) => Ok(Fault::Stop { nodes: seats(nodes)? }),
            ("start", nodes) => Ok(Fault::Start { nodes: seats(nodes)? }),
            ("move", nodes) => Ok(Fault::Move { nodes: seats(nodes)? }),
            ("slow-disk", [node, times]) => {
                Ok(Fault::SlowDisk { node: seat(node)?, times: number(times.strip_suffix('x').unwrap_or(times))? })
            }
            ("disk", [node, word]) => {
                let mood = Mood::ALL.into_iter().find(|mood| mood.word() == *word);
                Ok(Fault::Disk { node: seat(node)?, mood: mood.ok_or_else(|| format!("no disk is {word}"))? })
            }
            ("clock", [node, jump]) => {
                Ok(Fault::ClockJump { node: seat(node)?, millis: number(jump.trim_end_matches("ms"))? })
            }
            ("stall", [node, shard, wait]) => {
                Ok(Fault::Stall { node: seat(node)?, shard: number(shard)?, time: time(wait)? })
            }
            ("new-view", []) => Ok(Fault::NewView),
            ("join", [node]) => Ok(Fault::Join { node: seat(node)? }),
            ("rebalance", []) => Ok(Fault::Rebalance),
            ("leave", [node]) => Ok(Fault::Leave { node: seat(node)? }),
            ("set-rack", [node, rack]) => Ok(Fault::SetRack { node: seat(node)?, rack: (*rack).to_owned() }),
            ("replace", [old, new]) => Ok(Fault::Replace { old: seat(old)?, new: seat(new)? }),
            ("replicas", [keyspace, copies]) => {
                Ok(Fault::Replicas { keyspace: (*keyspace).to_owned(), copies: number(copies)? })
            }
            ("renew-keyspace", []) => Ok(Fault::RenewKeyspace),
            ("change-users", []) => Ok(Fault::ChangeUsers),
            ("abort", []) => Ok(Fault::Abort),
            ("disconnect", [node]) => Ok(Fault::Disconnect { node: seat(node)? }),
            (verb, _) => Err(format!("not a fault, or not with these words: {verb}")),
        }
    }
}

/// Reads `n1`, `n2`, ….
pub fn seat(word: &str) -> Result<Seat, String> {
    let place = word.strip_prefix('n').and_then(|digits| digits.parse::<usize>().ok()).filter(|place| *place > 0);
    place.map(|place| Seat(place - 1)).ok_or_else(|| format!("not a node: {word} (nodes are n1, n2, …)"))
}

/// Reads `250ms` or `2s`.
pub fn time(word: &str) -> Result<Duration, String> {
    match (word.strip_suffix("ms"), word.strip_suffix('s')) {
        (Some(millis), _) => number(millis).map(Duration::from_millis),
        (None, Some(seconds)) => number(seconds).map(Duration::from_secs),
        (None, None) => Err(format!("not a time: {word} (write 250ms or 2s)")),
    }
}

pub fn number<N: core::str::FromStr>(word: &str) -> Result<N, String> {
    word.parse().map_err(|_| format!("not a number that fits here: {word}"))
}

fn seats(words: &[&str]) -> Result<Vec<Seat>, String> {
    match words {
        [] => Err("no nodes are named".into()),
        words => words.iter().map(|word| seat(word)).collect(),
    }
}

fn names(seats: &[Seat]) -> String {
    seats.iter().map(Seat::to_string).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_fault_is_read_as_it_is_written() {
        for line in [
            "partition n1 | n2 n3",
            "partition n1 > n2",
            "mend",
            "crash n1 n2",
            "lose-disk n3",
            "lose-keepers",
            "copy n3",
            "put-back n3",
            "rot n3",
            "stop n3",
            "start n1 n2 n3",
            "move n1 n2 n3",
            "slow-disk n2 50x",
            "disk n2 fails",
            "disk n2 full",
            "disk n2 full-unseen",
            "disk n2 hangs",
            "disk n2 well",
            "clock n1 -300ms",
            "clock n1 +300ms",
            "stall n2 1 250ms",
            "disconnect n1",
            "new-view",
            "join n4",
            "rebalance",
            "leave n1",
            "set-rack n1 r2",
            "replace n1 n4",
            "replicas lww 5",
            "renew-keyspace",
            "change-users",
            "abort",
        ] {
            let words: Vec<&str> = line.split_whitespace().collect();
            assert_eq!(Fault::parse(&words).map(|fault| fault.to_string()).as_deref(), Ok(line));
        }
    }

    #[test]
    fn a_word_that_is_not_understood_is_named() {
        assert!(Fault::parse(&["crash", "m1"]).is_err_and(|what| what.contains("m1")));
        assert!(Fault::parse(&["explode", "n1"]).is_err_and(|what| what.contains("explode")));
    }
}
