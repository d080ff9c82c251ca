//! Estimates the size of a primary's data from a few pages of one shard. Tokens are hashes, so any range is a fair
//! sample. The pages are ordinary pulls, which the right `--copy` allows too.

use std::collections::BTreeMap;
use std::time::Instant;

use rondo_common::site_connections::SiteConnections;
use rondo_protocol::causality::Hlc;
use rondo_protocol::ring::{Token, TokenRange};
use rondo_protocol::standby::limits::{PULL_BYTES_MAX, RETRY_PAUSE};
use rondo_protocol::standby::{
    DescribeQuery, PullOutcome, PullPage, PullQuery, PullSelection, PullSince, StandbyReply, StandbyRequest,
};

use crate::limits::{SIZE_SAMPLE_PAGES_MAX, SIZE_SAMPLE_WITHIN};

/// The uncompressed bytes of one copy, by keyspace.
pub(super) type KeyspaceBytes = BTreeMap<String, u64>;

/// The objects of some pages, and the part of the ring that those cover.
#[derive(Default)]
struct SizeSample {
    bytes: KeyspaceBytes,
    ring_part: f64,
}

/// Estimates the size of `keyspaces`, or of all keyspaces if it is empty.
pub(super) async fn estimate(
    connections: &SiteConnections,
    addresses: &[String],
    keyspaces: &[String],
) -> Result<KeyspaceBytes, String> {
    let (mut sample, until) = (SizeSample::default(), Instant::now() + SIZE_SAMPLE_WITHIN);
    loop {
        let read = tokio::time::timeout_at(until.into(), sample.read(connections, addresses, keyspaces)).await;
        match read.unwrap_or_else(|_| Err("it answers too slowly".to_owned())) {
            // A slow link or a new epoch only makes the sample smaller.
            _ if 0.0 < sample.ring_part => return Ok(sample.of_whole_ring()),
            Err(_) if Instant::now() + RETRY_PAUSE < until => tokio::time::sleep(RETRY_PAUSE).await,
            outcome => return Err(outcome.err().unwrap_or_else(|| "its shard reads nothing".to_owned())),
        }
    }
}

impl SizeSample {
    async fn read(
        &mut self,
        connections: &SiteConnections,
        addresses: &[String],
        keyspaces: &[String],
    ) -> Result<(), String> {
        let (described, address) = connections.describe(addresses, DescribeQuery::default()).await?;
        let (node, undescribed) = (described.node, || format!("{address} has not described its cluster"));
        let topology = described.topology.ok_or_else(undescribed)?;
        let shards = described.nodes.iter().find(|one| one.id == node).and_then(|one| one.shards);
        let (ring, shards) = topology.view(node).ok().map(|view| view.ring).zip(shards).ok_or_else(undescribed)?;
        // A node sends objects only for the virtual nodes that it owns, and has all their keyspaces.
        let (bits, owned) = (ring.bits(), ring.bits().vnodes().filter(|vnode| ring.owner(*vnode) == node));
        let shard = bits.shard_of(owned.clone().next().ok_or(format!("{address} stores no keys"))?, shards);
        let mut ranges: Vec<TokenRange> =
            owned.filter(|vnode| bits.shard_of(*vnode, shards) == shard).map(|vnode| bits.tokens(vnode)).collect();
        let since = PullSince { position: None, watermark: None, horizon: Hlc(0), passed_over: Vec::new() };
        for _ in 0..SIZE_SAMPLE_PAGES_MAX {
            let Some(&TokenRange { first, .. }) = ranges.first() else { break };
            let query = PullQuery {
                cluster_id: topology.cluster_id,
                epoch: topology.epoch,
                node,
                shard,
                shards,
                tokens: TokenRange { first, ..TokenRange::ALL },
                keyspaces: keyspaces.to_vec(),
                selection: PullSelection::Changes(since.clone()),
                bytes_max: PULL_BYTES_MAX as u32,
                progress: (0, Hlc(0)),
            };
            match connections.ask(&address, shard, &StandbyRequest::Pull(Box::new(query))).await? {
                StandbyReply::Pulled(PullOutcome::Page(page)) => ranges = self.add(&page, &ranges),
                _ => return Err(format!("{address} refuses to read")),
            }
        }
        Ok(())
    }

    /// Counts a page that begins with the first of `ranges`. Returns the ranges that it leaves unread.
    fn add(&mut self, page: &PullPage, ranges: &[TokenRange]) -> Vec<TokenRange> {
        for keyed in &page.objects {
            let keyspace = String::from_utf8_lossy(keyed.key.keyspace()).into_owned();
            *self.bytes.entry(keyspace).or_default() += keyed.bytes() as u64;
        }
        let rest = page.next.map(|first| TokenRange { first, ..TokenRange::ALL });
        let unread: Vec<TokenRange> = ranges.iter().filter_map(|range| range.intersection(rest?)).collect();
        self.ring_part += ranges.iter().map(|range| ring_part_before(*range, page.next)).sum::<f64>();
        unread
    }

    fn of_whole_ring(self) -> KeyspaceBytes {
        self.bytes.into_iter().map(|(keyspace, bytes)| (keyspace, (bytes as f64 / self.ring_part) as u64)).collect()
    }
}

/// The part of the ring that `range` has before the token `end`.
fn ring_part_before(range: TokenRange, end: Option<Token>) -> f64 {
    let end = end.map_or(range.last, |end| end.min(range.last));
    end.0.saturating_sub(range.first.0) as f64 / u128::MAX as f64
}

#[cfg(test)]
mod tests {
    use rondo_protocol::standby::PullPosition;
    use rondo_protocol::ticket::Lsn;

    use super::*;

    #[test]
    fn only_the_read_parts_of_owned_ranges_count() {
        const EIGHTH: u128 = 1 << 125;
        let page = PullPage {
            position: PullPosition { generation: 0, lsn: Lsn(0) },
            watermark: Hlc(0),
            wall: Hlc(0),
            latest: Hlc(0),
            next: Some(Token(5 * EIGHTH)),
            marks: Vec::new(),
            objects: Vec::new(),
        };
        let eighths = |(first, end): (u128, u128)| TokenRange::new(first * EIGHTH, end * EIGHTH - 1);
        let mut sample = SizeSample { bytes: [("default".to_owned(), 1000)].into(), ring_part: 0.0 };
        assert_eq!(sample.add(&page, &[(1, 2), (4, 6), (6, 7)].map(eighths)), [(5, 6), (6, 7)].map(eighths));
        assert_eq!(sample.of_whole_ring()["default"], 4000);
    }
}
