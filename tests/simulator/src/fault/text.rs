//! Writes and reads the text form of faults.

use core::fmt;
use core::time::Duration;

use clap::ValueEnum;

use super::{DiskMode, Fault, RunsMode, Seat, StoredFile};
use crate::handover::Handover;
use crate::store_cost::StoreCost;

impl DiskMode {
    fn word(self) -> &'static str {
        match self {
            DiskMode::Healthy => "healthy",
            DiskMode::Failing => "fails",
            DiskMode::Tight => "tight",
            DiskMode::NearlyFull => "nearly-full",
            DiskMode::Full => "full",
            DiskMode::FullUnseen => "full-unseen",
            DiskMode::Hung => "hangs",
        }
    }
}

impl fmt::Display for Seat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "n{}", self.0 + 1)
    }
}

impl fmt::Display for StoredFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            StoredFile::Run(number) => write!(f, "run {number}"),
            StoredFile::Segment(number) => write!(f, "segment {number}"),
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Fault::Partition { left, right } => write!(f, "partition {} | {}", names(left), names(right)),
            Fault::OneWay { from, to } => write!(f, "partition {from} > {to}"),
            Fault::Reconnect => write!(f, "reconnect"),
            Fault::Crash { nodes } => write!(f, "crash {}", names(nodes)),
            Fault::LoseDisk { node } => write!(f, "lose-disk {node}"),
            Fault::LoseFile { node, file } => write!(f, "lose-file {node} {file}"),
            Fault::SwapFile { node, file } => write!(f, "swap-file {node} {file}"),
            Fault::AcceptLoss { node } => write!(f, "accept-loss {node}"),
            Fault::LoseKeepers => write!(f, "lose-keepers"),
            Fault::Copy { node } => write!(f, "copy {node}"),
            Fault::PutBack { node } => write!(f, "put-back {node}"),
            Fault::Clone { nodes } => write!(f, "clone {}", names(nodes)),
            Fault::RollBack { node } => write!(f, "roll-back {node}"),
            Fault::Revert { node } => write!(f, "revert {node}"),
            Fault::LoseRack { node } => write!(f, "lose-rack {node}"),
            Fault::Checkpoint { nodes } => write!(f, "checkpoint {}", names(nodes)),
            Fault::Rot { node } => write!(f, "rot {node}"),
            Fault::Stop { nodes } => write!(f, "stop {}", names(nodes)),
            Fault::Start { nodes } => write!(f, "start {}", names(nodes)),
            Fault::Move { nodes } => write!(f, "move {}", names(nodes)),
            Fault::SlowDisk { node, times } => write!(f, "slow-disk {node} {times}x"),
            Fault::Disk { node, mode } => write!(f, "disk {node} {}", mode.word()),
            Fault::ClockJump { node, millis } => write!(f, "clock {node} {millis:+}ms"),
            Fault::Stall { node, shard, time } => write!(f, "stall {node} {shard} {}", time_text(*time)),
            Fault::NewView => write!(f, "new-view"),
            Fault::Join { node } => write!(f, "join {node}"),
            Fault::Rebalance => write!(f, "rebalance"),
            Fault::Retime => write!(f, "retime"),
            Fault::Split => write!(f, "split"),
            Fault::Leave { node } => write!(f, "leave {node}"),
            Fault::SetRack { node, rack } => write!(f, "set-rack {node} {rack}"),
            Fault::Replace { old, new } => write!(f, "replace {old} {new}"),
            Fault::Replicas { keyspace, copies } => write!(f, "replicas {keyspace} {copies}"),
            Fault::Compress { keyspace, is_on } => {
                write!(f, "compress {keyspace} {}", if *is_on { "on" } else { "off" })
            }
            Fault::Pull { node } => write!(f, "pull {node}"),
            Fault::Compare { node } => write!(f, "compare {node}"),
            Fault::StoreCost(StoreCost { name, kib }) => {
                write!(f, "store-cost {}ms/name {}ms/KiB", name.as_millis(), kib.as_millis())
            }
            Fault::Bandwidth { kbits } => write!(f, "bandwidth {kbits}kbit/s"),
            Fault::RenewKeyspace => write!(f, "renew-keyspace"),
            Fault::VisitAll { writes } => write!(f, "visit-all {}", if *writes { "writes" } else { "reads" }),
            Fault::ChangeUsers => write!(f, "change-users"),
            Fault::Abort => write!(f, "abort"),
            Fault::Detour { node } => write!(f, "detour {node}"),
            Fault::Disconnect { node } => write!(f, "disconnect {node}"),
            Fault::Lag { node, handover, time } => write!(f, "lag {node} {handover} {}", time_text(*time)),
            Fault::Runs { node, mode } => write!(f, "runs {node} {}", format!("{mode:?}").to_lowercase()),
            Fault::ReadOne { node } => write!(f, "read-one {node}"),
            Fault::When { probe, reactions } => {
                let reactions = reactions.iter().map(|(after, fault)| format!("after {} {fault}", time_text(*after)));
                write!(f, "when {probe:?} {}", reactions.collect::<Vec<_>>().join(" "))
            }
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
            ("reconnect", []) => Ok(Fault::Reconnect),
            ("crash", nodes) => Ok(Fault::Crash { nodes: seats(nodes)? }),
            ("lose-disk", [node]) => Ok(Fault::LoseDisk { node: seat(node)? }),
            ("lose-file", [node, file @ ..]) => Ok(Fault::LoseFile { node: seat(node)?, file: stored_file(file)? }),
            ("swap-file", [node, file @ ..]) => Ok(Fault::SwapFile { node: seat(node)?, file: stored_file(file)? }),
            ("accept-loss", [node]) => Ok(Fault::AcceptLoss { node: seat(node)? }),
            ("lose-keepers", []) => Ok(Fault::LoseKeepers),
            ("copy", [node]) => Ok(Fault::Copy { node: seat(node)? }),
            ("put-back", [node]) => Ok(Fault::PutBack { node: seat(node)? }),
            ("clone", nodes) => Ok(Fault::Clone { nodes: seats(nodes)? }),
            ("roll-back", [node]) => Ok(Fault::RollBack { node: seat(node)? }),
            ("revert", [node]) => Ok(Fault::Revert { node: seat(node)? }),
            ("lose-rack", [node]) => Ok(Fault::LoseRack { node: seat(node)? }),
            ("checkpoint", nodes) => Ok(Fault::Checkpoint { nodes: seats(nodes)? }),
            ("rot", [node]) => Ok(Fault::Rot { node: seat(node)? }),
            ("stop", nodes) => Ok(Fault::Stop { nodes: seats(nodes)? }),
            ("start", nodes) => Ok(Fault::Start { nodes: seats(nodes)? }),
            ("move", nodes) => Ok(Fault::Move { nodes: seats(nodes)? }),
            ("slow-disk", [node, times]) => {
                Ok(Fault::SlowDisk { node: seat(node)?, times: number(times.strip_suffix('x').unwrap_or(times))? })
            }
            ("disk", [node, word]) => {
                let mode = DiskMode::ALL.into_iter().find(|mode| mode.word() == *word);
                Ok(Fault::Disk { node: seat(node)?, mode: mode.ok_or_else(|| format!("no disk is {word}"))? })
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
            ("retime", []) => Ok(Fault::Retime),
            ("split", []) => Ok(Fault::Split),
            ("leave", [node]) => Ok(Fault::Leave { node: seat(node)? }),
            ("set-rack", [node, rack]) => Ok(Fault::SetRack { node: seat(node)?, rack: (*rack).to_owned() }),
            ("replace", [old, new]) => Ok(Fault::Replace { old: seat(old)?, new: seat(new)? }),
            ("replicas", [keyspace, copies]) => {
                Ok(Fault::Replicas { keyspace: (*keyspace).to_owned(), copies: number(copies)? })
            }
            ("compress", [keyspace, word @ ("on" | "off")]) => {
                Ok(Fault::Compress { keyspace: (*keyspace).to_owned(), is_on: *word == "on" })
            }
            ("pull", [node]) => Ok(Fault::Pull { node: seat(node)? }),
            ("compare", [node]) => Ok(Fault::Compare { node: seat(node)? }),
            ("store-cost", [name, kib]) => {
                Ok(Fault::StoreCost(StoreCost { name: time(unit(name, "/name")?)?, kib: time(unit(kib, "/KiB")?)? }))
            }
            ("bandwidth", [rate]) => Ok(Fault::Bandwidth { kbits: number(unit(rate, "kbit/s")?)? }),
            ("renew-keyspace", []) => Ok(Fault::RenewKeyspace),
            ("visit-all", [kind @ ("writes" | "reads")]) => Ok(Fault::VisitAll { writes: *kind == "writes" }),
            ("change-users", []) => Ok(Fault::ChangeUsers),
            ("abort", []) => Ok(Fault::Abort),
            ("detour", [node]) => Ok(Fault::Detour { node: seat(node)? }),
            ("disconnect", [node]) => Ok(Fault::Disconnect { node: seat(node)? }),
            ("lag", [node, handover, wait]) => {
                Ok(Fault::Lag { node: seat(node)?, handover: Handover::from_str(handover, false)?, time: time(wait)? })
            }
            ("runs", [node, mode]) => Ok(Fault::Runs { node: seat(node)?, mode: RunsMode::from_str(mode, false)? }),
            ("read-one", [node]) => Ok(Fault::ReadOne { node: seat(node)? }),
            ("when", [probe, "after", reactions @ ..]) => {
                let reactions = reactions.split(|word| *word == "after").map(reaction).collect::<Result<_, _>>()?;
                Ok(Fault::When { probe: probe.parse()?, reactions })
            }
            (verb, _) => Err(format!("not a fault, or not with these words: {verb}")),
        }
    }

    /// The fault that a reaction of [`Fault::When`] stands for, if `node` has reached the probe.
    pub fn of_reaction(text: &str, node: Seat) -> Result<Fault, String> {
        let name = node.to_string();
        Fault::parse(&text.split(' ').map(|word| if word == "here" { &name } else { word }).collect::<Vec<_>>())
    }
}

