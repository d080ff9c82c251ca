//! Stands in for the protocol core's repair. The model is the other replicas.
//!
//! A wrong answer is excused only while the core knows of a wound. The store may keep the wound longer, but then the
//! replica counts again.

use rondo_protocol::ring::{Token, TokenRange};
use rondo_storage::testing::scrub;
use rondo_storage::{Lsn, Scan, Scanned, Wound, Wounds};

use super::life::note_wound;
use super::observer::scan_of;
use super::{Site, World};
use crate::history::{Actors, ScanKind, VNODES};
use crate::play::note;

/// The rounds of repair within which a shard without further errors must be whole.
const CALM_ROUNDS_MAX: usize = 40;

#[derive(Default)]
pub(super) struct Repair {
    wounded: Vec<TokenRange>,
    /// The tag of the scans of the last attempt. Other scans have the tag 0.
    attempt: u64,
    stage: Stage,
}

#[derive(Clone, Copy, PartialEq, Default)]
enum Stage {
    #[default]
    Idle,
    Comparing,
    /// All is repaired once this record is durable.
    Writing(Lsn),
}

impl Repair {
    pub(super) fn of(wounds: &Wounds) -> Repair {
        Repair { wounded: wounds.iter().map(Wound::tokens).collect(), ..Repair::default() }
    }

    pub(super) fn is_healthy(&self) -> bool {
        self.wounded.is_empty()
    }

    pub(super) fn covers(&self, token: Token) -> bool {
        self.wounded.iter().any(|range| range.contains(token))
    }

    pub(super) fn wound<'a>(&mut self, wounds: impl Iterator<Item = &'a Wound>) {
        for wound in wounds {
            self.wounded.push(wound.tokens());
            self.cancel();
        }
    }

    pub(super) fn cancel(&mut self) {
        self.stage = Stage::Idle;
    }
}

impl World {
    pub(super) fn meet_damage(&mut self, wounds: Vec<Wound>) {
        let life = &mut *self.life;
        let is_known = |wound: &Wound| life.repair.covers(wound.from) && life.repair.covers(wound.to);
        let are_known = wounds.iter().all(is_known);
        if life.store.meet_damage(wounds.clone()) || !are_known {
            wounds.iter().for_each(note_wound);
            life.repair.wound(wounds.iter());
        }
    }

    /// Reads the files of the runs by themselves, as a scrub does.
    pub(super) fn scrub(&mut self) {
        let (home, upto) = (&self.site.home, self.model.committed);
        let found = self.site.harm.has_rot.then(|| Site::as_checker(home, true, || scrub(&home.runs(), upto)));
        if let Some(wounds) = found.and_then(Result::ok).filter(|wounds| !wounds.is_empty()) {
            wounds.iter().for_each(note_wound);
            self.life.repair.wound(wounds.iter());
            self.life.store.add_wounds(wounds);
        }
    }

    pub(super) fn begin_repair(&mut self) {
        let (may_begin, repair) =
            (!self.site.setup.is_only_copy && !self.life.bulk.is_changing(), &mut self.life.repair);
        if may_begin && repair.stage == Stage::Idle && !repair.is_healthy() {
            (repair.attempt, repair.stage) = (repair.attempt + 1, Stage::Comparing);
            self.compare(self.model.vnodes(0, VNODES - 1));
        }
    }

    fn compare(&mut self, range: TokenRange) {
        self.begin_scan(Scan { tag: self.life.repair.attempt, ..scan_of(ScanKind::Whole, range, Lsn(0)) });
    }

    /// Writes the wounded keys of `page` that differ from the model.
    pub(super) fn continue_repair(&mut self, page: &Scanned) {
        let (repair, range) = (&mut self.life.repair, page.scan.ranges[0]);
        if repair.stage != Stage::Comparing || repair.attempt != page.scan.tag {
            return;
        }
        // The driver lets no write merge with a doubtful key then.
        if self.life.store.has_unrecorded_loss() {
            return repair.cancel();
        }
        // A page that has failed as a whole shows no key, not even one that must go.
        let has_failed = page.wounds.iter().any(|wound| wound.what.starts_with("the storage engine"));
        for key in self.keys_in(page) {
            if !self.life.repair.covers(self.model.keys[key].token) || self.model.pending_write(key).is_some() {
                continue;
            }
            // The core also fetches the key of each damaged record.
            let is_fetched = self.life.repair.wounded.contains(&TokenRange::single(self.model.keys[key].token));
            let is_lost = has_failed || is_fetched && self.look_up(key, true).value.is_none();
            match self.seen_in(page, key).value.filter(|value| !is_lost && self.model.allows(key, *value)) {
                Some(value) => self.model.keys[key].change_to(value),
                None => self.write(key, self.model.plain(self.model.keys[key].values[0])),
            }
        }
        match page.upto.filter(|upto| *upto < range.last) {
            Some(upto) => self.compare(TokenRange { first: Token(upto.0 + 1), ..range }),
            None => self.life.repair.stage = Stage::Writing(self.life.store.last_lsn()),
        }
    }

    pub(super) fn end_repair(&mut self) {
        let life = &mut *self.life;
        if matches!(life.repair.stage, Stage::Writing(upto) if upto <= self.model.committed) {
            note!("the repair ends");
            life.repair = Repair { attempt: life.repair.attempt, ..Repair::default() };
            life.store.clear_wounds(false, true);
        }
    }

    /// Rot stays, because repair must cope with it.
    pub(super) fn calm(&mut self) {
        self.life.doom = None;
        self.site.home.device().end_errors();
        self.set_free_bytes(None);
        for _ in 0..CALM_ROUNDS_MAX {
            self.begin_repair();
            self.run(Actors::ALL, 4);
            if !self.life.store.wounds().is_empty() {
                // A merge gets past a damaged record only when a run has its repair.
                self.freeze();
            }
            let store = &self.life.store;
            let is_busy =
                self.life.bulk.is_changing() || store.is_overloaded() || store.committed_lsn() < store.last_lsn();
            if !is_busy && (self.site.setup.is_only_copy || store.wounds().is_empty() && self.read_all_keys()) {
                return;
            }
        }
        panic!("the shard does not recover: {:?}", self.life.store.wounds());
    }

    /// Returns true if all keys are readable. Has a client ask for the others.
    fn read_all_keys(&mut self) -> bool {
        let unreadable: Vec<usize> =
            (0..self.model.keys.len()).filter(|key| self.look_up(*key, true).value.is_none()).collect();
        unreadable.iter().for_each(|key| self.get(*key));
        while !self.life.queues.gets.is_empty() {
            self.end_device_read(0);
        }
        unreadable.is_empty()
    }
}
