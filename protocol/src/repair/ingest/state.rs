//! The state of a shard's bulk writes: its fills, the steps that wait for the store, and the write in progress.
//!
//! ```text
//! add_page ───► queue: at most one step for each piece ──take_step──► under_way ──the store answers──► end_step
//! end_piece ──►
//! ```
//! A *step* appends pages to one piece, and may place it. The store takes one step at a time. The pages that arrive
//! meanwhile join the queued step of their piece, so a slow store gets fewer and larger writes.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;

use super::fill::{Fill, FillPages, FillRest};
use super::slots::{FillSlots, Piece};
use crate::causality::Hlc;
use crate::effect::ImportStep;
use crate::event::Imported;
use crate::limits::{FILL_DICTIONARIES_MAX, FILL_HIDDEN_MAX, FILL_QUEUED_BYTES, FILL_SLOTS};
use crate::node::NodeId;
use crate::now::Instant;
use crate::planted::{Planted, is_planted};
use crate::probe::{self, Probe};
use crate::repair::messages::{RepairCursor, StoredRecords};
use crate::repair::record_check::RecordChunk;
use crate::repair::scheduler::PullTask;
use crate::ring::{ReplicaGroup, TokenRange, VNode, VNodeBits};
use crate::ticket::Lsn;

#[derive(Debug, Default)]
pub(crate) struct Ingest {
    pub(crate) slots: FillSlots,
    fills: BTreeMap<ReplicaGroup, Fill>,
    /// The groups whose fill was interrupted, and whose pages so far are placed.
    pub(crate) unfinished: BTreeMap<ReplicaGroup, FillRest>,
    queue: VecDeque<QueuedStep>,
    queued_bytes: usize,
    pieces_begun: u64,
    pub(in crate::repair) under_way: Option<BulkWrite>,
    /// The dictionaries of recent pages by their hash, oldest first. Sources do not send these again.
    dictionaries: VecDeque<(u64, Bytes)>,
}

/// A step of an import that waits for the store.
#[derive(Debug)]
pub(super) struct QueuedStep {
    slot: usize,
    /// [`Piece::number`].
    piece: u64,
    /// True if the step begins the piece's file.
    is_first: bool,
    chunks: Vec<RecordChunk>,
    /// Set if the step ends the piece.
    ended: Option<Piece>,
}

/// A bulk write that the store is executing.
#[derive(Debug)]
pub(in crate::repair) struct BulkWrite {
    /// The virtual nodes whose stored keys the write changes.
    pub(in crate::repair) changed: BTreeSet<VNode>,
    pub(in crate::repair) kind: BulkKind,
    /// True if the ring has changed since the write began.
    pub(in crate::repair) is_outdated: bool,
}

#[derive(Debug)]
pub(in crate::repair) enum BulkKind {
    Fill(RunningStep),
    /// An import of a standby's first copy.
    Copy,
    Drop,
}

#[derive(Debug)]
pub(in crate::repair) struct RunningStep {
    slot: usize,
    piece: u64,
    /// The groups of the step's pages.
    sent: Vec<ReplicaGroup>,
    /// The groups of the piece, if the step places it.
    placed: Vec<ReplicaGroup>,
}

impl QueuedStep {
    pub(super) fn begin(self, time_max: Hlc) -> (ImportStep, BulkWrite) {
        let QueuedStep { slot, piece, is_first, chunks, ended } = self;
        let sent = chunks.iter().map(|chunk| chunk.group).collect();
        let (placed_at, placed) = ended.map_or((None, Vec::new()), |piece| (Some(piece.tokens), piece.groups));
        let changed = placed.iter().map(|group| group.vnode).collect();
        let write =
            BulkWrite { changed, kind: BulkKind::Fill(RunningStep { slot, piece, sent, placed }), is_outdated: false };
        (ImportStep { slot: slot as u8, is_first, chunks, placed_at, time_max }, write)
    }
}

