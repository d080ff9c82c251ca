//! The rights of a standby at its primary: what it may ask, and what it learns.
//!
//! | | `--copy KEYSPACE,…` | `--copy '*'` | `--standby`, admins |
//! |---|---|---|---|
//! | keys | of these keyspaces | all | all |
//! | users, with the hashes of their passwords | those of these keyspaces, admins and monitors | all | all |
//! | the private keys of the authorities | no | no | yes |
//! | a switch | no | once, if an admin has allowed it | yes |
//!
//! The key of an authority lets its holder pose as a node and collect passwords. So a standby that only copies signs
//! with an authority of its own, and keeps the primary's as a *foreign* one, without a key. After a switch the former
//! primary must trust the standby's authority, so the admin who allows the switch also names that authority.
//!
//! A description always has all keyspaces, whose names each user may see anyway. A standby would drop one that is left
//! out. For the same reason a pull beyond the right is refused, and never answered with fewer keys.

use super::{PullQuery, PullSelection, StandbyRequest};
use crate::access::{ALL_KEYSPACES, Access, Authority, GuardedAction, Principal, Rights, User};
use crate::topology::Topology;
use crate::topology::site::{LinkLogin, LinkRequest};

/// The rights of one user as a standby.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LinkRight<'a> {
    Nothing,
    /// The user has [`Rights::copies`].
    Copy(&'a User),
    FullTrust,
}

/// Why the user of a link may not make a request. Nothing has changed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum LinkRightError {
    #[error(
        "a standby needs a user with the right --copy or --standby: run `rondo user create NAME --copy '*'` at the \
         primary, and give that user to `rondo standby follow`"
    )]
    NoRight,
    #[error(
        "this user may not copy all keyspaces: name its keyspaces with `rondo standby follow --keyspace`, or give it \
         --copy '*' at the primary"
    )]
    NotAll,
    #[error(
        "this user may not copy the keyspace {name}: add that to its right --copy with `rondo user set` at the primary"
    )]
    Keyspace { name: String },
    #[error(
        "a switch needs an admin of the primary, because {user} may only copy: run `rondo standby allow-switch {user} \
         --ca FILE` there, with the file that `rondo cluster ca` prints at the standby"
    )]
    Switch { user: String },
}

