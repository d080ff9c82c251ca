//! Access control: the keys with which nodes authenticate each other, and the users with their rights.
//!
//! Users are part of the topology, so all members agree on them. The node that a client is connected to checks each
//! request against the user's rights. Other nodes do not check the request again.

mod rights;

use core::fmt;

use bytes::Bytes;
use sha2::{Digest, Sha256};

use crate::encoding::{Field, fields, newtypes};
use crate::limits::{ACCESS_BYTES_MAX, USER_KEYSPACES_MAX, USER_NAME_BYTES_MAX, USERS_MAX};
pub use crate::node::{NodeKey, is_same_machine};
use crate::planted::{Planted, is_planted};
pub use rights::{ALL_KEYSPACES, GuardedAction, KeyspaceRight, Rights};

/// The identity on whose behalf a request is made. The first message of a connection determines this identity. It
/// travels with each request to the shard that checks the request's permissions.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub enum Principal {
    /// A client that has not logged in.
    #[default]
    Anonymous,
    User(UserId),
}

/// Identifies a user by the first bytes of the user's password hash. A new password therefore gives the user a new id,
/// which ends the connections that were opened with the old password.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct UserId(pub u64);

/// The SHA-256 hash of a password. The password has 160 random bits, so it cannot be guessed from the hash.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct PasswordHash([u8; 32]);

/// The access control settings of a cluster: its users and certificate authorities.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Access {
    /// True if clients that have not logged in have all rights.
    pub allows_anonymous: bool,
    /// The users, sorted by [`User::id`].
    pub users: Vec<User>,
    /// The certificate authorities. The first one signs the certificates that nodes present to clients. Clients trust
    /// every authority in the list. Those of another site come last ([`Authority::is_foreign`]).
    pub authorities: Vec<Authority>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct User {
    /// The user name: 1 to [`USER_NAME_BYTES_MAX`] bytes of `[A-Za-z0-9._@-]`, unique in the cluster.
    pub name: String,
    pub password: PasswordHash,
    pub rights: Rights,
}

/// A certificate authority.
#[derive(Clone, PartialEq, Eq)]
pub struct Authority {
    /// The X.509 certificate, DER-encoded.
    pub certificate: Bytes,
    /// The private key in PKCS#8 format, DER-encoded. Empty if the authority is that of another site.
    pub private_key: Bytes,
}

/// The properties of a client's connection that decide whether the client is admitted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Entrance {
    /// True if the client connects from the node's own machine.
    pub is_local: bool,
    pub is_encrypted: bool,
    /// True if the node also admits remote clients without a login (the setting `insecure-no-auth`).
    pub is_open: bool,
}

/// The credentials that another node presented and proved when it connected to this node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PeerCredentials {
    /// Identifies the TLS key that the connecting node keeps in its data directory. `None` if the connection does not
    /// use TLS.
    pub key: Option<NodeKey>,
    pub knows_cluster_key: bool,
    pub entrance: Entrance,
}

impl PeerCredentials {
    /// True if this peer may join the cluster with a new data directory. If this node has a cluster key (the cluster's
    /// shared secret), `needs_cluster_key` is true and the peer must know that key. Otherwise the peer is admitted on
    /// the same terms as an anonymous client.
    pub fn may_enter(&self, needs_cluster_key: bool, access: &Access) -> bool {
        if is_planted(Planted::StrangerAdmitted) {
            return true;
        }
        match needs_cluster_key {
            true => self.knows_cluster_key,
            false => access.admit(self.entrance, None).is_ok(),
        }
    }
}

/// Why a client's login is rejected.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum LoginError {
    #[error("authentication required: log in with a user name and password")]
    Needed,
    #[error("invalid user name or password")]
    Wrong,
    #[error("passwords are accepted over TLS only: connect with the CA file that `rondo cluster ca` prints")]
    Exposed,
}

