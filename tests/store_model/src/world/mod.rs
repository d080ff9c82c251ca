//! The shard under test, its disk and its model. The submodules each add one group of operations.

mod actors;
mod bulk;
mod executor;
mod harm;
mod judge;
mod keyspace;
mod life;
mod observer;
mod repair;
mod reshard;
mod restart;

use rondo_storage::catalogue::MemoryHome;
use rondo_storage::testing::BackupChain;

use crate::disk::{ModelDisk, User};
use crate::history::{Actor, Actors, Op, Pause, Setup};
use crate::model::Model;
use harm::Harm;
use life::Life;

pub(crate) struct World {
    site: Site,
    model: Model,
    life: Box<Life>,
}

/// All that outlasts a restart of the shard.
struct Site {
    setup: Setup,
    home: ModelDisk,
    catalogue: MemoryHome,
    lives: u64,
    harm: Harm,
    backups: BackupChain<ModelDisk>,
    /// The lineage of the shard that `backups` copies.
    lineage: u64,
    horizon: u64,
    is_full: bool,
    compresses: bool,
    /// Set while the small keyspace is being dropped: the last version before the drop.
    dropped_after: Option<u64>,
    has_dropped_keyspace: bool,
}

impl Site {
    /// Runs `work` on a disk that has no bursts of errors.
    fn as_checker<T>(home: &ModelDisk, meets_rot: bool, work: impl FnOnce() -> T) -> T {
        let user = core::mem::replace(&mut home.device().user, User::Checker { meets_rot });
        let outcome = work();
        home.device().user = user;
        outcome
    }
}

impl World {
    pub(crate) fn new(setup: Setup) -> World {
        let mut site = Site {
            setup,
            home: ModelDisk::new(&setup),
            catalogue: MemoryHome::default(),
            lives: 0,
            harm: Harm::default(),
            backups: BackupChain::default(),
            lineage: 0,
            horizon: 0,
            is_full: false,
            compresses: setup.compresses,
            dropped_after: None,
            has_dropped_keyspace: false,
        };
        let life = Life::begin(&mut site, 0).expect("a new store opens");
        World { site, model: Model::new(&setup), life }
    }

    /// True if the process has ended, so that only [`World::restart`] may follow.
    pub(crate) fn has_ended(&self) -> bool {
        self.site.home.device().has_ended
    }

    pub(crate) fn set_pause(&mut self, pause: Option<Pause>) {
        self.site.home.device().pause = pause;
    }

    pub(crate) fn perform(&mut self, op: Op) {
        use crate::model::Value;
        match op {
            Op::Put(key) => self.write_for_client(key.into(), Value::Live),
            Op::Tombstone(key) => self.write_for_client(key.into(), Value::Tombstone),
            Op::Remove(key) => self.write_for_client(key.into(), |_| Value::Absent),
            Op::Get(key) => self.get(key.into()),
            Op::DeviceRead(choice) => self.end_device_read(choice.into()),
            Op::Scan { kind, vnode, entries_max } => self.scan(kind, vnode, entries_max),
            Op::Export { vnode, is_small, is_paged } => self.export(vnode, is_small, is_paged),
            Op::CheckCursors => self.check_cursors(),
            Op::CheckCache => self.probe_cache(),
            Op::Backup => self.back_up(),
            Op::Freeze => {
                self.run(Actors::only(Actor::Log), 2);
                self.freeze();
            }
            Op::Run(actors, rounds) => self.run(actors, rounds),
            Op::BeginMerge => self.begin_merge(),
            Op::Resend => self.swap_last_requests(),
            Op::Fill { slot, vnode, vnodes, keys, places } => self.fill(slot, vnode, vnodes, keys, places),
            Op::Drop(vnodes) => self.drop_vnodes(vnodes),
            Op::DropKeyspace => self.begin_keyspace_drop(),
            Op::Sweep(kept) => {
                self.set_horizon(self.site.horizon.max(self.model.last_version().saturating_sub(kept.into())));
            }
            Op::SetHorizonBack => self.set_horizon(0),
            Op::ToggleCompression => self.toggle_compression(),
            Op::Full { free_kib } => self.set_free_bytes(Some(usize::from(free_kib) << 10)),
            Op::FreeSpace => self.set_free_bytes(None),
            Op::Fail(errors) => self.site.fail(errors),
            Op::Rot { key, kind, hits_index } => self.rot_record(key.into(), kind, hits_index),
            Op::RotAnywhere { file, offset } => self.site.rot_anywhere(file.into(), offset.into()),
            Op::Flicker => self.site.flicker(),
            Op::BreakCatalogue => self.site.catalogue.break_engine(),
            Op::Scrub => self.scrub(),
            Op::Repair => self.begin_repair(),
            Op::Restart(restart) => self.begin_restart(restart),
            Op::Calm => self.calm(),
            Op::Flush(_) | Op::Merge(_) => unreachable!("they run without a borrow of the world"),
        }
    }

    /// Ends the executor's turn, and compares all readers with the model.
    pub(crate) fn end_op(&mut self) {
        if !self.has_ended() {
            self.end_turn();
            self.observe();
        }
    }
}
