//! Ends the process, lets something happen to its files, and starts the shard again.

use core::sync::atomic::Ordering;

use rondo_storage::catalogue::CatalogueHome;
use rondo_storage::testing::write_deletes_ahead;
use rondo_storage::{Lsn, SortedEntry, SortedStore, StoreDamage, Wounds, run_ready, seal_log};

use super::judge::Seen;
use super::life::Life;
use super::{Site, World};
use crate::dice::Dice;
use crate::history::{Actor, Actors, Ending, Hindrance, Meanwhile, Restart};
use crate::model::{Model, Value};
use crate::play::note;

/// The coming end of a life.
pub(super) struct Doom {
    restart: Restart,
    /// The deletes that an old version has sent ahead of their checkpoint: key, value and record.
    deletes: Vec<(usize, Value, Lsn)>,
}

impl World {
    pub(super) fn begin_restart(&mut self, restart: Restart) {
        let mut after = restart.after;
        if restart.ending == Ending::Stop {
            after = 0;
            self.life.doom = Some(Doom { restart, deletes: Vec::new() });
            self.run(Actors::only(Actor::Log), 4);
            let life = &mut *self.life;
            if life.store.committed_lsn() == life.store.last_lsn() {
                // A stop without a seal is a kill.
                drop(run_ready(seal_log(&life.housekeeper, &mut life.manifest)));
            }
        }
        let is_sent = |key: &usize| {
            let key = &self.model.keys[*key];
            key.is_logged && self.life.store.checkpointed_lsn() < key.lsn && !matches!(key.values[0], Value::Live(_))
        };
        let sent = (0..self.model.keys.len()).filter(is_sent).filter(|_| restart.ending == Ending::KillOfOldVersion);
        let deletes = sent.map(|key| (key, self.model.keys[key].values[0], self.model.keys[key].lsn)).collect();
        self.life.doom = Some(Doom { restart, deletes });
        let device = &mut *self.site.home.device();
        (device.changes_left, device.has_ended) = (Some(after), device.has_ended || after == 0);
    }

    pub(crate) fn restart(self) -> World {
        let World { mut site, mut model, mut life } = self;
        let Doom { restart, deletes } = life.doom.take().expect("only a restart ends the process");
        let applied_horizon = life.applied_horizon.load(Ordering::Relaxed);
        drop(life);
        let dice = &mut Dice(restart.choice.into());
        site.end_process(restart.ending == Ending::PowerCut, dice);
        site.write_ahead(&model, &deletes);
        let may_miss_inventory = matches!(restart.hindrance, Some(Hindrance::Errors(errors)) if errors.kind.hits_reads() && 1 < errors.count);
        let needs_inventory = matches!(restart.meanwhile, Some(Meanwhile::LoseRun | Meanwhile::LoseNewestRun));
        if let Some(event) =
            restart.meanwhile.filter(|_| !(needs_inventory && (may_miss_inventory || site.lacks_inventory())))
        {
            site.undergo(event, restart.choice.into(), &mut model);
        }
        let device = site.home.device();
        site.harm.is_lasting |= site.harm.has_rot && device.is_rot_active;
        drop(device);
        if site.lacks_inventory() {
            site.lose_marks(&mut model);
        }
        let life = site.start(restart.hindrance, applied_horizon, dice);
        if 1 < core::mem::take(&mut site.home.device().failed_start_reads) {
            site.harm.is_lasting = true;
            site.lose_marks(&mut model);
        }
        model.recover(life.store.last_lsn());
        let mut world = World { site, model, life };
        for key in 0..world.model.keys.len() {
            world.settle("a start", key);
        }
        world.check_replayed_keys();
        if restart.meanwhile.is_some() {
            world.check_cursors();
        }
        world
    }

    /// The runs must be right up to their own last record, even where the replayed memtable hides them.
    fn check_replayed_keys(&self) {
        let upto = self.life.runs.durable_upto().expect("it reads no file");
        for (index, key) in self.model.keys.iter().enumerate().filter(|(_, key)| key.is_logged && key.lsn <= upto) {
            let stored = Site::as_checker(&self.site.home, false, || self.life.runs.get(key.token, &key.routed));
            if let Some(stored) = stored.ok().flatten() {
                let is_doubtful = self.life.repair.covers(key.token);
                self.check("run", index, Seen { value: Some(self.model.value_of(Some(&stored.object))), is_doubtful });
            }
        }
    }
}

