//! The signature by which a shard recognises its own watermarks: their fraction of a millisecond is derived from its
//! node and its index.

use crate::causality::Hlc;
use crate::node::PeerShard;

/// Returns the latest time up to `time` that has the signature of `shard`. It is less than a millisecond earlier.
pub fn signed(time: Hlc, shard: PeerShard) -> Hlc {
    Hlc(time.0.saturating_sub((time.0 as u16).wrapping_sub(signature(shard)).into()))
}

/// True if `watermark` has the signature of `shard`.
pub fn is_signed_by(watermark: Hlc, shard: PeerShard) -> bool {
    watermark.0 as u16 == signature(shard)
}

fn signature(shard: PeerShard) -> u16 {
    (shard.node.0 as u16).wrapping_add(shard.shard.0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::{NodeId, ShardIndex};

    #[test]
    fn a_signed_time_is_never_later_and_names_its_shard() {
        let [own, other] = [0, 1].map(|index| PeerShard { node: NodeId::of_name("n1"), shard: ShardIndex(index) });
        for time in (1 << 40..).step_by(9973).take(100).map(Hlc) {
            let watermark = signed(time, own);
            assert!(watermark <= time && time.millis() <= watermark.millis() + 1);
            assert!(is_signed_by(watermark, own) && !is_signed_by(watermark, other));
        }
        assert_eq!(signed(Hlc(0), own), Hlc(0));
    }
}
