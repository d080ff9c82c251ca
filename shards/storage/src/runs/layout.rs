//! Determines which runs are live for which tokens, from their file names alone.
//!
//! ```text
//! position
//!    5  │ checkpoint                                │
//!    4  │ checkpoint                                │
//!    3  │              │ rest of the inputs         │      a merge of positions 2 and 3
//!    2  │ first piece  │ rest of the inputs         │      has written one piece
//!    1  │ piece   │ piece    │ empty run  │ piece   │
//!       0 ──────────────── tokens ───────────────► max
//! ```
//! Each box in the diagram is a run, which covers a range of tokens and a range of *positions*. Positions order runs by
//! age: each checkpoint takes the next higher one, and a merge's output takes those of its inputs. The token boundaries
//! of all runs cut the ring into *columns*. The live runs of a column form its *stack*. A key's current record is the
//! one in the newest run of its stack that has the key.
//!
//! A merge of a large range cannot replace its inputs in one step: that would need as much free space as the inputs
//! take, and would block all other merges for minutes. So it writes its output as several files (*pieces*) in ring
//! order, and each piece is live as soon as it is published. There is no saved state for a merge in progress:
//! after a crash the names of the runs that count determine everything. [`super::inventory`] tells which those are.
//!
//! Invariants:
//!
//! 1. In a column, a run is replaced by a run with a higher sequence number that has all of its positions.
//! 2. The positions of a stack do not overlap. A merge therefore takes whole runs of each column, and is discarded if
//!    they change before its output is installed.
//! 3. Each stack has all positions from 1 to the last one, even where the shard stores no key. A missing position means
//!    a lost file.
//! 4. The token ranges in which a run is live only shrink. So holes can safely be punched over the records of other
//!    tokens.
//!
//! `Layout::of` implements 1, and 4 follows from it. `StoreState::place` asserts that a merge takes whole runs (2).
//! `RunSet::with_run` asserts 1, 3 and 4 for each new run. The simulator's checker `runs` verifies that a piece changes
//! no object (1, 4) and leaves no gap (3).

use super::name::{Area, RunName};
use rondo_protocol::ring::{Token, TokenRange};

#[derive(Debug)]
pub(crate) struct Layout {
    /// The first token of each column, starting with 0. A column is a token range in which the same runs are live.
    starts: Box<[Token]>,
    /// For each token range in `starts`, the indexes of the runs that are live there, oldest first.
    stacks: Box<[Vec<u32>]>,
}

impl Layout {
    /// Computes which runs are live for which tokens. `lost` lists runs whose files are missing. The older runs that a
    /// lost run had replaced do not become live again, so a lost run leaves a gap in the result.
    pub(crate) fn of(names: &[RunName], lost: &[RunName]) -> Layout {
        let all: Vec<&RunName> = names.iter().chain(lost).collect();
        let borders =
            all.iter().flat_map(|name| [name.area.tokens.first, Token(name.area.tokens.last.0.wrapping_add(1))]);
        let mut starts: Vec<Token> = borders.chain([Token::MIN]).collect();
        starts.sort_unstable();
        starts.dedup();
        let mut order: Vec<u32> = (0..all.len() as u32).collect();
        order.sort_unstable_by_key(|&index| all[index as usize].number);
        let area = |index: &u32| &all[*index as usize].area;
        let mut stacks = vec![Vec::new(); starts.len()];
        for index in order {
            let Area { first, last, tokens } = *area(&index);
            let columns = starts.partition_point(|start| *start < tokens.first)
                ..starts.partition_point(|start| *start <= tokens.last);
            for stack in &mut stacks[columns] {
                stack.retain(|other| area(other).first < first || last < area(other).last);
                stack.insert(stack.partition_point(|other| area(other).last <= last), index);
            }
        }
        stacks.iter_mut().for_each(|stack| stack.retain(|index| (*index as usize) < names.len()));
        Layout { starts: starts.into(), stacks: stacks.into() }
    }

    /// Returns the indexes of the live runs that cover `token`, oldest first.
    pub(crate) fn stack(&self, token: Token) -> &[u32] {
        &self.stacks[self.starts.partition_point(|start| *start <= token) - 1]
    }

