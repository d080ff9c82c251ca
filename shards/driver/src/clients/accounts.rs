//! The accounts of a shard's users: what each has asked for, and whether its quota admits more.

use std::collections::BTreeMap;
use std::sync::Arc;

use rondo_protocol::access::{ANONYMOUS, Access, Principal};
use rondo_protocol::now::Instant;
use rondo_protocol::topology::Quotas;
use rondo_protocol::wire::quota::{QuotaDemand, QuotaRefusal, quota_id};
use rondo_protocol::wire::request::DataRequest;

use super::limiter::Limiter;
use super::limits::{ACCOUNTS_MAX, USERS_COUNTED_MAX};
use super::stats::usage::{Meter, Usage};
use crate::cluster::quotas::QuotaShares;

/// The index of a user's account. The default is that of the clients without a login.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(super) struct AccountIndex(u16);

#[derive(Debug)]
pub(super) struct Account {
    pub(super) name: Arc<str>,
    pub(super) meter: Meter,
    pub(super) limiter: Option<Box<Limiter>>,
    is_suspended: bool,
}

#[derive(Debug)]
pub(super) struct Accounts {
    /// In the order in which the users first connected or got a quota.
    all: Vec<Account>,
    access: Arc<Access>,
    /// Sorted by name.
    full_keyspaces: Vec<String>,
    has_quotas: bool,
}

impl Default for Accounts {
    fn default() -> Accounts {
        let all = vec![Account::new(ANONYMOUS, Meter::default())];
        Accounts { all, access: Arc::default(), full_keyspaces: Vec::new(), has_quotas: false }
    }
}

impl Account {
    fn new(name: &str, meter: Meter) -> Account {
        Account { name: name.into(), meter, limiter: None, is_suspended: false }
    }

    pub(super) fn is_suspended(&self) -> bool {
        self.is_suspended
    }

    /// The number of requests that the user may start now, or else why it may start none. `gets` are the unanswered gets
    /// ahead of them on their connection.
    pub(super) fn allowance(&mut self, gets: usize, now: Instant) -> Result<usize, QuotaRefusal> {
        match &mut self.limiter {
            _ if self.is_suspended => Err(QuotaRefusal::Suspended),
            Some(limiter) => limiter.allowance(gets, now),
            None => Ok(usize::MAX),
        }
    }
}

impl Accounts {
    /// Applies the users and quotas of a cluster with this many shards.
    pub(super) fn set_rules(&mut self, access: &Arc<Access>, (quotas, shards): (&Quotas, usize), now: Instant) {
        (self.access, self.has_quotas) = (Arc::clone(access), !quotas.is_empty());
        self.full_keyspaces.retain(|name| quotas.keyspaces.iter().any(|quota| quota.name == *name));
        for quota in &quotas.users {
            self.index_of_name(&quota.name);
        }
        for account in &mut self.all {
            let quota = quotas.user(&account.name);
            account.is_suspended = quota.is_some_and(|quota| quota.is_suspended);
            account.limiter = quota.filter(|quota| quota.limits_rate()).map(|quota| {
                let mut limiter =
                    account.limiter.take().unwrap_or_else(|| Limiter::new(account.meter.total, now).into());
                limiter.set_quota(quota, shards);
                limiter
            });
        }
    }

    pub(super) fn access(&self) -> &Access {
        &self.access
    }

    /// The account of `principal`. A user that this shard does not know yet counts as anonymous.
    pub(super) fn index_of(&mut self, principal: Principal) -> AccountIndex {
        let (Principal::User(id), access) = (principal, Arc::clone(&self.access)) else {
            return AccountIndex::default();
        };
        access.user_of(id).map_or_else(AccountIndex::default, |user| self.index_of_name(&user.name))
    }

