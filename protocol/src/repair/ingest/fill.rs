//! The state of one fill, from its first page until its pull has run again.
//!
//! A fill copies the stored records of one replica group from another replica, the *source*. The store collects them in
//! *pieces*, files that no read sees until they are *placed* among the runs. A piece may hold several fills, and a fill
//! may need several pieces. So the last page does not end a fill:
//!
//! ```text
//! receiving ──the last page──────────────► placing ──no piece is open────► ended
//!     ╰──────its pull fails: interrupted──────╯
//! ```
//!
//! | The fill has ended | The next pull of the group |
//! |---|---|
//! | whole and exact | fetches the hidden keys, and what the source has stored since the cursor |
//! | not whole, or not exact | compares the group |
//! | interrupted | continues at [`FillRest::next`], from any source |
//! | with a piece that the store has failed to write | starts again |
//!
//! The invariants are in [`super`].

use crate::repair::messages::RepairCursor;
use crate::repair::scheduler::PullTask;
use crate::ring::Token;
use crate::ticket::Lsn;

#[derive(Debug)]
pub(crate) struct Fill {
    pub(super) task: PullTask,
    /// `None` if the fill covers only a part of the group, or if no cursor describes its pages.
    pub(super) whole: Option<WholeFill>,
    /// False if the source or this replica has omitted a record, or if `hidden` is incomplete.
    pub(super) is_exact: bool,
    /// The tokens whose imported records are hidden by records of this replica.
    pub(super) hidden: Vec<Token>,
    /// The numbers of the pieces with records of this fill that are not placed yet.
    pub(super) open_pieces: Vec<u64>,
    pub(super) pages: FillPages,
    /// True if the store has failed to write or place a piece.
    pub(super) has_failed: bool,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum FillPages {
    Arriving,
    Complete,
    /// The pull has failed. The next one continues at the rest, if there is one.
    Interrupted(Option<FillRest>),
}

/// The log positions of a fill of a whole replica group.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WholeFill {
    /// The source's cursor at the first page; `None` until that arrives.
    pub(super) cursor: Option<RepairCursor>,
    /// The latest record of the source that the pages have contained.
    pub(super) lsn_max: Lsn,
    /// The local record after which this replica has written all the objects that it had before the fill.
    pub(super) own: Lsn,
}

/// The part of a group that an interrupted fill has not reached.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FillRest {
    pub(crate) next: Token,
    /// True if the fill takes only the parts that a comparison finds empty.
    pub(crate) is_compared: bool,
}

impl Fill {
    /// `own` is set for a fill of the whole group: see [`WholeFill::own`].
    pub(super) fn new(task: PullTask, own: Option<Lsn>) -> Fill {
        let whole = own.map(|own| WholeFill { cursor: None, lsn_max: Lsn(0), own });
        Fill {
            task,
            whole,
            is_exact: true,
            hidden: Vec::new(),
            open_pieces: Vec::new(),
            pages: FillPages::Arriving,
            has_failed: false,
        }
    }

    /// Notes the source's cursor and latest record of a page. A page without a cursor, or from another history of the
    /// source, leaves the content of the group unknown.
    pub(super) fn note_page(&mut self, cursor: Option<RepairCursor>, lsn_max: Lsn) {
        let Some(whole) = &mut self.whole else { return };
        // Invariant 1: the first cursor stays. A later one would skip the writes to keys that earlier pages have
        // passed.
        let first = whole.cursor.or(cursor);
        if first.zip(cursor).is_some_and(|(first, cursor)| first.is_of_history(cursor)) {
            whole.cursor = first;
            whole.lsn_max = whole.lsn_max.max(lsn_max);
        } else {
            self.whole = None;
        }
    }

    /// The source's cursor from which the second pull would continue.
    pub(super) fn cursor(&self) -> Option<RepairCursor> {
        self.whole?.cursor
    }

    pub(super) fn has_ended(&self) -> bool {
        !matches!(self.pages, FillPages::Arriving) && self.open_pieces.is_empty()
    }
}
