//! The quotas that the members agree on: the request rates of users, and the sizes of keyspaces.

use super::{ChangeError, Topology};
use crate::access::ANONYMOUS;
use crate::encoding::fields;

/// All quotas of a cluster. Both lists are sorted by name, and have no entry that limits nothing.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Quotas {
    pub users: Vec<UserQuota>,
    pub keyspaces: Vec<KeyspaceQuota>,
}

/// The limits of one user, for all nodes together. A rate of 0 means no limit.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct UserQuota {
    /// The name of a user, or [`ANONYMOUS`] for all clients without a login.
    pub name: String,
    pub requests_per_second: u64,
    /// Bytes of keys and values, in both directions.
    pub bytes_per_second: u64,
    pub is_suspended: bool,
}

/// The size from which a keyspace accepts only reads and deletes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeyspaceQuota {
    pub name: String,
    /// Bytes of keys and values before compression, counting one replica of each key.
    pub bytes_max: u64,
}

/// A change of one quota. It names only what changes, so that concurrent changes do not undo each other.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum QuotaChange {
    /// `None` keeps a value.
    User { name: String, requests_per_second: Option<u64>, bytes_per_second: Option<u64>, is_suspended: Option<bool> },
    /// A size of 0 removes the quota.
    Keyspace(KeyspaceQuota),
}

fields!(Quotas: users, keyspaces);
fields!(UserQuota: name, requests_per_second, bytes_per_second, is_suspended);
fields!(KeyspaceQuota: name, bytes_max);

impl Quotas {
    pub fn is_empty(&self) -> bool {
        self.users.is_empty() && self.keyspaces.is_empty()
    }

    pub fn user(&self, name: &str) -> Option<&UserQuota> {
        Some(&self.users[self.users.binary_search_by(|known| known.name.as_str().cmp(name)).ok()?])
    }

    /// The changes that set these quotas.
    pub fn changes(&self) -> impl Iterator<Item = QuotaChange> {
        let of_user = |quota: &UserQuota| QuotaChange::User {
            name: quota.name.clone(),
            requests_per_second: Some(quota.requests_per_second),
            bytes_per_second: Some(quota.bytes_per_second),
            is_suspended: Some(quota.is_suspended),
        };
        self.users.iter().map(of_user).chain(self.keyspaces.iter().cloned().map(QuotaChange::Keyspace))
    }
}

impl UserQuota {
    pub fn limits_rate(&self) -> bool {
        self.requests_per_second != 0 || self.bytes_per_second != 0
    }
}

impl Topology {
    pub(super) fn set_quota(&mut self, change: &QuotaChange) -> Result<(), ChangeError> {
        match change {
            QuotaChange::User { name, requests_per_second, bytes_per_second, is_suspended } => {
                if name != ANONYMOUS && self.access.user(name).is_none() {
                    return Err(ChangeError::UnknownUser { name: name.clone() });
                }
                let known = self.quotas.user(name).cloned().unwrap_or_default();
                let quota = UserQuota {
                    name: name.clone(),
                    requests_per_second: requests_per_second.unwrap_or(known.requests_per_second),
                    bytes_per_second: bytes_per_second.unwrap_or(known.bytes_per_second),
                    is_suspended: is_suspended.unwrap_or(known.is_suspended),
                };
                let users = &mut self.quotas.users;
                users.retain(|known| known.name != *name);
                users.extend(Some(quota).filter(|quota| quota.limits_rate() || quota.is_suspended));
                users.sort_by(|one, other| one.name.cmp(&other.name));
            }
            QuotaChange::Keyspace(quota) => {
                self.keyspace(&quota.name).ok_or_else(|| ChangeError::UnknownKeyspace { name: quota.name.clone() })?;
                let keyspaces = &mut self.quotas.keyspaces;
                keyspaces.retain(|known| known.name != quota.name);
                keyspaces.extend(Some(quota.clone()).filter(|quota| quota.bytes_max != 0));
                keyspaces.sort_by(|one, other| one.name.cmp(&other.name));
            }
        }
        Ok(())
    }

    /// Removes the quotas of users and keyspaces that do not exist, which would otherwise apply to a later namesake.
    pub(crate) fn remove_unowned_quotas(&mut self) {
        self.remove_unowned_suspensions();
        let Topology { quotas, access, keyspaces, .. } = self;
        quotas.users.retain(|quota| quota.name == ANONYMOUS || access.user(&quota.name).is_some());
        quotas.keyspaces.retain(|quota| keyspaces.iter().any(|keyspace| keyspace.name == quota.name));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::Access;
    use crate::encoding::{Field, read_body};
    use crate::ring::VNodeBits;
    use crate::topology::{Member, TopologyChange};
    use crate::view::{ConflictPolicy, Keyspace};

    fn founded() -> Topology {
        let (name, rack, peer_addr) = ("n1".to_owned(), "r".to_owned(), "n1:1".to_owned());
        let members = vec![Member { name, disk: 1, rack, peer_addr, weight: 1, since: 0, key: None }];
        let keyspaces = vec![Keyspace::new("k", 1, ConflictPolicy::Lww)];
        Topology::found((1, "c"), VNodeBits::DEFAULT, members, keyspaces, Access::default()).expect("a ring")
    }

    fn of_user(name: &str, requests_per_second: Option<u64>, is_suspended: Option<bool>) -> TopologyChange {
        let name = name.to_owned();
        TopologyChange::SetQuota(QuotaChange::User { name, requests_per_second, bytes_per_second: None, is_suspended })
    }

    fn after(changes: &[TopologyChange]) -> Topology {
        changes.iter().fold(founded(), |topology, change| topology.amended(change).expect("it is possible"))
    }

    #[test]
    fn a_resumed_user_keeps_the_quota_and_an_entry_without_limits_is_removed() {
        let mut changes = vec![of_user(ANONYMOUS, Some(5), None), of_user(ANONYMOUS, None, Some(true))];
        changes.push(of_user(ANONYMOUS, None, Some(false)));
        let expected = UserQuota { name: ANONYMOUS.to_owned(), requests_per_second: 5, ..UserQuota::default() };
        assert_eq!(after(&changes).quotas.users, [expected]);
        changes.push(of_user(ANONYMOUS, Some(0), None));
        assert!(after(&changes).quotas.is_empty());
        assert!(matches!(founded().amended(&of_user("shop", Some(1), None)), Err(ChangeError::UnknownUser { .. })));
    }

    #[test]
    fn a_quota_is_encoded_with_and_without_compression_and_is_dropped_with_its_keyspace() {
        let name = || "k".to_owned();
        let quota = TopologyChange::SetQuota(QuotaChange::Keyspace(KeyspaceQuota { name: name(), bytes_max: 9 }));
        let compress = TopologyChange::SetCompression { name: name(), is_on: true };
        for topology in [after(core::slice::from_ref(&quota)), after(&[quota.clone(), compress])] {
            let mut bytes = Vec::new();
            topology.append(&mut bytes);
            assert_eq!(read_body(bytes.into(), "topology"), Ok(topology));
        }
        assert!(after(&[quota, TopologyChange::DropKeyspace { name: name() }]).quotas.is_empty());
    }
}
