//! Hash slots, by which cluster clients choose a node for a key.

use core::ops::Range;

/// The number of hash slots in a Redis cluster.
pub(crate) const SLOTS: u16 = 16_384;

/// The lookup table of CRC-16/XMODEM, with one entry for each byte value.
const REMAINDERS: [u16; 256] = {
    let (mut remainders, mut byte) = ([0; 256], 0);
    while byte < 256 {
        let (mut remainder, mut bit) = ((byte as u16) << 8, 0);
        while bit < 8 {
            remainder = remainder << 1 ^ if remainder & 0x8000 == 0 { 0 } else { 0x1021 };
            bit += 1;
        }
        remainders[byte] = remainder;
        byte += 1;
    }
    remainders
};

/// The hash slot of a key. If the key has a hash tag (text between its first `{` and the next `}`), only the tag is
/// hashed.
pub fn slot_of(key: &[u8]) -> u16 {
    let place = |bytes: &[u8], wanted| bytes.iter().position(|byte| *byte == wanted);
    let tag = place(key, b'{').and_then(|open| {
        let rest = &key[open + 1..];
        place(rest, b'}').map(|length| &rest[..length]).filter(|tag| !tag.is_empty())
    });
    let add = |sum: u16, byte: &u8| sum << 8 ^ REMAINDERS[usize::from((sum >> 8) as u8 ^ byte)];
    tag.unwrap_or(key).iter().fold(0, add) % SLOTS
}

/// Divides the hash slots evenly among `nodes` nodes, and returns the range of the node at index `place`.
pub(crate) fn share(place: usize, nodes: usize) -> Range<u16> {
    let begin = |place: usize| (place * usize::from(SLOTS) / nodes) as u16;
    begin(place)..begin(place + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_have_the_slots_that_a_redis_gives_them() {
        for (key, slot) in [("", 0), ("123456789", 12_739), ("foo", 12_182), ("bar", 5061), ("hello", 866)] {
            assert_eq!(slot_of(key.as_bytes()), slot, "{key}");
        }
    }

    #[test]
    fn the_text_in_braces_decides() {
        for (key, same) in [("{foo}.a", "foo"), ("a{foo}{bar}", "foo"), ("a{{foo}}", "{foo")] {
            assert_eq!(slot_of(key.as_bytes()), slot_of(same.as_bytes()), "{key}");
        }
        for key in ["{}foo", "foo{", "}foo{"] {
            assert_ne!(slot_of(key.as_bytes()), slot_of(b"foo"), "{key}");
        }
    }

    #[test]
    fn each_slot_belongs_to_one_node_and_the_shares_differ_by_one_at_most() {
        for nodes in [1, 2, 3, 7, 100, 16_384, 20_000] {
            let mut next = 0;
            for place in 0..nodes {
                let share = share(place, nodes);
                assert_eq!(share.start, next);
                let (size, even) = (share.len(), usize::from(SLOTS) / nodes);
                assert!(size == even || size == even + 1, "{size} of {nodes} nodes");
                next = share.end;
            }
            assert_eq!(next, SLOTS);
        }
    }
}