fn reaction(words: &[&str]) -> Result<(Duration, String), String> {
    let [after, fault @ ..] = words else { return Err("when wants: PROBE after TIME FAULT…".into()) };
    let text = fault.join(" ");
    Fault::of_reaction(&text, Seat(0))?;
    Ok((time(after)?, text))
}

/// Reads `n1`, `n2`, ….
pub fn seat(word: &str) -> Result<Seat, String> {
    let place = word.strip_prefix('n').and_then(|digits| digits.parse::<usize>().ok()).filter(|place| *place > 0);
    place.map(|place| Seat(place - 1)).ok_or_else(|| format!("not a node: {word} (nodes are n1, n2, …)"))
}

fn stored_file(words: &[&str]) -> Result<StoredFile, String> {
    match words {
        ["run", word] => number(word).map(StoredFile::Run),
        ["segment", word] => number(word).map(StoredFile::Segment),
        _ => Err(format!("not a file: {} (write run 0 or segment 0)", words.join(" "))),
    }
}

/// Reads `250ms`, `2s` or `50000ns`.
pub fn time(word: &str) -> Result<Duration, String> {
    let units = [("ns", 1), ("ms", 1_000_000), ("s", 1_000_000_000)];
    let found = units.into_iter().find_map(|(unit, nanos)| Some((word.strip_suffix(unit)?, nanos)));
    let (digits, nanos) = found.ok_or_else(|| format!("not a time: {word} (write 250ms or 2s)"))?;
    number::<u64>(digits)?.checked_mul(nanos).map(Duration::from_nanos).ok_or_else(|| format!("too long: {word}"))
}