/// Why proposed access settings are invalid.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum AccessError {
    #[error("{name:?} is not a valid user name: use 1 to {USER_NAME_BYTES_MAX} of the characters A-Z a-z 0-9 . _ @ -")]
    BadName { name: String },
    #[error("the user name `anonymous` is reserved for clients without a login: choose another name")]
    Anonymous,
    #[error("duplicate user {name}")]
    TwoOfAName { name: String },
    #[error("too many users or rights: the limits are {USERS_MAX} users, and {USER_KEYSPACES_MAX} keyspaces per user")]
    TooMany,
    #[error("users and their rights exceed {ACCESS_BYTES_MAX} bytes: grant fewer rights, or grant them on *")]
    TooLong,
}

/// The name of clients that have not logged in.
pub const ANONYMOUS: &str = "anonymous";

impl PasswordHash {
    pub fn of(password: &[u8]) -> PasswordHash {
        PasswordHash(Sha256::digest(password).into())
    }
}

impl User {
    pub fn id(&self) -> UserId {
        let first = self.password.0.first_chunk().expect("a hash has 32 bytes");
        UserId(u64::from_be_bytes(*first))
    }
}

impl Authority {
    /// The authority of another site, which has kept its private key.
    pub fn foreign(certificate: Bytes) -> Authority {
        Authority { certificate, private_key: Bytes::new() }
    }

    /// True if this cluster trusts the authority, but cannot sign with it.
    pub fn is_foreign(&self) -> bool {
        self.private_key.is_empty()
    }
}

/// The access settings of a cluster without users: any client has all rights.
impl Default for Access {
    fn default() -> Access {
        Access { allows_anonymous: true, users: Vec::new(), authorities: Vec::new() }
    }
}

impl Access {
    /// Returns the initial access settings for a cluster that is protected by a cluster key. Anonymous clients are
    /// refused, so users must be created through a node's admin socket.
    pub fn closed() -> Access {
        Access { allows_anonymous: false, ..Access::default() }
    }

    /// Authenticates a client. `login` is its user name and password, or `None` for an anonymous client. `entrance`
    /// describes its connection, such as whether it is local or encrypted.
    pub fn admit(&self, entrance: Entrance, login: Option<(&str, &str)>) -> Result<Principal, LoginError> {
        let Entrance { is_local, is_encrypted, is_open } = entrance;
        let Some((name, password)) = login else {
            let is_admitted = self.allows_anonymous && (is_local || is_open);
            return if is_admitted { Ok(Principal::Anonymous) } else { Err(LoginError::Needed) };
        };
        if !is_encrypted && !is_local {
            return Err(LoginError::Exposed);
        }
        let hash = PasswordHash::of(password.as_bytes());
        let user = self.user(name).filter(|user| user.password == hash).ok_or(LoginError::Wrong)?;
        Ok(Principal::User(user.id()))
    }

    #[inline]
    pub fn allows(&self, principal: Principal, action: GuardedAction<'_>) -> bool {
        match principal {
            // A standby gets the private keys of the authorities.
            Principal::Anonymous if action == GuardedAction::Follow => {
                self.allows_anonymous && self.authorities.is_empty()
            }
            Principal::Anonymous => self.allows_anonymous,
            Principal::User(id) => self.user_of(id).is_some_and(|user| user.rights.allow(action)),
        }
    }

    /// True if `principal` may run a script. If the script names a key, `keyspace` is that key's keyspace, and the
    /// principal needs the right to read it. If the script names no key, a right on any keyspace suffices.
    pub fn allows_scripts(&self, principal: Principal, keyspace: Option<&[u8]>) -> bool {
        match (keyspace, principal) {
            (Some(keyspace), _) => self.allows(principal, GuardedAction::Read(keyspace)),
            (None, Principal::Anonymous) => self.allows_anonymous,
            (None, Principal::User(id)) => {
                self.user_of(id).is_some_and(|user| user.rights.admin || !user.rights.keyspaces.is_empty())
            }
        }
    }

