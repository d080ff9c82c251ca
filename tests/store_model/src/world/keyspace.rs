//! Drops the small keyspace: removes its keys, has the store mark it, and frees its name.

use rondo_storage::{DropMarking, StoreRequest};

use super::{Site, World};
use crate::model::{Key, Model, SMALL, Value};
use crate::play::note;

impl World {
    pub(super) fn is_dropped(&self, key: usize) -> bool {
        self.site.dropped_after.is_some() && self.model.keys[key].is_small
    }

    /// A fill that has keys of the keyspace must have ended first.
    pub(super) fn begin_keyspace_drop(&mut self) {
        if self.life.bulk.is_idle() {
            self.site.dropped_after.get_or_insert(self.model.last_version());
            self.site.has_dropped_keyspace = true;
        }
    }

    pub(super) fn continue_keyspace_drop(&mut self) {
        let is_settled = self.life.repair.is_healthy() && !self.life.bulk.is_changing();
        let Some(last_version) = self.site.dropped_after.filter(|_| is_settled) else { return };
        for key in 0..self.model.keys.len() {
            if self.is_dropped(key) && !self.model.is_surely_absent(key) {
                self.write(key, Value::Absent);
            }
        }
        let life = &mut *self.life;
        if life.store.committed_lsn() < life.store.last_lsn() {
            return;
        }
        if life.marking.is_done() || self.site.is_full {
            note!("the name of the keyspace is free");
            if life.marking.is_done() {
                self.model.buried_upto = last_version;
            }
            (life.marking, self.site.dropped_after) = (DropMarking::Removing, None);
        } else if let Some(job) = life.marking.proceed(&[SMALL.to_owned()], &mut life.store) {
            self.ask(StoreRequest::Run(job));
        }
    }
}

impl Site {
    /// The marks of drops end with the inventory. A dropped key may then return if its removal was lost before.
    pub(super) fn lose_marks(&self, model: &mut Model) {
        model.buried_upto = 0;
        let may_return =
            |key: &&mut Key| key.is_small && !key.is_logged && self.has_dropped_keyspace && self.harm.has_any;
        model.keys.iter_mut().filter(may_return).for_each(|key| key.is_forfeit = true);
    }
}
