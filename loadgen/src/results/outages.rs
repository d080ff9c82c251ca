//! The times in which a node did not answer the load generator.

use serde::{Deserialize, Serialize};

use crate::limits::OUTAGES_MAX;

/// Sorted by their starts. Those of one node do not overlap.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub(crate) struct Outages(pub(crate) Vec<NodeOutage>);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct NodeOutage {
    pub(crate) node: String,
    pub(crate) rack: String,
    pub(crate) began_at_unix_seconds: f64,
    pub(crate) ended_at_unix_seconds: f64,
}

impl Outages {
    /// Joins the outage with those of its node that it touches. Beyond the limit, the latest ones are dropped.
    pub(crate) fn add(&mut self, mut new: NodeOutage) {
        self.0.retain(|old| {
            let is_apart = old.node != new.node
                || old.ended_at_unix_seconds < new.began_at_unix_seconds
                || new.ended_at_unix_seconds < old.began_at_unix_seconds;
            if !is_apart {
                new.began_at_unix_seconds = new.began_at_unix_seconds.min(old.began_at_unix_seconds);
                new.ended_at_unix_seconds = new.ended_at_unix_seconds.max(old.ended_at_unix_seconds);
            }
            is_apart
        });
        self.0.insert(self.0.partition_point(|old| old.began_at_unix_seconds <= new.began_at_unix_seconds), new);
        self.0.truncate(OUTAGES_MAX);
    }

    /// Adds those of a generator whose clock is `behind` by so many seconds.
    pub(crate) fn add_all(&mut self, other: Outages, behind: f64) {
        for mut outage in other.0 {
            outage.began_at_unix_seconds += behind;
            outage.ended_at_unix_seconds += behind;
            self.add(outage);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_outages_that_several_generators_saw_are_joined_for_each_node() {
        let mut all = Outages::default();
        for (node, from, to) in [("a", 5.0, 7.0), ("b", 6.0, 9.0), ("a", 1.0, 2.0), ("a", 8.0, 9.0), ("a", 7.0, 8.0)] {
            let (node, rack) = (node.to_owned(), String::new());
            all.add(NodeOutage { node, rack, began_at_unix_seconds: from, ended_at_unix_seconds: to });
        }
        let found =
            all.0.iter().map(|outage| (&*outage.node, outage.began_at_unix_seconds, outage.ended_at_unix_seconds));
        assert_eq!(Vec::from_iter(found), [("a", 1.0, 2.0), ("a", 5.0, 9.0), ("b", 6.0, 9.0)]);
    }
}