/// The pages of fills.
impl Ingest {
    /// Registers the fill of `task`, unless it has begun. `own` is set if it covers the whole group.
    pub(crate) fn begin_fill(&mut self, task: PullTask, own: Option<Lsn>) {
        self.fills.entry(task.group).or_insert_with(|| Fill::new(task, own));
    }

    /// Notes the facts that the source has stated about a page of `group`.
    pub(crate) fn note_page(
        &mut self,
        group: ReplicaGroup,
        cursor: Option<RepairCursor>,
        lsn_max: Lsn,
        is_exact: bool,
    ) {
        if let Some(fill) = self.fills.get_mut(&group) {
            let first = fill.cursor();
            fill.note_page(cursor, lsn_max);
            debug_assert!(
                fill.cursor().is_none() || fill.cursor() == first.or(cursor),
                "invariant 1: the cursor of a fill is not that of its first page"
            );
            fill.is_exact &= is_exact;
        }
    }

    /// Adds a page to the piece of `slot`, or to a new piece if it does not follow that one.
    pub(crate) fn add_page(&mut self, slot: usize, chunk: RecordChunk, now: Instant) {
        if chunk.records.records.is_empty() {
            return;
        }
        // The records of a file must ascend.
        if self.slots.piece(slot).as_ref().is_some_and(|piece| chunk.tokens.first <= piece.tokens.last) {
            self.end_piece(slot);
        }
        let is_first = self.slots.piece(slot).is_none();
        if is_first {
            self.pieces_begun += 1;
        }
        let new = || Piece { number: self.pieces_begun, tokens: chunk.tokens, begun: now, groups: Vec::new() };
        let piece = self.slots.piece(slot).get_or_insert_with(new);
        piece.tokens = TokenRange { last: chunk.tokens.last, ..piece.tokens };
        // With its first page in this piece, the fill begins to wait for it.
        if piece.groups.last() != Some(&chunk.group) {
            if !piece.groups.is_empty() {
                probe::reach(Probe::PieceContinued);
            }
            piece.groups.push(chunk.group);
            self.fills.entry(chunk.group).and_modify(|fill| fill.open_pieces.push(piece.number));
        }
        let piece = piece.number;
        self.queued_bytes += chunk.bytes();
        match self.queue.iter_mut().rfind(|step| step.piece == piece) {
            Some(step) => step.chunks.push(chunk),
            None => self.queue.push_back(QueuedStep { slot, piece, is_first, chunks: vec![chunk], ended: None }),
        }
    }

    /// Has the open piece of `slot` placed, if there is one.
    pub(super) fn end_piece(&mut self, slot: usize) {
        let Some(ended) = self.slots.piece(slot).take() else { return };
        let piece = ended.number;
        match self.queue.iter_mut().rfind(|step| step.piece == piece) {
            Some(step) => step.ended = Some(ended),
            None => self.queue.push_back(QueuedStep {
                slot,
                piece,
                is_first: false,
                chunks: Vec::new(),
                ended: Some(ended),
            }),
        }
    }

    /// Records that the pull of `group` has fetched all its pages.
    pub(crate) fn end_pages(&mut self, group: ReplicaGroup) {
        self.fills.entry(group).and_modify(|fill| fill.pages = FillPages::Complete);
    }

    /// Records that the pull of `group` has failed before `rest`. Returns false if it has no fill that waits for pages.
    pub(crate) fn interrupt(&mut self, group: ReplicaGroup, rest: Option<FillRest>) -> bool {
        let fill = self.fills.get_mut(&group).filter(|fill| matches!(fill.pages, FillPages::Arriving));
        fill.map(|fill| fill.pages = FillPages::Interrupted(rest)).is_some()
    }

    pub(super) fn take_ended_fill(&mut self) -> Option<Fill> {
        self.fills.extract_if(.., |_, fill| fill.has_ended()).next().map(|(_, fill)| fill)
    }

