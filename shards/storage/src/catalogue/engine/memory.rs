//! An in-memory catalogue engine for tests and the simulator, which can simulate all failures of a real engine.

use super::{CatalogueEngine, CatalogueHome, EnginePairs};
use crate::panics::lock;
use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};

/// In-memory storage for a catalogue. Clones share the content, which survives closing the catalogue.
#[derive(Clone, Debug, Default)]
pub struct MemoryHome(Arc<Mutex<Content>>);

#[derive(Clone, Debug, Default)]
struct Content {
    entries: BTreeMap<Vec<u8>, Vec<u8>>,
    /// The undo log, used to simulate crashes: each changed key with its previous value. Erasing the engine clears it.
    undo: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    /// The length that the undo log had at each sync, so that a simulated crash can roll back to that sync.
    syncs: Vec<usize>,
    seal: Option<u64>,
    values: Option<Vec<u8>>,
    /// A simulated fault: if true, every call to the engine panics. Erasing the engine clears the flag.
    is_broken: bool,
}

impl MemoryHome {
    /// Returns an independent deep copy of the stored content.
    pub fn copy(&self) -> MemoryHome {
        MemoryHome(Arc::new(Mutex::new(lock(&self.0).clone())))
    }

    /// Simulates a crash that loses recent changes. The content rolls back as if the last `syncs_lost` syncs had never
    /// happened. Of the changes that are thus unsynced, the first `changes_kept` survive.
    pub fn roll_back(&self, syncs_lost: usize, changes_kept: usize) {
        let content = &mut *lock(&self.0);
        content.syncs.truncate(content.syncs.len().saturating_sub(syncs_lost));
        let kept = content.syncs.last().unwrap_or(&0).saturating_add(changes_kept).min(content.undo.len());
        for (key, before) in content.undo.drain(kept..).rev() {
            match before {
                Some(value) => content.entries.insert(key, value),
                None => content.entries.remove(&key),
            };
        }
    }

    /// Corrupts one entry by flipping a bit or by deleting it. `choice` selects both the entry and the kind of damage.
    pub fn damage(&self, choice: usize) {
        let entries = &mut lock(&self.0).entries;
        let Some(key) = entries.keys().nth(choice / 2 % entries.len().max(1)).cloned() else { return };
        if let Some(mut value) = entries.remove(&key).filter(|_| choice.is_multiple_of(2)) {
            let index = choice % value.len();
            value[index] ^= 1;
            entries.insert(key, value);
        }
    }

    /// Makes the engine panic until it is erased.
    pub fn break_engine(&self) {
        lock(&self.0).is_broken = true;
    }

    /// The number of changes since the engine was erased.
    pub fn changes(&self) -> usize {
        lock(&self.0).undo.len()
    }

    fn content<T>(&self, call: impl FnOnce(&mut Content) -> T) -> io::Result<T> {
        let mut content = lock(&self.0);
        if content.is_broken {
            // `resume_unwind` panics without printing a message.
            std::panic::resume_unwind(Box::new("broken on purpose"));
        }
        Ok(call(&mut content))
    }
}

impl CatalogueHome for MemoryHome {
    fn open(&mut self) -> io::Result<Arc<dyn CatalogueEngine>> {
        Ok(Arc::new(self.clone()))
    }

    fn erase(&mut self) -> io::Result<()> {
        let mut content = lock(&self.0);
        *content = Content { seal: content.seal, values: content.values.take(), ..Content::default() };
        Ok(())
    }

    fn seal(&mut self, number: u64) -> io::Result<()> {
        lock(&self.0).seal = Some(number);
        Ok(())
    }

    fn take_seal(&mut self) -> io::Result<Option<u64>> {
        Ok(lock(&self.0).seal.take())
    }

    fn write_values(&mut self, stored: &[u8]) -> io::Result<()> {
        lock(&self.0).values = Some(stored.to_vec());
        Ok(())
    }

    fn read_values(&mut self) -> io::Result<Option<Vec<u8>>> {
        Ok(lock(&self.0).values.clone())
    }
}

impl CatalogueEngine for MemoryHome {
    fn get(&self, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        self.content(|content| content.entries.get(key).cloned())
    }

    fn put(&self, key: &[u8], value: &[u8]) -> io::Result<()> {
        self.content(|content| content.undo.push((key.to_vec(), content.entries.insert(key.to_vec(), value.to_vec()))))
    }

    fn remove(&self, key: &[u8]) -> io::Result<()> {
        self.content(|content| content.undo.push((key.to_vec(), content.entries.remove(key))))
    }

    fn range(&self, first: &[u8], last: &[u8]) -> EnginePairs<'_> {
        let (mut next, last) = (first.to_vec(), last.to_vec());
        Box::new(core::iter::from_fn(move || {
            let find = |content: &mut Content| {
                let (key, value) = content.entries.range(next.clone()..).next().filter(|(key, _)| **key <= last)?;
                next = [key, &[0][..]].concat();
                Some((key.clone(), value.clone()))
            };
            self.content(find).transpose()
        }))
    }

    fn sync(&self) -> io::Result<()> {
        self.content(|content| content.syncs.push(content.undo.len()))
    }

    fn disk_bytes(&self) -> u64 {
        0
    }
}
