//! The users that a standby has suspended by itself.
//!
//! A standby takes users and quotas from its primary, so it learns of no removal while its link is down. Its own
//! suspensions are an option, which the primary's settings do not replace. They last until the user is resumed at this
//! cluster or removed, also across a change of the roles.

use super::{Quotas, Topology, TopologyChange, TopologyOptions, UserQuota};
use crate::access::ANONYMOUS;

impl Topology {
    pub fn is_suspended_here(&self, user: &str) -> bool {
        self.options.suspended_users.iter().flatten().any(|name| name == user)
    }

    /// The change that suspends or resumes `user` at this cluster alone. `None` if it would change nothing.
    pub fn own_suspension(&self, user: &str, is_suspended: bool) -> Option<TopologyChange> {
        if self.is_suspended_here(user) == is_suspended {
            return None;
        }
        let mut names = self.options.suspended_users.clone().unwrap_or_default();
        names.retain(|name| name != user);
        names.extend(is_suspended.then(|| user.to_owned()));
        names.sort_unstable();
        let suspended_users = Some(names).filter(|names| !names.is_empty());
        let wanted = TopologyOptions { suspended_users, ..self.options.clone() };
        Some(TopologyChange::SetOptions { known: self.options.clone(), wanted })
    }

    /// The quotas, together with this cluster's own suspensions.
    pub fn quotas_in_force(&self) -> Quotas {
        let mut quotas = self.quotas.clone();
        for name in self.options.suspended_users.iter().flatten() {
            let index = quotas.users.binary_search_by(|known| known.name.cmp(name)).unwrap_or_else(|index| {
                quotas.users.insert(index, UserQuota { name: name.clone(), ..UserQuota::default() });
                index
            });
            quotas.users[index].is_suspended = true;
        }
        quotas
    }

    pub(super) fn remove_unowned_suspensions(&mut self) {
        let Some(names) = &mut self.options.suspended_users else { return };
        names.retain(|name| name == ANONYMOUS || self.access.user(name).is_some());
        self.options.suspended_users.take_if(|names| names.is_empty());
    }
}