    /// The hashes of the dictionaries that a source need not send.
    pub(crate) fn known_dictionaries(&self) -> Vec<u64> {
        self.dictionaries.iter().map(|(hash, _)| *hash).collect()
    }

    /// Adds the dictionaries that the source has left out of `records`, and remembers the others. Returns false if one is
    /// unknown.
    pub(crate) fn complete_dictionaries(&mut self, records: &mut StoredRecords) -> bool {
        for sent in records.dictionaries.iter_mut().filter(|sent| sent.bytes.is_empty()) {
            let Some((_, known)) = self.dictionaries.iter().find(|(hash, _)| *hash == sent.hash) else { return false };
            sent.bytes = known.clone();
        }
        for sent in records.dictionaries.iter().filter(|sent| sent.is_intact()) {
            if self.dictionaries.iter().all(|(hash, _)| *hash != sent.hash) {
                self.dictionaries.push_back((sent.hash, Bytes::copy_from_slice(&sent.bytes)));
            }
        }
        self.dictionaries.drain(..self.dictionaries.len().saturating_sub(FILL_DICTIONARIES_MAX));
        true
    }
}

/// The steps at the store.
impl Ingest {
    /// Removes the oldest queued step, unless the store is busy.
    pub(super) fn take_step(&mut self) -> Option<QueuedStep> {
        if self.under_way.is_some() {
            return None;
        }
        let step = self.queue.pop_front()?;
        self.queued_bytes -= step.chunks.iter().map(RecordChunk::bytes).sum::<usize>();
        Some(step)
    }

    /// Applies the outcome of a step to its piece and its fills. `is_whole` is false if the step has failed.
    pub(super) fn end_step(&mut self, step: &RunningStep, is_whole: bool, imported: &Imported, bits: VNodeBits) {
        let is_open = self.slots.piece(step.slot).as_ref().is_some_and(|piece| piece.number == step.piece);
        if !is_whole {
            self.discard_piece(step.slot, step.piece);
        } else if imported.is_full && is_open {
            self.end_piece(step.slot);
        }
        for (group, fill) in &mut self.fills {
            // A step can outlive its fills, and a split gives their groups to others. The number of a piece stays unique.
            let mut index = fill.open_pieces.iter().position(|open| *open == step.piece);
            if is_planted(Planted::OldPieceCredited) && step.placed.contains(group) && !fill.open_pieces.is_empty() {
                index = Some(0);
            }
            let Some(index) = index else { continue };
            // The store does not say which page had the rejected record.
            fill.is_exact &= !(imported.has_rejected && step.sent.contains(group));
            if is_whole && step.placed.is_empty() {
                continue;
            }
            fill.open_pieces.remove(index);
            fill.has_failed |= !is_whole;
            fill.is_exact &= !imported.hides_more;
            let hidden = || imported.hidden.iter().filter(|token| bits.vnode(**token) == group.vnode);
            fill.hidden.extend(hidden());
            // The list is bounded. A comparison finds the same keys.
            if probe::small(FILL_HIDDEN_MAX) < fill.hidden.len() {
                fill.is_exact = false;
                fill.hidden.clear();
            }
            debug_assert!(
                !fill.is_exact || !imported.hides_more && hidden().count() <= fill.hidden.len(),
                "invariant 2: an exact fill does not know all its hidden keys"
            );
        }
        debug_assert!(
            self.do_fills_await_their_pieces(),
            "invariant 3: a fill does not wait for a piece with its pages"
        );
    }

    /// True if each piece that is open or queued is among the open pieces of all fills that have records in it.
    fn do_fills_await_their_pieces(&self) -> bool {
        let mut pieces = self.slots.pieces().chain(self.queue.iter().filter_map(|step| step.ended.as_ref()));
        pieces.all(|piece| {
            let mut fills = piece.groups.iter().filter_map(|group| self.fills.get(group));
            fills.all(|fill| fill.open_pieces.contains(&piece.number))
        })
    }

