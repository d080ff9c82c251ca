//! A split-block Bloom filter: each key sets eight bits in one block of 256 bits.
//!
//! The block layout, the eight odd multipliers and the bit selection follow the Parquet specification ("Parquet Bloom
//! Filter", after Putze, Sanders and Singler: "Cache-, Hash- and Space-Efficient Bloom Filters"), but with a different
//! hash function. Half of the 64 hash bits select the block, and the other half the bits within it. A lookup touches
//! one block, and thus one CPU cache line.

use rkyv::{Archive, Serialize};

const BLOCK_BITS: usize = 256;
/// The hash multipliers of the Bloom filter. Each selects a key's bit in one of the eight words of a block.
const SALTS: [u32; 8] =
    [0x47b6_137b, 0x4497_4d91, 0x8824_ad5b, 0xa2b7_289d, 0x7054_95c7, 0x2df1_424b, 0x9efc_4947, 0x5c6b_fb31];

#[derive(Archive, Serialize, Clone, Copy)]
#[rkyv(attr(repr(align(32))))]
pub(super) struct Block([u32; 8]);

/// Builds a filter for `hashes` with `bits_each` bits per key.
pub(super) fn blocks_of(hashes: &[u64], bits_each: usize) -> Vec<Block> {
    let mut blocks = vec![Block([0; 8]); (hashes.len() * bits_each).div_ceil(BLOCK_BITS)];
    for hash in hashes.iter().map(|&hash| Hash::of(hash)) {
        let place = hash.place(blocks.len());
        blocks[place].0.iter_mut().zip(hash.bits).for_each(|(word, bit)| *word |= bit);
    }
    blocks
}

/// A key's hash, preprocessed once so that it can be tested against many Bloom filters.
#[derive(Clone, Copy)]
pub(super) struct Hash {
    upper: u64,
    /// The key's bit pattern: one single-bit mask for each word of a Bloom filter block.
    bits: [u32; 8],
}

impl Hash {
    pub(super) fn of(hash: u64) -> Hash {
        Hash { upper: hash >> 32, bits: SALTS.map(|salt| 1 << ((hash as u32).wrapping_mul(salt) >> 27)) }
    }

    /// Tests the key against the Bloom filter `blocks`. False means that the key is definitely absent.
    pub(super) fn may_be_in(&self, blocks: &[ArchivedBlock]) -> bool {
        let block = blocks.get(self.place(blocks.len()));
        // Test all words without branching, because a branch per word would be unpredictable for the CPU.
        let missing = |block: &ArchivedBlock| {
            block.0.iter().zip(self.bits).fold(0, |missing, (word, bit)| missing | !word.to_native() & bit)
        };
        block.is_some_and(|block| missing(block) == 0)
    }

    /// Prefetches the block that [`Hash::may_be_in`] reads.
    pub(super) fn prefetch(&self, blocks: &[ArchivedBlock]) {
        blocks.get(self.place(blocks.len())).into_iter().for_each(rondo_prefetch::for_read);
    }

    /// The index of the key's block: the upper half of the hash, scaled to the number of blocks.
    fn place(&self, blocks: usize) -> usize {
        ((self.upper * blocks as u64) >> 32) as usize
    }
}
