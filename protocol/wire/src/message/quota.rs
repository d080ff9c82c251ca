//! Quotas on the wire: the refusals that clients receive, and the reports that nodes exchange.

use core::time::Duration;

use super::reply::{DataReply, Refusal};
use crate::encoding::fields;

/// A refusal because of a quota.
///
/// Released clients close a connection that brings an unknown refusal code, and released programs match on all
/// [`Refusal`]s. So a quota uses known codes, with delays that no other refusal has.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum QuotaRefusal {
    /// The user has exceeded a rate. `after` is between [`QuotaRefusal::DELAY_MIN`] and [`QuotaRefusal::DELAY_MAX`].
    Rate {
        after: Duration,
    },
    Suspended,
    KeyspaceFull,
}

impl QuotaRefusal {
    pub const DELAY_MIN: Duration = Duration::from_millis(50);
    pub const DELAY_MAX: Duration = Duration::from_secs(1);
    /// The delay of a refusal that lasts until an operator or a delete ends it. It exceeds the default timeout, so a
    /// client reports the refusal instead of retrying.
    const DELAY_LASTING: Duration = Duration::from_secs(10);

    /// Recognises a refusal because of a quota.
    #[inline]
    pub fn of(refusal: Refusal, retry_after: Option<Duration>) -> Option<QuotaRefusal> {
        match (refusal, retry_after?) {
            (Refusal::Busy, QuotaRefusal::DELAY_LASTING) => Some(QuotaRefusal::Suspended),
            (Refusal::Busy, after) if QuotaRefusal::DELAY_MIN <= after => Some(QuotaRefusal::Rate { after }),
            (Refusal::DiskFull, QuotaRefusal::DELAY_LASTING) => Some(QuotaRefusal::KeyspaceFull),
            _ => None,
        }
    }

    #[inline]
    pub fn in_reply(reply: &DataReply) -> Option<QuotaRefusal> {
        let DataReply::Refused { refusal, retry_after } = reply else { return None };
        QuotaRefusal::of(*refusal, *retry_after)
    }

    pub fn reply(self) -> DataReply {
        let (refusal, after) = match self {
            QuotaRefusal::Rate { after } => (Refusal::Busy, after),
            QuotaRefusal::Suspended => (Refusal::Busy, QuotaRefusal::DELAY_LASTING),
            QuotaRefusal::KeyspaceFull => (Refusal::DiskFull, QuotaRefusal::DELAY_LASTING),
        };
        DataReply::Refused { refusal, retry_after: Some(after) }
    }

    /// The reason and the remedy, for people.
    pub fn message(self) -> &'static str {
        match self {
            QuotaRefusal::Rate { .. } => "the user has exceeded its quota, which `rondo quota list` shows; try later",
            QuotaRefusal::Suspended => "the user is suspended; an admin ends that with `rondo user resume`",
            QuotaRefusal::KeyspaceFull => {
                "the keyspace has reached its quota and accepts only deletes; `rondo quota list` shows the limit"
            }
        }
    }
}

const _: () = assert!(crate::limits::BUSY_RETRY_AFTER.as_nanos() < QuotaRefusal::DELAY_MIN.as_nanos());

/// Identifies a user or a keyspace in a [`QuotaReport`].
pub fn quota_id(name: &str) -> u64 {
    xxhash_rust::xxh3::xxh3_64(name.as_bytes())
}

/// One node's measurements of the users and keyspaces that have quotas.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct QuotaReport {
    /// The users that have sent requests to the node in the last seconds.
    pub users: Vec<UserDemand>,
    /// The [`quota_id`] of each keyspace that the node stores, and its size as estimated from the node's part.
    pub keyspaces: Vec<(u64, u64)>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct UserDemand {
    /// The user's [`quota_id`].
    pub user: u64,
    /// The demand at the sender.
    pub own: QuotaDemand,
    /// The sum of the demands at the sender and at all nodes whose reports it receives.
    pub seen: QuotaDemand,
}

/// The rate that a user asks for, including refused requests: thousandths of requests, and of bytes, a second.
pub type QuotaDemand = [u64; 2];

fields!(QuotaReport: users, keyspaces);
fields!(UserDemand: user, own, seen);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_of_quotas_differ_from_each_other_and_from_all_others() {
        let rates = [QuotaRefusal::DELAY_MIN, QuotaRefusal::DELAY_MAX].map(|after| QuotaRefusal::Rate { after });
        for refusal in rates.into_iter().chain([QuotaRefusal::Suspended, QuotaRefusal::KeyspaceFull]) {
            assert_eq!(QuotaRefusal::in_reply(&refusal.reply()), Some(refusal));
        }
        for refusal in Refusal::ALL {
            assert_eq!(QuotaRefusal::of(refusal, None), None);
            assert_eq!(QuotaRefusal::of(refusal, Some(crate::limits::BUSY_RETRY_AFTER)), None);
        }
    }
}