    pub(crate) fn columns(&self) -> impl Iterator<Item = (TokenRange, &[u32])> {
        let ends = self.starts[1..].iter().map(|next| Token(next.0 - 1)).chain([Token::MAX]);
        self.starts
            .iter()
            .zip(ends)
            .zip(&self.stacks)
            .map(|((&from, to), stack)| (TokenRange { first: from, last: to }, &stack[..]))
    }

    /// The maximum number of live runs that cover any one key.
    pub(super) fn depth(&self) -> usize {
        self.stacks.iter().map(Vec::len).max().unwrap_or(0)
    }

    /// Returns, for each run, the token ranges in which it is live, in ascending order. `runs` is the number of runs.
    pub(super) fn live(&self, runs: usize) -> Vec<Vec<TokenRange>> {
        let mut live = vec![Vec::<TokenRange>::new(); runs];
        for (tokens, stack) in self.columns() {
            for &index in stack {
                let ranges = &mut live[index as usize];
                match ranges.last_mut().filter(|left| left.last.0 + 1 == tokens.first.0) {
                    Some(left) => left.last = tokens.last,
                    None => ranges.push(tokens),
                }
            }
        }
        live
    }

    /// Finds the gaps left by lost run files. A gap is a token range in which the data of some checkpoints
    /// is missing. `last` is the number of the newest checkpoint. Each gap is returned with the index of the next newer
    /// run, if there is one.
    pub(crate) fn gaps(&self, area_of: impl Fn(u32) -> Area, last: u32) -> Vec<(Area, Option<u32>)> {
        let mut gaps: Vec<(Area, Option<u32>)> = Vec::new();
        for (tokens, stack) in self.columns() {
            let mut covered = 0;
            for next in stack.iter().copied().map(Some).chain([None]) {
                let gap = Area { first: covered + 1, last: next.map_or(last, |next| area_of(next).first - 1), tokens };
                covered = next.map_or(covered, |next| area_of(next).last);
                if gap.last < gap.first {
                    continue;
                }
                let continues = |(left, _): &&mut (Area, Option<u32>)| {
                    (left.first, left.last, left.tokens.last.successor()) == (gap.first, gap.last, Some(tokens.first))
                };
                match gaps.iter_mut().rev().find(continues) {
                    Some((left, _)) => left.tokens.last = tokens.last,
                    None => gaps.push((gap, next)),
                }
            }
        }
        gaps
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAX: u128 = u128::MAX;

    fn name(first: u32, last: u32, number: u32, from: u128, to: u128) -> RunName {
        RunName { area: Area { first, last, tokens: TokenRange::new(from, to) }, number, shared: None }
    }

    #[test]
    fn a_piece_replaces_its_inputs_for_its_tokens_alone() {
        let names = [RunName::at(1), RunName::at(2), RunName::at(3), name(1, 2, 4, 0, 99), name(1, 2, 5, 100, 199)];
        let layout = Layout::of(&names, &[]);
        assert_eq!([99, 100, 200].map(|token| layout.stack(Token(token))), [&[3, 2][..], &[4, 2], &[0, 1, 2]]);
        let live = layout.live(names.len());
        assert_eq!((&live[0][..], &live[2][..]), (&[TokenRange::new(200, MAX)][..], &[TokenRange::ALL][..]));
        assert_eq!((layout.depth(), layout.gaps(|index| names[index as usize].area, 3)), (3, Vec::new()));
    }

    #[test]
    fn a_lost_piece_leaves_a_gap_in_its_range_and_its_inputs_stay_replaced() {
        let (names, lost) = ([RunName::at(1), RunName::at(2), name(1, 1, 4, 50, 59)], name(1, 2, 5, 0, 99));
        let layout = Layout::of(&names, &[lost]);
        assert_eq!((layout.stack(Token(55)), layout.stack(Token(100))), (&[][..], &[0, 1][..]));
        assert_eq!(layout.gaps(|index| names[index as usize].area, 2), [(lost.area, None)]);
    }
}