    /// Removes the rest of a piece whose write has failed.
    fn discard_piece(&mut self, slot: usize, number: u64) {
        self.slots.piece(slot).take_if(|piece| piece.number == number);
        if let Some(index) = self.queue.iter().position(|step| step.piece == number)
            && let Some(step) = self.queue.remove(index)
        {
            self.queued_bytes -= step.chunks.iter().map(RecordChunk::bytes).sum::<usize>();
        }
    }

    /// Discards all fills, and the pieces that are not being placed. No pull may use a slot. Returns the fills' tasks.
    pub(crate) fn forget(&mut self) -> Vec<PullTask> {
        let mut used = Vec::new();
        for slot in 0..FILL_SLOTS {
            let open = self.slots.piece(slot).take();
            if open.is_some() || self.queue.iter().any(|step| step.slot == slot) {
                used.push(slot);
            }
        }
        self.queue.clear();
        self.queued_bytes = 0;
        // A first step without pages removes the slot's unfinished file.
        let removal = |slot| QueuedStep { slot, piece: 0, is_first: true, chunks: Vec::new(), ended: None };
        self.queue.extend(used.into_iter().map(removal));
        self.unfinished.clear();
        self.slots.forget_order();
        core::mem::take(&mut self.fills).into_values().map(|fill| fill.task).collect()
    }

    /// Records that the ring has changed. `split` is the number of bits that its virtual nodes have gained.
    pub(crate) fn note_ring_change(&mut self, split: u8) {
        self.slots.forget_order();
        if let Some(write) = &mut self.under_way {
            probe::reach(Probe::RingChangesDuringBulkWrite);
            write.is_outdated = true;
            write.changed = write.changed.iter().flat_map(|vnode| vnode.parts(split)).collect();
        }
    }

    /// Makes the fills of `vnode` end without a cursor, because this replica has lost data there.
    pub(crate) fn distrust(&mut self, vnode: VNode) {
        self.unfinished.retain(|group, _| group.vnode != vnode);
        for fill in self.fills.values_mut().filter(|fill| fill.task.group.vnode == vnode) {
            fill.whole = None;
        }
    }
}

/// Questions.
impl Ingest {
    /// True if [`super::proceed`] has nothing to do.
    pub(in crate::repair) fn is_idle(&self) -> bool {
        self.fills.is_empty() && self.queue.is_empty() && self.slots.is_idle()
    }

    /// True if fills must wait for the store before they request more pages.
    pub(crate) fn is_backlogged(&self) -> bool {
        probe::small(FILL_QUEUED_BYTES) <= self.queued_bytes
    }

    /// True if records of `group` are on their way into the store.
    pub(crate) fn is_filling(&self, group: ReplicaGroup) -> bool {
        self.fills.contains_key(&group) || self.is_changing(group.vnode)
    }

    /// Like [`Ingest::is_filling`], but false if only the other groups of the virtual node get records.
    pub(crate) fn changes_keys_of(&self, group: ReplicaGroup) -> bool {
        self.fills.contains_key(&group)
            || match &self.under_way {
                Some(BulkWrite { kind: BulkKind::Fill(step), is_outdated: false, .. }) => step.placed.contains(&group),
                Some(_) | None => self.is_changing(group.vnode),
            }
    }

    /// The source of the fill of `group`, if one is in progress.
    pub(crate) fn source_of(&self, group: ReplicaGroup) -> Option<NodeId> {
        self.fills.get(&group).map(|fill| fill.task.source)
    }

    pub(crate) fn has_failed(&self, group: ReplicaGroup) -> bool {
        self.fills.get(&group).is_some_and(|fill| fill.has_failed)
    }

    /// The tasks of the fills in progress.
    pub(crate) fn tasks(&self) -> impl Iterator<Item = PullTask> {
        self.fills.values().map(|fill| fill.task)
    }

