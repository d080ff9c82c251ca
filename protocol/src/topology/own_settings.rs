//! The settings of keyspaces that are a site's own: N and compression.
//!
//! A cluster that begins to follow drops its keyspaces, and creates those of its primary once the old keys are removed.
//! In between, the option [`own_keyspaces`](super::TopologyOptions::own_keyspaces) holds its own settings. Without it,
//! a former primary with three copies would return from a disaster with the single copy of its small standby.

use super::{OwnKeyspace, Topology};
use crate::limits::REPLICAS_DEFAULT;
use crate::view::{ClusterView, Keyspace};
use crate::wire::request::Level;

/// A default level that counts more replicas than a site has.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UnmetLevel {
    pub keyspace: String,
    pub count: u8,
    pub copies: u8,
}

impl Topology {
    /// The settings that this cluster keeps when it follows `primary`, where they differ from those there. A cluster
    /// that has never had a link keeps only those that an operator has chosen.
    pub fn own_keyspaces_beside(&self, primary: &Topology) -> Vec<OwnKeyspace> {
        let is_chosen =
            |own: &OwnKeyspace| self.site.is_used() || own.is_compressed || own.replicas != REPLICAS_DEFAULT;
        let differing = |theirs: &Keyspace| {
            // An interrupted command may have left the settings of a keyspace that is dropped already.
            let own = self.own_keyspace(&theirs.name).or_else(|| self.kept_keyspace(&theirs.name).cloned())?;
            (is_chosen(&own) && primary.own_keyspace(&theirs.name).as_ref() != Some(&own)).then_some(own)
        };
        primary.keyspaces.iter().filter_map(differing).collect()
    }

    /// The settings with which a dropped keyspace is to be created again.
    pub(super) fn kept_keyspace(&self, name: &str) -> Option<&OwnKeyspace> {
        self.options.own_keyspaces.iter().flatten().find(|own| own.name == name)
    }

    /// Keeps only the settings of keyspaces that cannot be created yet.
    pub(super) fn remove_used_settings(&mut self) {
        let mut kept = self.options.own_keyspaces.take().unwrap_or_default();
        kept.retain(|own| self.dropped.contains(&own.name));
        self.options.own_keyspaces = Some(kept).filter(|kept| !kept.is_empty());
    }

    fn own_keyspace(&self, name: &str) -> Option<OwnKeyspace> {
        let Keyspace { name, replicas, .. } = self.keyspace(name)?;
        Some(OwnKeyspace { is_compressed: self.is_compressed(&name), name, replicas })
    }
}

impl UnmetLevel {
    /// The default levels among `keyspaces` at which the cluster of `view` would refuse every request.
    pub fn all<'a>(keyspaces: impl IntoIterator<Item = &'a Keyspace>, view: &ClusterView) -> Vec<UnmetLevel> {
        let of_keyspace = |keyspace: &Keyspace| {
            let count_of = |level| if let Level::Count(count) = level { count } else { 0 };
            let count = count_of(keyspace.read).max(count_of(keyspace.write));
            let copies = view.copies_of(keyspace);
            (copies < count).then(|| UnmetLevel { keyspace: keyspace.name.clone(), count, copies })
        };
        keyspaces.into_iter().filter_map(of_keyspace).collect()
    }
}
