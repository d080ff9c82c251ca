//! A random power cut: it keeps, loses or garbles each unsynced piece of a file independently.

#[cfg(test)]
mod tests;

use rondo_storage::testing::{DiskContents, PowerCut};

use crate::profile::DiskMix;
use crate::random::Random;

/// Counts the effects of a power cut.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct CrashDamage {
    pub kept: u64,
    /// Unsynced pieces that were lost.
    pub lost: u64,
    /// Unsynced pieces that were corrupted.
    pub garbled: u64,
    /// Directory changes that were lost.
    pub names_lost: u64,
}

pub(super) fn crash(contents: &mut DiskContents, mix: &DiskMix, random: &mut Random) -> CrashDamage {
    let mut cut = RandomCut { mix, random, damage: CrashDamage::default() };
    contents.cut_power(&mut cut);
    cut.damage
}

struct RandomCut<'a> {
    mix: &'a DiskMix,
    random: &'a mut Random,
    damage: CrashDamage,
}

impl PowerCut for RandomCut<'_> {
    fn tear_write(&mut self, bytes: &[u8], mut keep: impl FnMut(usize, &[u8])) {
        for (index, piece) in bytes.chunks(self.mix.piece_bytes).enumerate() {
            let offset = index * self.mix.piece_bytes;
            if self.random.happens(self.mix.kept) {
                keep(offset, piece);
                self.damage.kept += 1;
            } else if self.random.happens(self.mix.garbled) {
                keep(offset, &garble(piece, self.random));
                self.damage.garbled += 1;
            } else {
                self.damage.lost += 1;
            }
        }
    }

    fn keeps_length(&mut self) -> bool {
        self.random.happens(self.mix.kept)
    }

    fn names_kept(&mut self, changes: usize) -> usize {
        let kept = self.random.index(changes + 1);
        self.damage.names_lost += (changes - kept) as u64;
        kept
    }
}

// Corrupts a piece from a random offset on. An intact header before a corrupt body is the hardest case for recovery.
fn garble(piece: &[u8], random: &mut Random) -> Vec<u8> {
    let from = random.index(piece.len().max(1));
    let mut garbled = piece.to_vec();
    for byte in &mut garbled[from..] {
        *byte ^= random.between(1, 255) as u8;
    }
    garbled
}
