//! Fills and drops, and what they mean for the model.

use std::collections::BTreeMap;

use rondo_protocol::ring::{Token, TokenRange};
use rondo_storage::bulk::{BulkChange, Import, ImportReport};
use rondo_storage::testing::{import_at, records_of};
use rondo_storage::{Lsn, SortedEntry};

use super::World;
use crate::history::VNODES;
use crate::model::Value;
use crate::play::note;

#[derive(Default)]
pub(super) struct Bulk {
    /// The open piece of each slot.
    pieces: [Option<Piece>; 2],
    change: Option<Change>,
    /// The device's setbacks when the change began.
    setbacks: u64,
}

struct Piece {
    first_vnode: u8,
    next_vnode: u8,
    values: BTreeMap<usize, Value>,
}

enum Change {
    Append { slot: usize },
    Place(ImportReport),
    Drop,
}

impl Bulk {
    pub(super) fn is_changing(&self) -> bool {
        self.change.is_some()
    }

    pub(super) fn is_idle(&self) -> bool {
        self.change.is_none() && self.pieces.iter().all(Option::is_none)
    }
}

impl World {
    fn may_change(&self) -> bool {
        !self.life.bulk.is_changing() && !self.life.store.has_unrecorded_loss()
    }

    fn begin_change(&mut self, change: Change, request: BulkChange) {
        self.life.repair.cancel();
        self.life.bulk.change = Some(change);
        self.life.bulk.setbacks = self.site.home.device().setbacks;
        self.life.store.queue_change(request);
    }

    pub(super) fn fill(&mut self, slot: u8, vnode: u8, vnodes: u8, chosen: u32, places: bool) {
        if !self.may_change() {
            return;
        }
        let slot = usize::from(slot % 2);
        let open = self.life.bulk.pieces[slot].take();
        let (is_first, first_vnode) = (open.is_none(), vnode % VNODES);
        let mut piece = open.unwrap_or(Piece { first_vnode, next_vnode: first_vnode, values: BTreeMap::new() });
        let vnodes = piece.next_vnode..VNODES.min(piece.next_vnode.saturating_add(vnodes.max(1)));
        let page = self.draw_page(vnodes.clone(), chosen);
        if is_first && page.is_empty() {
            return;
        }
        let objects: Vec<_> = page.iter().map(|(key, value)| (*key, self.model.object_of(*value))).collect();
        let records = records_of(objects.iter().map(|(key, object)| {
            let key = &self.model.keys[*key];
            SortedEntry { token: key.token, routed: &key.routed, object: object.as_ref(), lsn: Lsn(9) }
        }));
        piece.values.extend(page);
        piece.next_vnode = vnodes.end;
        let tokens = self.model.vnodes(piece.first_vnode, vnodes.end - 1);
        let placed_at = places.then_some(tokens);
        let import = Import { slot: slot as u8, is_first, placed_at, ..import_at(records, tokens) };
        let change = if places {
            note!("a fill brings {:?}", piece.values);
            piece.values.into_iter().for_each(|(key, value)| self.model.keys[key].coming = Some(value));
            Change::Place(import.outcome.clone())
        } else {
            self.life.bulk.pieces[slot] = Some(piece);
            Change::Append { slot }
        };
        self.begin_change(change, BulkChange::Import(import));
    }

    /// Two bits of `chosen` say whether a key is left out, has its present value or a tombstone, or has a new value.
    fn draw_page(&mut self, vnodes: core::ops::Range<u8>, chosen: u32) -> Vec<(usize, Value)> {
        let mut page = Vec::new();
        for key in 0..self.model.keys.len() {
            let version = self.model.next_version();
            let value = match (chosen >> (2 * key)) & 3 {
                0 => Value::Absent,
                1 if version.is_multiple_of(3) => Value::Tombstone(version),
                1 => self.model.plain(self.model.keys[key].values[0]),
                _ => Value::Live(version),
            };
            let is_wanted = vnodes.contains(&self.model.keys[key].vnode) && !self.is_dropped(key);
            page.extend((is_wanted && value != Value::Absent).then_some((key, value)));
        }
        page
    }

    pub(super) fn drop_vnodes(&mut self, chosen: u8) {
        let is_chosen = |vnode: &u8| (chosen >> vnode) & 1 == 1;
        let ranges: Vec<TokenRange> =
            (0..VNODES).filter(is_chosen).map(|vnode| self.model.vnodes(vnode, vnode)).collect();
        if self.may_change() && !ranges.is_empty() {
            self.model
                .keys
                .iter_mut()
                .filter(|key| is_chosen(&key.vnode))
                .for_each(|key| key.coming = Some(Value::Absent));
            self.begin_change(Change::Drop, BulkChange::Drop { ranges, upto: self.life.store.last_lsn() });
        }
    }

    pub(super) fn end_change(&mut self, is_whole: bool) {
        note!("the bulk change ends, {}", if is_whole { "whole" } else { "with an error" });
        let hiding = self.life.store.end_change();
        match self.life.bulk.change.take().expect("a change has begun") {
            Change::Append { slot } => drop(self.life.bulk.pieces[slot].take_if(|_| !is_whole)),
            Change::Place(report) => {
                assert!(
                    is_whole || self.may_fill_fail(),
                    "a fill fails without a cause, so repair would repeat it for ever"
                );
                let outcome = report.take();
                let hidden = [outcome.hidden, hiding].concat();
                self.end_fill(|token| is_whole && !outcome.hides_more && !hidden.contains(&token));
            }
            Change::Drop => self.end_drop(is_whole),
        }
    }

    /// Damage that the store already knows is no cause, because a fill is how it gets repaired.
    fn may_fill_fail(&self) -> bool {
        let device = self.site.home.device();
        let is_disk_at_fault = device.setbacks != self.life.bulk.setbacks || device.free_bytes().is_some();
        is_disk_at_fault || device.has_ended || self.site.harm.has_lost_file
    }

    /// The receiver of a fill fetches no key again for whose token `is_promised` is true.
    fn end_fill(&mut self, is_promised: impl Fn(Token) -> bool) {
        for key in 0..self.model.keys.len() {
            let Some(value) = self.model.keys[key].coming else { continue };
            if !is_promised(self.model.keys[key].token) || self.model.plain(value) == Value::Absent {
                self.settle("a fill", key);
                continue;
            }
            if let Some((_, written)) = self.model.pending_write(key) {
                assert!(self.model.is_among(written, &[value]), "a fill does not list a hidden key: key {key}");
                self.settle("a fill", key);
                continue;
            }
            self.model.keys[key].change_to(value);
        }
    }

    fn end_drop(&mut self, is_whole: bool) {
        for index in 0..self.model.keys.len() {
            let key = &mut self.model.keys[index];
            match key.coming {
                None => {}
                Some(_) if self.life.written_upto < key.lsn => key.coming = None,
                Some(absent) if is_whole => key.change_to(absent),
                Some(_) => self.settle("a drop", index),
            }
        }
    }
}
