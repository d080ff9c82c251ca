//! The notes of `follow` and `switch` for the operator: the keys that they drop, and all that this cluster could
//! not serve or protect.

use indicatif::{HumanBytes, HumanCount};
use rondo_common::text::time_text;
use rondo_protocol::causality::Hlc;
use rondo_protocol::standby::limits::UNDATED_COPY_MILLIS;
use rondo_protocol::topology::own_settings::UnmetLevel;
use rondo_protocol::topology::{OwnKeyspace, Topology};
use rondo_protocol::trouble::{Trouble, Troubles};
use rondo_protocol::view::{ClusterView, Keyspace};
use rondo_shards::Node;

use super::primary_size::KeyspaceBytes;
use crate::admin::cluster::space::ClusterSpace;
use crate::insight::Insight;
use crate::keyspace_sizes::keyspace_sizes;

/// The keys of this cluster, as in "it has …".
pub(super) fn own_keys(node: &Node) -> String {
    let sizes = keyspace_sizes(&node.status());
    let sum = sizes.iter().try_fold((0, 0), |(keys, bytes), size| Some((keys + size.keys?, bytes + size.bytes?)));
    match sum {
        // The counts lag behind the writes by a moment.
        None | Some((0, _)) => "keys that are not counted yet".to_owned(),
        Some((1, bytes)) => format!("1 key ({})", HumanBytes(bytes)),
        Some((keys, bytes)) => format!("about {} keys ({})", HumanCount(keys), HumanBytes(bytes)),
    }
}

/// Describes what `follow --discard` is about to drop.
pub(super) fn discarded(node: &Node, own: &Topology) -> String {
    let origin = match (own.site.link(), own.site.promotion) {
        (Some(link), _) if link.as_of([]) == Hlc(0) => format!("an incomplete copy of {}", link.name()),
        (Some(link), _) if link.as_of([]).millis() == UNDATED_COPY_MILLIS => format!("its copy of {}", link.name()),
        (Some(link), _) => format!("its copy of {} from {} or later", link.name(), time_text(link.as_of([]).millis())),
        (None, Some(_)) => {
            format!("with all writes since its promotion at {}", time_text(own.site.writes_from.millis()))
        }
        (None, None) => "all that it had".to_owned(),
    };
    format!("It has dropped {}, {origin}.", own_keys(node))
}

/// The warnings for a cluster with the view `view` that has, or is about to get, the settings of `source`.
pub(super) fn warnings(node: &Node, view: &ClusterView, source: &Topology, keyspaces: &[Keyspace]) -> Vec<String> {
    let mut warnings = Vec::new();
    for UnmetLevel { keyspace, count, copies } in UnmetLevel::all(keyspaces, view) {
        warnings.push(format!(
            "A default level of the keyspace {keyspace} needs {count} replicas, but this cluster can hold only {copies}, \
             and refuses those requests: add nodes, or lower the level at the primary."
        ));
    }
    let status = node.status();
    let troubles = status.peers.iter().filter_map(|peer| peer.said?.troubles).fold(status.troubles, Troubles::and);
    if troubles.contains(Trouble::DiskFull) {
        warnings.push("A disk of this cluster is full, and refuses puts: `rondo status` names it.".to_owned());
    }
    if !source.access.users.is_empty() && !node.has_cluster_key() {
        warnings.push(
            "This cluster has no cluster key, so it stores the users of the primary and the link's password unencrypted: \
             set `cluster-key-file`."
                .to_owned(),
        );
    }
    if source.access.allows_anonymous && !view.access.allows_anonymous {
        warnings.push(
            "The primary admits clients without a login, and this cluster stays closed: only the primary's users can log in."
                .to_owned(),
        );
    }
    warnings
}

/// The warnings for the members of `own` whose disks cannot hold their part of the data of `primary`, which has `size`.
pub(super) fn lacking_space(
    insight: &Insight,
    node: &Node,
    (own, primary): (&Topology, &Topology),
    size: Result<KeyspaceBytes, String>,
) -> Vec<String> {
    let size = match size {
        Ok(size) => size,
        Err(why) => {
            return vec![format!("The size of the primary's data is unknown ({why}): check that it fits here.")];
        }
    };
    let settings = own.own_keyspaces_beside(primary);
    let with_replicas = |keyspace: &Keyspace| {
        let own = settings.iter().find(|own| own.name == keyspace.name);
        Some((*size.get(&keyspace.name)?, own.map_or(keyspace.replicas, |own| own.replicas)))
    };
    let copied: Vec<(u64, u8)> = primary.keyspaces.iter().filter_map(with_replicas).collect();
    ClusterSpace::ask(insight, node, own).too_small_for_copy(&node.view().ring, &copied)
}

/// The warning for settings that the cluster could not keep, for the reason `why`.
pub(super) fn settings_not_kept(settings: &[OwnKeyspace], why: &str) -> String {
    let command = |own: &OwnKeyspace| {
        let compression = if own.is_compressed { "zstd" } else { "off" };
        format!("`rondo keyspace alter {} --replicas {} --compression {compression}`", own.name, own.replicas)
    };
    let commands: Vec<String> = settings.iter().map(command).collect();
    format!(
        "This cluster takes N and compression from the primary ({why}). To get its own back: {}.",
        commands.join(", ")
    )
}