    /// True if `principal` is still valid: false if the user was removed or its password changed, or if anonymous
    /// access was revoked.
    pub fn knows(&self, principal: Principal) -> bool {
        match principal {
            Principal::Anonymous => self.allows_anonymous,
            Principal::User(id) => self.user_of(id).is_some(),
        }
    }

    pub fn user(&self, name: &str) -> Option<&User> {
        self.users.iter().find(|user| user.name == name)
    }

    /// Returns the sorted names of the users whose rights name `keyspace` explicitly. Wildcard and admin rights do not
    /// count.
    pub fn users_of(&self, keyspace: &str) -> Vec<&str> {
        let has_right = |user: &&User| {
            user.rights.keyspaces.iter().any(|right| right.keyspace == keyspace)
                || user.rights.copies.iter().any(|name| name == keyspace)
        };
        let mut names: Vec<&str> = self.users.iter().filter(has_right).map(|user| user.name.as_str()).collect();
        names.sort_unstable();
        names
    }

    pub fn user_of(&self, id: UserId) -> Option<&User> {
        let place = self.users.binary_search_by_key(&id, User::id).ok()?;
        Some(&self.users[place])
    }

    /// The authorities whose private keys this cluster has.
    pub fn own_authorities(&self) -> impl Iterator<Item = &Authority> {
        self.authorities.iter().filter(|authority| !authority.is_foreign())
    }

    pub fn has_foreign_authority(&self) -> bool {
        self.authorities.iter().any(Authority::is_foreign)
    }

    /// Replaces the authorities of other sites by those of `certificates` that are not this cluster's own.
    pub fn set_foreign_authorities(&mut self, certificates: impl IntoIterator<Item = Bytes>) {
        self.authorities.retain(|authority| !authority.is_foreign());
        for certificate in certificates {
            if self.authorities.iter().all(|known| known.certificate != certificate) {
                self.authorities.push(Authority::foreign(certificate));
            }
        }
    }

    /// Adds a user, or replaces the one of this name.
    pub fn set(&mut self, user: User) {
        self.remove(&user.name);
        let place = self.users.partition_point(|known| known.id() < user.id());
        self.users.insert(place, user);
    }

    /// Removes the user `name`, or revokes anonymous access if `name` is the anonymous user. Returns false if there was
    /// nothing to remove.
    pub fn remove(&mut self, name: &str) -> bool {
        if name == ANONYMOUS {
            return core::mem::take(&mut self.allows_anonymous);
        }
        let users = self.users.len();
        self.users.retain(|user| user.name != name);
        self.users.len() < users
    }

    /// Validates the access settings before the members agree on them.
    pub(crate) fn check(&self) -> Result<(), AccessError> {
        if USERS_MAX < self.users.len()
            || self.users.iter().any(|user| USER_KEYSPACES_MAX < user.rights.keyspaces.len() + user.rights.copies.len())
        {
            return Err(AccessError::TooMany);
        }
        for (place, User { name, .. }) in self.users.iter().enumerate() {
            let is_right = |byte: u8| byte.is_ascii_alphanumeric() || b"._@-".contains(&byte);
            if !(1..=USER_NAME_BYTES_MAX).contains(&name.len()) || !name.bytes().all(is_right) {
                return Err(AccessError::BadName { name: name.clone() });
            }
            if name == ANONYMOUS {
                return Err(AccessError::Anonymous);
            }
            if self.users[..place].iter().any(|other| other.name == *name) {
                return Err(AccessError::TwoOfAName { name: name.clone() });
            }
        }
        let mut encoded = Vec::new();
        self.append(&mut encoded);
        if ACCESS_BYTES_MAX < encoded.len() { Err(AccessError::TooLong) } else { Ok(()) }
    }
}

fields!(Access: allows_anonymous, users, authorities);
fields!(User: name, password, rights);
fields!(Authority: certificate, private_key);
newtypes!(PasswordHash);

impl fmt::Debug for PasswordHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PasswordHash(…)")
    }
}

impl fmt::Debug for Authority {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Authority(…)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user(name: &str, rights: Rights) -> User {
        User { name: name.to_owned(), password: PasswordHash::of(name.as_bytes()), rights }
    }