impl Site {
    fn end_process(&mut self, cuts_power: bool, dice: &mut Dice) {
        note!("the process ends{}", if cuts_power { " in a power cut" } else { "" });
        self.home.device().restart(cuts_power, dice);
        if cuts_power {
            self.catalogue.roll_back(dice.pick(&[0, 0, 1, 3]), dice.pick(&[0, 1, 5]));
        }
    }

    /// The first attempt may fail. The second has disk space and meets no error, and must succeed.
    fn start(&mut self, hindrance: Option<Hindrance>, applied_horizon: u64, dice: &mut Dice) -> Box<Life> {
        self.home.device().failed_start_reads = 0;
        match hindrance {
            Some(Hindrance::CrashAfter(changes)) => self.home.device().changes_left = Some(changes),
            Some(Hindrance::Errors(errors)) => self.fail(errors),
            None => {}
        }
        let first = Life::begin(self, applied_horizon);
        self.home.device().changes_left = None;
        let has_ended = self.home.device().has_ended;
        match first {
            Ok(life) if !has_ended => return life,
            Ok(life) => drop(life),
            Err(error) => {
                assert!(hindrance.is_some() || self.is_full, "the store does not open: {error}");
                note!("the start fails: {error}");
            }
        }
        self.end_process(dice.percent(50), dice);
        self.home.device().set_free_bytes(None);
        self.is_full = false;
        Life::begin(self, applied_horizon).unwrap_or_else(|error| panic!("the store does not open again: {error}"))
    }

    fn write_ahead(&mut self, model: &Model, deletes: &[(usize, Value, Lsn)]) {
        if deletes.is_empty() {
            return;
        }
        note!("an old version has written {deletes:?}");
        let objects: Vec<_> = deletes.iter().map(|(_, value, _)| model.object_of(*value)).collect();
        let entries = deletes.iter().zip(&objects).map(|((key, _, lsn), object)| {
            let key = &model.keys[*key];
            SortedEntry { token: key.token, routed: &key.routed, object: object.as_ref(), lsn: *lsn }
        });
        Site::as_checker(&self.home, false, || {
            let mut runs = self.open_runs(&self.home).expect("the runs open");
            write_deletes_ahead(&mut runs, entries).expect("the deletes are written");
        });
        self.outdate_catalogue();
    }

    fn outdate_catalogue(&mut self) {
        let seal = self.catalogue.take_seal().expect("it is in memory");
        seal.into_iter().for_each(|seal| self.catalogue.seal(seal + 1).expect("it is in memory"));
    }

    fn undergo(&mut self, event: Meanwhile, choice: usize, model: &mut Model) {
        let lose_both = |site: &mut Site, name: &str| {
            [name, &format!("{name}.copy")].into_iter().for_each(|name| site.lose(&site.home.path(name)));
        };
        match event {
            Meanwhile::LoseRun => self.lose_run(choice),
            Meanwhile::LoseNewestRun => self.lose_run(usize::MAX),
            Meanwhile::LoseInventory => self.lose(&self.home.path("inventory")),
            // Without a record, the directory would be a new one.
            Meanwhile::LoseManifest if model.committed == Lsn(0) => {}
            Meanwhile::LoseManifest => lose_both(self, "manifest"),
            Meanwhile::LoseWounds => lose_both(self, "wounds"),
            Meanwhile::LoseSegment => self.lose_segment(choice),
            Meanwhile::RotInLog(kind) => self.rot_in_log(choice, kind),
            Meanwhile::AcceptLosses if self.setup.is_only_copy => self.accept_losses(model),
            Meanwhile::AcceptLosses => {}
            Meanwhile::Reshard(shards) => self.reshard(shards.into(), model),
        }
    }

    /// Does what `rondo damage accept` does. After read errors that have passed, all values must be back.
    fn accept_losses(&mut self, model: &mut Model) {
        let home = self.home.clone();
        self.harm.is_lasting |= self.harm.has_rot && home.device().is_rot_active;
        let accepted = Site::as_checker(&home, true, || {
            let wounds = run_ready(Wounds::read(&home)).ok().filter(|wounds| !wounds.is_empty())?;
            let damage = StoreDamage::find(&home.runs(), &wounds).ok()?;
            let mut lost = wounds;
            lost.extend(damage.lost_blocks().cloned());
            if !damage.is_empty() {
                self.outdate_catalogue();
                self.open_runs(&home).ok()?.remove_damage(&damage).ok()?;
            }
            drop(run_ready(Wounds::accept(&home)));
            Some(lost)
        });
        let Some(lost) = accepted.filter(|_| self.harm.is_lasting) else { return };
        note!("the losses are accepted");
        model.keys.iter_mut().filter(|key| lost.covers(key.token).is_some()).for_each(|key| key.is_forfeit = true);
    }
}
