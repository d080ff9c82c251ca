//! The reason why a replica is not in sync, for its log.

use crate::node::NodeId;
use crate::view::ClusterView;

/// The event that ended the last period in which a shard was in sync.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum BehindCause {
    #[default]
    Started,
    ReplicasChanged,
    DataLost,
    /// A link to this node has opened.
    Reached(NodeId),
    Unreachable(NodeId),
    /// This node has reported that it could not deliver writes or notices of them.
    Notified(NodeId),
    /// Single writes were missed, and could not all be fetched one by one.
    MissedWrites,
}

impl BehindCause {
    /// Describes the cause for an operator. `view` provides the names of the nodes.
    pub fn describe(self, view: &ClusterView) -> String {
        let name = |id| view.ring.node(id).map_or_else(|| "a former member".to_owned(), |node| node.name.to_string());
        match self {
            BehindCause::Started => "the node has started, and may have missed writes while it was down".to_owned(),
            BehindCause::ReplicasChanged => "the replicas of its keys have changed".to_owned(),
            BehindCause::DataLost => "stored data is damaged or missing".to_owned(),
            BehindCause::Reached(node) => format!("{} is reachable again, and may have newer writes", name(node)),
            BehindCause::Unreachable(node) => {
                format!("{} is unreachable, and its writes may have reached only other replicas", name(node))
            }
            BehindCause::Notified(node) => {
                format!("{} could not deliver writes, because this node was too slow or unreachable", name(node))
            }
            BehindCause::MissedWrites => {
                "it has refused or missed writes, and could not fetch them one by one".to_owned()
            }
        }
    }
}