    #[test]
    fn a_user_is_gone_with_the_password_and_anonymous_with_the_permission() {
        let mut access = Access::default();
        let keyspaces = vec![KeyspaceRight { keyspace: ALL_KEYSPACES.to_owned(), may_write: true }];
        for name in ["a", "b", "c", "d"] {
            access.set(user(name, Rights { keyspaces: keyspaces.clone(), ..Rights::default() }));
        }
        assert_eq!(access.check(), Ok(()));
        let local = Entrance { is_local: true, is_encrypted: false, is_open: false };
        let b = access.admit(local, Some(("b", "b"))).expect("the password is right");
        for wrong in [("b", "a"), ("e", "e")] {
            assert_eq!(access.admit(local, Some(wrong)), Err(LoginError::Wrong));
        }
        assert!(access.allows(b, GuardedAction::Write(b"any")) && !access.allows(b, GuardedAction::Monitor));
        access.set(User { password: PasswordHash::of(b"new"), ..user("b", Rights::default()) });
        assert!(!access.knows(b) && !access.allows(b, GuardedAction::Read(b"any")));
        assert!(access.allows(Principal::Anonymous, GuardedAction::Administer));
        assert!(access.remove(ANONYMOUS) && !access.remove(ANONYMOUS));
        assert!(!access.allows(Principal::Anonymous, GuardedAction::Read(b"any")));
    }

    #[test]
    fn passwords_are_taken_over_tls_and_strangers_let_in_where_a_setting_says_so() {
        let mut access = Access::default();
        access.set(user("shop", Rights::default()));
        let admit = |access: &Access, (is_local, is_encrypted, is_open), login| {
            let entrance = Entrance { is_local, is_encrypted, is_open };
            access.admit(entrance, login).map(|principal| principal != Principal::Anonymous)
        };
        let shop = Some(("shop", "shop"));
        assert_eq!(admit(&access, (false, true, false), shop), Ok(true));
        assert_eq!(admit(&access, (true, false, false), shop), Ok(true));
        assert_eq!(admit(&access, (false, false, true), shop), Err(LoginError::Exposed));
        assert_eq!(admit(&access, (true, false, false), None), Ok(false));
        assert_eq!(admit(&access, (false, true, false), None), Err(LoginError::Needed));
        assert_eq!(admit(&access, (false, false, true), None), Ok(false));
        access.remove(ANONYMOUS);
        assert_eq!(admit(&access, (true, true, true), None), Err(LoginError::Needed));
    }

    #[test]
    fn names_and_numbers_of_users_are_checked() {
        let check = |names: &[&str]| {
            let users = names.iter().map(|name| user(name, Rights::default())).collect();
            Access { users, ..Access::default() }.check()
        };
        assert_eq!(check(&["shop", "a.b@c-d_9"]), Ok(()));
        for name in ["", "with:colon", "café", "a b", &"x".repeat(USER_NAME_BYTES_MAX + 1)] {
            assert!(matches!(check(&[name]), Err(AccessError::BadName { .. })), "{name}");
        }
        assert_eq!(check(&["anonymous"]), Err(AccessError::Anonymous));
        assert!(matches!(check(&["a", "a"]), Err(AccessError::TwoOfAName { .. })));
        let many: Vec<String> = (0..=USERS_MAX).map(|number| number.to_string()).collect();
        let many: Vec<&str> = many.iter().map(String::as_str).collect();
        assert_eq!(check(&many), Err(AccessError::TooMany));
        assert_eq!(check(&many[1..]), Ok(()));
    }

    #[test]
    fn no_secret_is_printed() {
        let mut access = Access::closed();
        access.set(user("shop", Rights::default()));
        access.authorities.push(Authority { certificate: Bytes::new(), private_key: Bytes::from_static(b"secret") });
        let printed = format!("{access:?}");
        assert!(printed.contains("shop") && !printed.contains("secret") && !printed.contains("Hash(["), "{printed}");
    }
}
