//! The names of the files, and which of them are durable.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use super::content::Content;
use crate::dice::Dice;

pub(crate) type Inode = Arc<Mutex<Content>>;

#[derive(Default)]
pub(crate) struct Names {
    current: BTreeMap<String, Inode>,
    durable: BTreeMap<String, Inode>,
    unsynced: Vec<Change>,
    /// If false, a sync of one directory makes all earlier changes durable, as on ext4.
    pub(super) may_reorder: bool,
}

/// One atomic change of a directory.
struct Change {
    removed: Option<String>,
    added: Option<(String, Inode)>,
}

impl Change {
    fn directory(&self) -> &str {
        let name = self.removed.as_ref().or(self.added.as_ref().map(|(name, _)| name)).expect("it changes a name");
        name.rsplit_once('/').map_or("", |(directory, _)| directory)
    }

    fn apply(self, names: &mut BTreeMap<String, Inode>) {
        self.removed.iter().for_each(|name| drop(names.remove(name)));
        names.extend(self.added);
    }
}

impl Names {
    pub(crate) fn get(&self, name: &str) -> Option<Inode> {
        self.current.get(name).cloned()
    }

    /// The paths that begin with `prefix`, and their files.
    pub(crate) fn under<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = (&'a String, &'a Inode)> {
        let from = (core::ops::Bound::Included(prefix), core::ops::Bound::Unbounded);
        self.current.range::<str, _>(from).take_while(move |(name, _)| name.starts_with(prefix))
    }

    pub(super) fn change(&mut self, removed: Option<String>, added: Option<(String, Inode)>) {
        Change { removed: removed.clone(), added: added.clone() }.apply(&mut self.current);
        self.unsynced.push(Change { removed, added });
    }

    pub(super) fn sync(&mut self, directory: &str) {
        let synced = self.unsynced.extract_if(.., |change| !self.may_reorder || change.directory() == directory);
        synced.for_each(|change| change.apply(&mut self.durable));
    }

    pub(super) fn cut_power(&mut self, dice: &mut Dice) {
        let kept = dice.roll(self.unsynced.len() as u64 + 1) as usize;
        for (index, change) in self.unsynced.drain(..).enumerate() {
            if if self.may_reorder { dice.percent(50) } else { index < kept } {
                change.apply(&mut self.durable);
            }
        }
        self.current = self.durable.clone();
    }

    /// Makes a file vanish from a disk on which all is durable.
    pub(crate) fn lose(&mut self, name: &str) {
        self.current.remove(name);
        self.durable = self.current.clone();
        self.unsynced.clear();
    }
}