/// Writes what [`time`] reads.
pub fn time_text(time: Duration) -> String {
    match time.subsec_nanos() % 1_000_000 {
        0 => format!("{}ms", time.as_millis()),
        _ => format!("{}ns", time.as_nanos()),
    }
}

/// Removes the `unit` from the end of a word.
pub fn unit<'a>(word: &'a str, unit: &str) -> Result<&'a str, String> {
    word.strip_suffix(unit).ok_or_else(|| format!("{word} does not end in {unit}"))
}

pub fn number<N: core::str::FromStr>(word: &str) -> Result<N, String> {
    word.parse().map_err(|_| format!("not a number that fits here: {word}"))
}

pub fn seats(words: &[&str]) -> Result<Vec<Seat>, String> {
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
            "reconnect",
            "crash n1 n2",
            "lose-disk n3",
            "lose-file n3 run 2",
            "swap-file n3 segment 0",
            "accept-loss n3",
            "lose-keepers",
            "copy n3",
            "put-back n3",
            "clone n1 n2",
            "roll-back n3",
            "rot n3",
            "stop n3",
            "start n1 n2 n3",
            "move n1 n2 n3",
            "slow-disk n2 50x",
            "disk n2 fails",
            "disk n2 full",
            "disk n2 full-unseen",
            "disk n2 hangs",
            "disk n2 healthy",
            "clock n1 -300ms",
            "clock n1 +300ms",
            "stall n2 1 250ms",
            "disconnect n1",
            "new-view",
            "join n4",
            "rebalance",
            "retime",
            "leave n1",
            "set-rack n1 r2",
            "replace n1 n4",
            "replicas lww 5",
            "compress lww on",
            "compress lww off",
            "pull n1",
            "compare n1",
            "store-cost 400ms/name 20ms/KiB",
            "bandwidth 256kbit/s",
            "renew-keyspace",
            "change-users",
            "abort",
            "detour n2",
            "lag n2 flushed 1500ms",
            "runs n2 unreadable",
            "read-one n2",
            "visit-all reads",
            "when DropBegun after 0ms lag here answer 900ms after 20ms split",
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