    pub(crate) fn is_changing(&self, vnode: VNode) -> bool {
        self.under_way.as_ref().is_some_and(|write| write.changed.contains(&vnode))
    }

    pub(crate) fn is_under_way(&self) -> bool {
        self.under_way.is_some()
    }

    /// True if repair must wait for a drop of virtual nodes, because the ring has changed meanwhile. This node may be a
    /// replica of them again. Repair would then skip objects that are still present but about to be dropped.
    pub(crate) fn delays_pulls(&self) -> bool {
        self.under_way.as_ref().is_some_and(|write| matches!(write.kind, BulkKind::Drop) && write.is_outdated)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::repair::scheduler::Urgency;
    use crate::ring::Copies;

    fn page_of(vnode: VNode, bits: VNodeBits) -> RecordChunk {
        let (group, records) = (ReplicaGroup { vnode, copies: Copies::default() }, Bytes::from_static(b"records"));
        RecordChunk { group, tokens: bits.tokens(vnode), records: StoredRecords::plain(records), latest: None }
    }

    /// Receives the only page of the second virtual node, and queues its piece to be placed.
    fn receive(ingest: &mut Ingest, bits: VNodeBits) {
        let group = ReplicaGroup { vnode: VNode(1), copies: Copies::default() };
        let task = PullTask {
            group,
            source: NodeId(1),
            urgency: Urgency::Returned,
            begun: Instant(0),
            patience: 0,
            may_fill: true,
            position: None,
            is_asked: false,
            asks: 0,
            since: Lsn(0),
            must_compare: false,
        };
        ingest.begin_fill(task, Some(Lsn(0)));
        ingest.add_page(0, page_of(group.vnode, bits), Instant(0));
        ingest.end_pages(group);
        ingest.end_piece(0);
    }

    fn begin_write(ingest: &mut Ingest) {
        ingest.under_way = ingest.take_step().map(|step| step.begin(Hlc(0)).1);
    }

    fn end_write(ingest: &mut Ingest, bits: VNodeBits) -> Option<Fill> {
        let Some(BulkWrite { kind: BulkKind::Fill(step), .. }) = ingest.under_way.take() else {
            panic!("no step is under way")
        };
        ingest.end_step(&step, true, &Imported::default(), bits);
        ingest.take_ended_fill()
    }

    #[test]
    fn a_piece_from_before_a_split_does_not_end_the_fill_that_now_has_its_number() {
        let [before, after] = [2, 3].map(|bits| VNodeBits::new(bits).expect("few"));
        let mut ingest = Ingest::default();
        receive(&mut ingest, before);
        begin_write(&mut ingest);
        ingest.forget();
        ingest.note_ring_change(1);

        receive(&mut ingest, after);
        assert!(end_write(&mut ingest, after).is_none());
        begin_write(&mut ingest);
        assert!(end_write(&mut ingest, after).is_some());
    }

    #[test]
    fn a_page_that_does_not_follow_its_piece_begins_another() {
        let (mut ingest, bits) = (Ingest::default(), VNodeBits::new(2).expect("few"));
        [1, 2, 2].into_iter().for_each(|vnode| ingest.add_page(0, page_of(VNode(vnode), bits), Instant(0)));
        let steps: Vec<_> = ingest.queue.iter().map(|step| (step.chunks.len(), step.ended.is_some())).collect();
        assert_eq!(steps, [(2, true), (1, false)]);
    }

    #[test]
    fn the_file_of_each_discarded_piece_is_removed() {
        let (mut ingest, bits) = (Ingest::default(), VNodeBits::new(2).expect("few"));
        receive(&mut ingest, bits);
        ingest.forget();
        let steps: Vec<_> = ingest.queue.iter().map(|step| (step.slot, step.is_first, step.chunks.len())).collect();
        assert_eq!(steps, [(0, true, 0)]);
    }
}
