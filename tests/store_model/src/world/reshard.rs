//! Divides the stopped shard into several, and joins them again, as two changes of the shard count do.

use std::collections::BTreeSet;

use rondo_protocol::ring::TokenRange;
use rondo_storage::catalogue::MemoryHome;
use rondo_storage::testing::{NewShard, OldShard};
use rondo_storage::{Lsn, Manifest, PageLimits, RecoverOptions, SortedStore};

use super::Site;
use crate::disk::ModelDisk;
use crate::history::VNODES;
use crate::model::Model;

impl Site {
    pub(super) fn reshard(&mut self, shards: u16, model: &mut Model) {
        if 1 << self.setup.vnode_bits != u32::from(VNODES) {
            return;
        }
        let old = self.home.clone();
        self.home = Site::as_checker(&old, false, || {
            let parts = self.relayout(core::slice::from_ref(&old), shards.clamp(2, VNODES.into()), "divided");
            self.check_division(&parts);
            self.relayout(&parts, 1, "joined").remove(0)
        });
        self.catalogue = MemoryHome::default();
        self.home.device().batches.clear();
        self.lose_marks(model);
        model.keys.iter_mut().for_each(|key| key.is_logged = false);
    }

    fn relayout(&self, homes: &[ModelDisk], shards: u16, layout: &str) -> Vec<ModelDisk> {
        let close = |(shard, home): (u16, &ModelDisk)| {
            let (runs, options) = (self.open_runs(home).expect("the runs open"), self.recover_options());
            OldShard::close(home, runs, RecoverOptions { shard, ..options }, homes.len() as u16)
                .expect("the shard closes")
        };
        let old: Vec<OldShard> = (0..).zip(homes).map(close).collect();
        let found = |shard: u16| {
            let home = self.home.at(&format!("{layout}-{}-{shard}/", self.lives));
            let manifest = Manifest::new(shard, self.lives << 32 | 1, Lsn(0));
            let new =
                NewShard { home: home.clone(), runs: home.runs(), vnode_bits: self.setup.vnode_bits, shards, manifest };
            let link =
                |from: u16, name: &str, to: &str| home.runs().link(&homes[usize::from(from)].runs().path(name), to);
            new.inherit(&old, link).expect("the shard inherits");
            home
        };
        let new = (0..shards).map(found).collect();
        homes.iter().for_each(ModelDisk::erase);
        new
    }

    fn check_division(&self, homes: &[ModelDisk]) {
        let (mut keys, limits) = (BTreeSet::new(), PageLimits { entries_max: 500, bytes_max: usize::MAX });
        for home in homes {
            let page = self.open_runs(home).expect("the runs open").scan(TokenRange::ALL, limits, false);
            for entry in page.expect("the runs are readable").entries {
                assert!(keys.insert(entry.routed.clone()), "two shards have one key: {:?}", entry.routed);
            }
        }
    }
}