    fn index_of_name(&mut self, name: &str) -> AccountIndex {
        let index = self.all.iter().position(|account| *account.name == *name).unwrap_or_else(|| {
            let is_unused =
                |account: &Account| *account.name != *ANONYMOUS && self.access.user(&account.name).is_none();
            match self.all.iter().rposition(is_unused).filter(|_| ACCOUNTS_MAX <= self.all.len()) {
                // The account keeps the counts of the removed user, so that no metric decreases.
                Some(index) => {
                    self.all[index] = Account::new(name, self.all[index].meter);
                    index
                }
                None => {
                    self.all.push(Account::new(name, Meter::default()));
                    self.all.len() - 1
                }
            }
        });
        AccountIndex(index as u16)
    }

    #[inline]
    pub(super) fn has_quotas(&self) -> bool {
        self.has_quotas
    }

    #[inline]
    pub(super) fn get(&self, index: AccountIndex) -> &Account {
        &self.all[usize::from(index.0)]
    }

    #[inline]
    pub(super) fn get_mut(&mut self, index: AccountIndex) -> &mut Account {
        &mut self.all[usize::from(index.0)]
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Account> {
        self.all.iter()
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Account> {
        self.all.iter_mut()
    }

    /// Checks a request against the suspension of its user and the size of its keyspace.
    pub(super) fn check(&self, index: AccountIndex, request: &DataRequest) -> Result<(), QuotaRefusal> {
        if self.get(index).is_suspended {
            return Err(QuotaRefusal::Suspended);
        }
        let is_full =
            self.full_keyspaces.binary_search_by(|name| name.as_bytes().cmp(request.key().keyspace())).is_ok();
        if is_full && request.may_add() { Err(QuotaRefusal::KeyspaceFull) } else { Ok(()) }
    }

    /// The demand of each user with a rate limit that has any. `waiting` has the account of each connection that waits
    /// for its quota.
    pub(super) fn take_demand(&mut self, waiting: &[AccountIndex], now: Instant) -> BTreeMap<u64, QuotaDemand> {
        let demand = |(index, account): (u16, &mut Account)| {
            let limiter = account.limiter.as_mut()?;
            let waiting = waiting.iter().filter(|waiter| waiter.0 == index).count();
            Some((quota_id(&account.name), limiter.take_demand(account.meter.total, waiting, now)))
        };
        (0..).zip(&mut self.all).filter_map(demand).filter(|(_, demand)| *demand != [0; 2]).collect()
    }

    pub(super) fn set_shares(&mut self, shares: QuotaShares, now: Instant) {
        for Account { name, limiter, .. } in &mut self.all {
            let Some(limiter) = limiter else { continue };
            limiter.set_share(shares.users.get(&quota_id(name)).copied().unwrap_or_default(), now);
        }
        self.full_keyspaces = shares.full_keyspaces;
        self.full_keyspaces.sort_unstable();
    }

    /// The totals for the metrics: the first [`USERS_COUNTED_MAX`] accounts, and all others as `(other)`, which is not a
    /// valid user name.
    pub(super) fn totals(&self) -> Vec<(Arc<str>, Usage)> {
        let (first, rest) = self.all.split_at(self.all.len().min(USERS_COUNTED_MAX));
        let others = rest.iter().map(|account| account.meter.total).reduce(Usage::and);
        let first = first.iter().map(|account| (Arc::clone(&account.name), account.meter.total));
        first.chain(others.map(|usage| ("(other)".into(), usage))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn users_that_come_and_go_leave_the_accounts_and_the_series_bounded() {
        let mut accounts = Accounts::default();
        for number in 0..3 * ACCOUNTS_MAX {
            let index = accounts.index_of_name(&format!("user-{number}"));
            accounts.get_mut(index).meter.total.requests += 1;
        }
        let totals = accounts.totals();
        assert_eq!((accounts.all.len(), totals.len()), (ACCOUNTS_MAX, USERS_COUNTED_MAX + 1));
        assert_eq!(totals.iter().map(|(_, usage)| usage.requests).sum::<u64>(), 3 * ACCOUNTS_MAX as u64);
    }
}
