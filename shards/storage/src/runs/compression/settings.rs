//! The compression settings of the keyspaces, and the space that compression saves.

use std::collections::BTreeMap;

/// The keyspaces whose objects are compressed, each with the epoch in which that was turned on.
pub type CompressionSettings = BTreeMap<Vec<u8>, u64>;

/// The size of some objects before and after compression, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct CompressedBytes {
    pub plain: u64,
    pub stored: u64,
}

impl CompressedBytes {
    #[must_use]
    pub fn and(self, other: CompressedBytes) -> CompressedBytes {
        let (plain, stored) = (self.plain.saturating_add(other.plain), self.stored.saturating_add(other.stored));
        CompressedBytes { plain, stored }
    }

    /// Plain bytes for each stored byte. `None` without objects.
    pub fn ratio(self) -> Option<f64> {
        (self.stored != 0).then(|| self.plain as f64 / self.stored as f64)
    }
}
