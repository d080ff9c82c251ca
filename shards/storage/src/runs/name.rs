//! The file name of a run, which encodes the run's age and the token range that it covers.
//!
//! ```text
//! run-FIRST-LAST-NUMBER[-BITS-OF-REST-UPTO][.FROM-TO]
//! ```
//! All fields are hexadecimal numbers:
//!
//! - `FIRST` and `LAST` are the run's range of *positions*, which order the runs by age. A checkpoint takes the next
//!   position for the whole ring. A merge takes over the positions of its inputs for a range of tokens.
//! - `NUMBER` is the run's unique sequence number.
//! - `BITS`, `OF`, `REST` and `UPTO` appear only if the run was written for another shard count. The ring has `2^BITS`
//!   virtual nodes, and this shard owns those whose number modulo `OF` equals `REST`. `UPTO` is the store's last LSN
//!   when it received the run.
//! - `FROM` and `TO` are the first and the last token. They are omitted if the run covers the whole ring.

use super::share::Share;
use crate::record::Lsn;
use core::fmt;
use rondo_protocol::ring::TokenRange;

/// The name prefix of files that are still being written.
pub(super) const NEW: &str = "new-";
/// The file name prefix of runs.
pub(super) const PREFIX: &str = "run-";

/// The data that a run or a merge covers: a token range and an age range. Age is measured in *positions*, the sequence
/// numbers of checkpoints.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Area {
    /// The sequence number of the oldest checkpoint covered. These numbers are called *positions*. They start at 1, and
    /// order the runs by age.
    pub(crate) first: u32,
    pub(crate) last: u32,
    pub(crate) tokens: TokenRange,
}

impl Area {
    /// Returns the area that a single checkpoint covers: all tokens, and only the checkpoint number `position`.
    pub(crate) fn at(position: u32) -> Area {
        Area { first: position, last: position, tokens: TokenRange::ALL }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct RunName {
    pub(crate) area: Area,
    /// The sequence number of the run, unique in its store. Where two runs overlap in both token range and age, the one
    /// with the higher number replaces the other.
    pub(crate) number: u32,
    /// Set if the run was written before the node's shard count changed, and can hold keys of other shards. Says which
    /// part of the file belongs to this shard.
    pub(crate) shared: Option<Shared>,
}

/// Describes which part of a run belongs to this shard, when several shards share the file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Shared {
    pub(crate) share: Share,
    /// This store's last LSN at the time when it took over the shared run. It overrides the LSN in the run's footer,
    /// which belongs to the log of the shard that wrote the file.
    pub(crate) upto: Lsn,
}

impl fmt::Display for RunName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Area { first, last, tokens } = self.area;
        write!(f, "{PREFIX}{first:08x}-{last:08x}-{:08x}", self.number)?;
        if let Some(Shared { share: Share { vnode_bits, of, rest }, upto }) = self.shared {
            write!(f, "-{vnode_bits:02x}-{of:05x}-{rest:05x}-{:016x}", upto.0)?;
        }
        if tokens == TokenRange::ALL { Ok(()) } else { write!(f, ".{:032x}-{:032x}", tokens.first.0, tokens.last.0) }
    }
}

impl RunName {
    /// Returns the name of a run that covers all tokens and holds only checkpoint number `position`. `position` is also
    /// used as the run's sequence number.
    pub(crate) fn at(position: u32) -> RunName {
        RunName { area: Area::at(position), number: position, shared: None }
    }

    /// Parses a file name. Returns `None` if it is not the name of a run.
    pub(crate) fn parse(name: &str) -> Option<RunName> {
        let (numbers, tokens) = match name.split_once('.') {
            None => (name, TokenRange::ALL),
            Some((numbers, tokens)) => {
                let (from, to) = tokens.split_once('-')?;
                (numbers, TokenRange::new(u128::from_str_radix(from, 16).ok()?, u128::from_str_radix(to, 16).ok()?))
            }
        };
        let numbers = numbers.strip_prefix(PREFIX)?.split('-').map(|number| u64::from_str_radix(number, 16));
        let numbers = numbers.collect::<Result<Vec<u64>, _>>().ok()?;
        let (&[first, last, number], shared) = numbers.split_first_chunk()?;
        let shared = match *shared {
            [bits @ 1..=16, of, rest, upto] if 0 < of => {
                let share = Share { vnode_bits: bits as u8, of: of as u32, rest: rest as u32 };
                Some(Shared { share, upto: Lsn(upto) })
            }
            _ => None,
        };
        let area = Area { first: first as u32, last: last as u32, tokens };
        let run = RunName { area, number: number as u32, shared };
        // Check that the parsed name formats back to the input. This rejects extra fields, and numbers that the casts
        // truncated.
        let is_canonical = run.to_string() == name;
        (is_canonical && 0 < area.first && area.first <= area.last && tokens.first <= tokens.last).then_some(run)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_parsed_back_and_other_files_are_not_taken_for_runs() {
        let shared = Some(Shared { share: Share::of_shard(10, 3, 5), upto: Lsn(1 << 40) });
        let piece = Area { first: 2, last: 4, tokens: TokenRange::new(7, 1 << 100) };
        for (area, shared) in [(Area::at(3), None), (Area::at(3), shared), (piece, None), (piece, shared)] {
            let name = RunName { area, number: 9, shared };
            assert_eq!(RunName::parse(&name.to_string()), Some(name));
            assert_eq!(RunName::parse(&format!("{name}.damaged-1-unusable")), None);
        }
        assert_eq!(RunName::at(3).to_string(), "run-00000003-00000003-00000003");
        let backwards = format!("{}.{:032x}-{:032x}", RunName::at(1), 2, 1);
        for foreign in [
            "run-1-1-1",
            "run-00000002-00000001-00000009",
            "new-flush",
            "run-00000001-00000001",
            "run-00000001-00000001-00000001-0a",
            &backwards,
        ] {
            assert_eq!(RunName::parse(foreign), None, "{foreign}");
        }
    }
}