impl<'a> LinkRight<'a> {
    pub fn of(access: &'a Access, principal: Principal) -> LinkRight<'a> {
        if access.allows(principal, GuardedAction::Follow) {
            return LinkRight::FullTrust;
        }
        let Principal::User(id) = principal else { return LinkRight::Nothing };
        access.user_of(id).filter(|user| !user.rights.copies.is_empty()).map_or(LinkRight::Nothing, LinkRight::Copy)
    }

    /// The right of the user that `login` names. The password is not checked.
    pub fn of_login(access: &'a Access, login: &LinkLogin) -> LinkRight<'a> {
        let Some(name) = login.user() else { return LinkRight::of(access, Principal::Anonymous) };
        access.user(name).map_or(LinkRight::Nothing, |user| LinkRight::of(access, Principal::User(user.id())))
    }

    /// Checks `request` at a cluster that has the keyspaces for which `exists` is true. A pull names only keyspaces of
    /// the right afterwards.
    ///
    /// # Errors
    /// The request goes beyond the right.
    pub fn admit(self, request: &mut StandbyRequest, exists: impl Fn(&str) -> bool) -> Result<(), LinkRightError> {
        match (self, request) {
            (LinkRight::Nothing, _) => Err(LinkRightError::NoRight),
            (LinkRight::FullTrust, _) => Ok(()),
            (LinkRight::Copy(user), StandbyRequest::Pull(query)) => self.admit_pull(user, query, exists),
            (LinkRight::Copy(_), StandbyRequest::Describe(query)) => match &query.link_request {
                None | Some(LinkRequest::Enrol(_)) => Ok(()),
                // A cancellation with a high ID would prevent all later switches of another standby.
                Some(LinkRequest::Pause(_) | LinkRequest::Cancel(_) | LinkRequest::HandOver(_)) => self.check_switch(),
            },
        }
    }

    fn admit_pull(
        self,
        user: &User,
        query: &mut PullQuery,
        exists: impl Fn(&str) -> bool,
    ) -> Result<(), LinkRightError> {
        if user.rights.copies_all() {
            return Ok(());
        }
        // A probe selects nothing, and names no keyspace.
        if query.keyspaces.is_empty() && query.selection == PullSelection::Prefixes(Vec::new()) {
            query.keyspaces.clone_from(&user.rights.copies);
        }
        // A right ends with its keyspace, while the link goes on naming it. An empty list would select all keyspaces.
        if query.keyspaces.iter().any(|name| user.rights.may_copy(name)) {
            query.keyspaces.retain(|name| user.rights.may_copy(name) || exists(name));
        }
        self.check_keyspaces(&query.keyspaces)
    }

    /// Checks that the user may copy `keyspaces`, or all keyspaces if the list is empty.
    ///
    /// # Errors
    /// The right lacks one of them.
    pub fn check_keyspaces(self, keyspaces: &[String]) -> Result<(), LinkRightError> {
        match self {
            LinkRight::Nothing => Err(LinkRightError::NoRight),
            LinkRight::FullTrust => Ok(()),
            LinkRight::Copy(user) if keyspaces.is_empty() && !user.rights.copies_all() => Err(LinkRightError::NotAll),
            LinkRight::Copy(user) => match keyspaces.iter().find(|name| !user.rights.may_copy(name)) {
                Some(name) => Err(LinkRightError::Keyspace { name: name.clone() }),
                None => Ok(()),
            },
        }
    }

    /// # Errors
    /// The user may not take over the primary's role.
    pub fn check_switch(self) -> Result<(), LinkRightError> {
        self.check_keyspaces(&[])?;
        match self {
            LinkRight::Copy(user) if !user.rights.may_switch => Err(LinkRightError::Switch { user: user.name.clone() }),
            LinkRight::Nothing | LinkRight::Copy(_) | LinkRight::FullTrust => Ok(()),
        }
    }

    /// Removes from the topology of a description what the user must not learn.
    pub fn restrict(self, topology: &mut Topology) {
        let access = &mut topology.access;
        // A standby that may switch checks that the primary trusts its authority.
        let keeps_foreign = matches!(self, LinkRight::Copy(user) if user.rights.may_switch);
        access.authorities.retain(|authority| keeps_foreign || !authority.is_foreign());
        match self {
            LinkRight::FullTrust => return,
            LinkRight::Nothing => access.users.clear(),
            LinkRight::Copy(user) if user.rights.copies_all() => {}
            LinkRight::Copy(User { rights, .. }) => access.users.retain_mut(|other| {
                other.rights.retain_keyspaces(|name| rights.may_copy(name));
                other.rights != Rights::default()
            }),
        }
        access
            .authorities
            .iter_mut()
            .for_each(|authority| *authority = Authority::foreign(authority.certificate.clone()));
        topology.remove_unowned_quotas();
    }
}

impl Rights {
    pub fn copies_all(&self) -> bool {
        self.copies.iter().any(|name| name == ALL_KEYSPACES)
    }

    fn may_copy(&self, keyspace: &str) -> bool {
        self.copies_all() || self.copies.iter().any(|name| name == keyspace)
    }
}

impl LinkLogin {
    /// `None` for an anonymous link.
    pub fn user(&self) -> Option<&str> {
        self.0.split_once(':').map(|(user, _)| user)
    }
}

impl Access {
    /// The settings of this standby after it has taken those of `primary`. `None` if the primary has kept the keys of
    /// its authorities, and the standby has no authority of its own.
    pub fn following(&self, primary: &Access) -> Option<Access> {
        if !primary.has_foreign_authority() {
            return Some(primary.clone());
        }
        self.own_authorities().next()?;
        let mut access = Access { authorities: self.authorities.clone(), ..primary.clone() };
        access.set_foreign_authorities(primary.authorities.iter().map(|authority| authority.certificate.clone()));
        Some(access)
    }

    /// True if a standby may change its settings from these to `wanted`. The authorities are its own while it lacks the
    /// keys of the primary's.
    pub(crate) fn is_own_change(&self, wanted: &Access) -> bool {
        let has_same_users = self.users == wanted.users && self.allows_anonymous == wanted.allows_anonymous;
        has_same_users && (self.authorities == wanted.authorities || wanted.has_foreign_authority())
    }

    /// Withdraws the consent to a switch from all users.
    pub fn disallow_switches(&mut self) {
        self.users.iter_mut().for_each(|user| user.rights.may_switch = false);
    }
}

#[cfg(test)]
mod tests;
