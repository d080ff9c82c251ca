//! The steps with which a scenario controls watchers and consumers. They then have no random faults of their own.

use super::World;
use super::watchers::{AnyFollower, WatchOccurrence};
use crate::fault::{self, Seat};

#[derive(Clone, Debug)]
pub enum WatchStep {
    /// `watchers begin`, or `feeds begin`.
    Begin { is_feed: bool },
    /// `feeds leave`: the consumers end.
    Leave,
    /// `feeds return`: they resume from their cursors.
    Return,
    /// `watchers lose n1 n2`: watchers and consumers reach all nodes but these, until `watchers reach-all`.
    Lose(Vec<Seat>),
    /// `watchers keep-topology`, or `watchers refresh-topology`.
    KeepTopology(bool),
    /// `watchers buffer 1`: the shards buffer only this many writes.
    Buffer(usize),
    /// `watchers expect-restore`: all data directories were put back, so each key may go back to an older state once.
    ExpectRestore,
    /// `watchers check`: the final check of watchers and consumers, which ends them. It takes up to 20 s.
    Check,
}

/// The faults that the steps have set.
#[derive(Debug, Default)]
pub(super) struct WatchScript {
    pub(super) lost: Vec<Seat>,
    pub(super) keeps_topology: bool,
}

impl WatchStep {
    pub fn parse(words: &[&str]) -> Result<WatchStep, String> {
        match words {
            [kind, "begin"] => Ok(WatchStep::Begin { is_feed: *kind == "feeds" }),
            ["feeds", "leave"] => Ok(WatchStep::Leave),
            ["feeds", "return"] => Ok(WatchStep::Return),
            ["watchers", "buffer", writes] => fault::number(writes).map(WatchStep::Buffer),
            ["watchers", "expect-restore"] => Ok(WatchStep::ExpectRestore),
            ["watchers", "check"] => Ok(WatchStep::Check),
            ["watchers", "reach-all"] => Ok(WatchStep::Lose(Vec::new())),
            ["watchers", "lose", nodes @ ..] => fault::seats(nodes).map(WatchStep::Lose),
            ["watchers", word @ ("keep-topology" | "refresh-topology")] => {
                Ok(WatchStep::KeepTopology(*word == "keep-topology"))
            }
            _ => Err(format!("not a step of watchers: {}", words.join(" "))),
        }
    }
}

impl World {
    pub fn perform_watch_step(&mut self, step: &WatchStep) {
        if self.watchers.script.is_none() {
            self.watchers.buffered_writes = None;
        }
        let (now, script) = (self.now(), self.watchers.script.get_or_insert_default());
        match step {
            WatchStep::Begin { is_feed } => {
                (self.profile.has_watchers, self.profile.has_feeds) = (!is_feed, *is_feed);
                return self.begin_watchers();
            }
            WatchStep::Lose(nodes) => return script.lost.clone_from(nodes),
            WatchStep::KeepTopology(keeps) => script.keeps_topology = *keeps,
            WatchStep::Buffer(writes) => self.watchers.buffered_writes = Some(*writes),
            WatchStep::ExpectRestore => {
                self.watchers.restored_at = now;
                let views = self.watchers.all.iter_mut().flat_map(|watcher| watcher.keys.values_mut());
                views.for_each(|view| view.may_go_back = true);
            }
            WatchStep::Check => self.check_watchers().unwrap_or_else(|found| self.broken(found.checker, found.what)),
            WatchStep::Leave | WatchStep::Return => {}
        }
        for index in 0..self.watchers.all.len() {
            match (step, matches!(self.watchers.all[index].follower, AnyFollower::Feed(_))) {
                (WatchStep::Leave, true) => self.end_consumer(index),
                (WatchStep::Return, true) => self.happen_to_watcher(index, WatchOccurrence::Return),
                (WatchStep::KeepTopology(false), _) => self.happen_to_watcher(index, WatchOccurrence::Topology),
                _ => {}
            }
        }
    }
}
