//! The role of a cluster among the *sites*, the clusters that hold the same data.
//!
//! One site is the primary and takes the writes. The others are standbys, and copy them ([`crate::standby`]). The role
//! is part of each cluster's own topology, so the keepers agree on it as on any other change.
//!
//! | Role | Takes writes | Ends |
//! |---|---|---|
//! | [`SiteRole::Primary`] | yes | when a standby asks for a switch, a later term begins, or an operator fences the cluster |
//! | [`SiteRole::Paused`] | no | with a handover to that standby, or after a few seconds without one |
//! | [`SiteRole::Fenced`] | no | when the operator makes the cluster a standby, or gives that up |
//! | [`SiteRole::Standby`] | no | with a planned *switch*, or with a *promotion* after the loss of the primary |
//!
//! This file has the types, and `history.rs` the terms. `site_changes.rs` has the drawing of the transitions and applies them, and `mirror.rs`
//! makes a cluster a standby and copies the primary's settings.

use core::fmt;
use core::time::Duration;

use super::history::{KnownSite, SiteHistory, Term};
use crate::causality::Hlc;
use crate::encoding::{fields, kinds, optional};
use crate::limits::RECOVERY_EPOCHS;
use crate::planted::{Planted, is_planted};
use crate::standby::RingCoverage;
use crate::standby::limits::{STANDBYS_MAX, SWITCH_WITHIN};
use crate::wire::site_fields::FeedHandover;

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Site {
    /// The number of times that the data has changed its primary. A standby has the term of its primary.
    pub term: u16,
    /// Added to the epoch in the ballots of registers. A standby keeps it above all ballots that it may copy.
    pub ballot_base: u64,
    pub role: SiteRole,
    /// Includes the released standbys (`enrolments.rs`).
    pub standbys: Vec<Enrolment>,
    /// For each keyspace, an ID that differs from that of any earlier keyspace of its name. A standby recognises by
    /// it that a keyspace was dropped and created again. Sorted by name, and kept from the first link on.
    pub keyspace_ids: Vec<(String, u64)>,
    /// The writes of this term have later times.
    pub writes_from: Hlc,
    /// Set if this term began without the former primary.
    pub promotion: Option<Promotion>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum SiteRole {
    #[default]
    Primary,
    /// The primary takes no writes for a moment, so that a standby can catch up.
    Paused(SitePause),
    /// The cluster takes no writes, because an operator is about to make it a standby.
    Fenced,
    Standby(Box<PrimaryLink>),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SitePause {
    pub standby: u64,
    /// The epoch in which the pause began.
    pub since: u64,
}

/// A standby, as its primary knows it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Enrolment {
    pub cluster_id: u64,
    /// The client address of one of its nodes, for operators.
    pub address: String,
    /// How long the standby may delay a sweep.
    pub hold_seconds: u32,
    /// The primary's epoch up to which the standby has saved its cursors. It is above all epochs after a [`Release`].
    pub confirmed: u64,
    /// The ID of the last switch that has paused the primary or was cancelled.
    pub last_switch: u64,
}

/// Why a primary keeps no tombstones for a standby.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Release {
    /// The standby has delayed a sweep for too long.
    Lost = 1,
    /// The standby was promoted, so this cluster is a former primary.
    TookOver = 2,
    Forgotten = 3,
}

/// A primary, as its standby knows it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PrimaryLink {
    pub cluster_id: u64,
    /// The client addresses that the operator has given. They replace those that their nodes advertise.
    pub addresses: Vec<String>,
    /// Advertised addresses, in case none of the given ones answers after a restart.
    pub learnt: Vec<String>,
    pub login: LinkLogin,
    /// The followed keyspaces; empty for all.
    pub keyspaces: Vec<String>,
    pub hold_seconds: u32,
    /// The standby's epoch in which the link was made. It identifies the link.
    pub since: u64,
    /// The primary's epoch from which keyspaces, users and quotas were last taken.
    pub mirrored: u64,
    /// The last checkpoint.
    pub coverage: RingCoverage,
    pub stage: LinkStage,
    /// True if most replicas of some keys were declared lost. The cursors then claim objects that no replica may have.
    /// Setting them back would not help, because the primary may have purged a lost tombstone.
    pub has_lost_copies: bool,
}

/// `USER:PASSWORD` at the other site, or nothing for an anonymous link.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct LinkLogin(pub String);

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LinkStage {
    Following,
    Switching(SwitchRequest),
    /// A promotion has begun, and nothing more is copied.
    Halted,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SwitchRequest {
    /// The standby's epoch in which the switch was requested.
    pub id: u64,
    /// The switch is cancelled unless the primary has paused by this time.
    pub until: Hlc,
    /// The addresses at which the former primary will reach this cluster.
    pub addresses: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Promotion {
    /// The ID of the former primary, or 0 if this cluster has become a separate copy and has replaced none.
    pub former: u64,
    /// Writes that the former primary acknowledged from this time on may be missing. 0 if the copy was incomplete.
    pub as_of: Hlc,
}

/// A change that a standby asks of its primary.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LinkRequest {
    /// Adds the standby, or confirms a later epoch.
    Enrol(Enrolment),
    /// Stops the writes for a switch. Holds the standby's cluster ID and [`SwitchRequest::id`].
    Pause((u64, u64)),
    /// Makes sure that this switch causes no pause any more. Holds the same IDs.
    Cancel((u64, u64)),
    /// Makes the paused primary a standby of the sender.
    HandOver(Box<HandOver>),
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HandOver {
    pub pause: SitePause,
    /// Not before any time in the primary's objects.
    pub writes_from: Hlc,
    /// The link with which the former primary follows the new one.
    pub link: PrimaryLink,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SiteChange {
    LinkRequest(LinkRequest),
    /// Makes sweeps stop waiting for a standby.
    Release {
        cluster_id: u64,
        release: Release,
    },
    /// Ends this pause without a handover.
    Resume(SitePause),
    Fence,
    /// Ends a fence, unless a later term has begun.
    Unfence,
    /// Stores the history that was made in `epoch`.
    Remember {
        epoch: u64,
        history: Box<SiteHistory>,
    },
    /// Fences the primary of `term`, because `successor` has reported a later one.
    Yield {
        term: u16,
        successor: KnownSite,
    },
    /// Drops a site from the standbys and from the history, if the epoch still is `epoch`.
    Forget {
        epoch: u64,
        cluster_id: u64,
    },
    /// Makes a cluster that is no standby, and has the term `after`, the primary of `term`.
    BeginTerm {
        after: u16,
        term: Term,
    },
    /// Sets [`Site::writes_from`] back, because a wrong clock has put it into the future.
    RetractStart {
        term: u16,
        time: Hlc,
    },
    /// Replaces the addresses and the login of the link with the cluster `cluster_id`.
    Readdress {
        cluster_id: u64,
        addresses: Vec<String>,
        login: LinkLogin,
    },
    /// Saves the cursors. `since` identifies the link, here and in `Halt` and `TakeOver`.
    Checkpoint {
        since: u64,
        coverage: RingCoverage,
        learnt: Vec<String>,
    },
    /// Begins a switch at the standby.
    AskSwitch {
        until: Hlc,
        addresses: Vec<String>,
    },
    /// Gives up the switch `id`, which the primary has cancelled or resumed from.
    EndSwitch {
        id: u64,
    },
    /// Begins a promotion, unless the link differs from the one that the operator has checked.
    Halt {
        since: u64,
        has_lost_copies: bool,
    },
    /// Makes the standby the primary.
    TakeOver {
        since: u64,
        writes_from: Hlc,
        succession: Succession,
    },
}

/// The way in which a standby becomes the primary.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Succession {
    /// The primary has handed over, and is the standby `former`.
    Switch { former: Enrolment, feeds: FeedHandover },
    /// The new term gets at least the number `term`.
    Promotion { promotion: Promotion, term: u16, is_detached: bool },
}

/// Why the role of a cluster does not allow a change. Nothing has changed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum SiteError {
    #[error("the change is made already, or a later one has replaced it")]
    Obsolete,
    #[error("this cluster is a standby, and follows its primary at {primary}: make the change there")]
    IsStandby { primary: String },
    #[error("this cluster is not a standby; `rondo standby status` shows its role")]
    NoStandby,
    #[error("this cluster takes no writes while its role changes; `rondo standby status` shows its role")]
    NotWritable,
    #[error("a cluster cannot follow itself: give an address of the other cluster")]
    Itself,
    #[error(
        "that cluster follows this one, and both would wait for each other: `rondo standby switch` there exchanges the roles"
    )]
    Circle,
    #[error("that cluster is not a primary, and a standby has no standbys: follow the cluster that takes the writes")]
    NoPrimary,
    #[error(
        "the standby at {address} follows this cluster, and a standby has no standbys: end that with `rondo standby forget`"
    )]
    HasStandbys { address: String },
    #[error("a cluster can have at most {STANDBYS_MAX} standbys: remove one with `rondo standby forget`")]
    TooManyStandbys,
    #[error("there is no such standby; `rondo standby status` lists them")]
    UnknownStandby,
    #[error(
        "the primary has stopped waiting for this standby, and has purged deletes that it has not seen: copy again \
         with `rondo standby follow --discard`"
    )]
    Expired,
    #[error(
        "this standby has lost most replicas of some keys, and may lack writes of any age: copy again with `rondo \
         standby follow --discard`"
    )]
    LostCopies,
    #[error("an operator has forgotten this standby at the primary: repeat `rondo standby follow` to go on")]
    Forgotten,
    #[error(
        "the standby at {address} has taken over, and both clusters would take writes: run `rondo standby rejoin \
         {address}` here. If that cluster is gone, or is meant to be a separate one, pass --even-if-alive"
    )]
    Replaced { address: String },
    #[error(
        "the primary still answers at {answer}, and both clusters would take writes: use `rondo standby switch`, which \
         loses nothing, `rondo standby detach` for a drill, or pass --even-if-alive"
    )]
    PrimaryAnswers { answer: String },
    #[error(
        "the site at {address} has taken over, and both clusters would take writes: run `rondo standby rejoin \
         {address}` here, or pass --even-if-alive to replace it"
    )]
    SuccessorAnswers { address: String },
    #[error(
        "the first copy has not ended, so keys of any age are missing: pass --even-if-incomplete to take over anyway"
    )]
    Incomplete,
    #[error("{}, or pass --even-if-incomplete to take over anyway", SiteError::LostCopies)]
    IncompleteByLoss,
    #[error("this cluster is the primary, and its programs would leave it: run `rondo standby detach` at a standby")]
    OnlyPrimary,
    #[error("this cluster has replaced that one: give the command there, with an address of this one")]
    HasReplaced,
    #[error("this cluster follows that one already")]
    Follows,
    #[error("that cluster has not taken over from this one: use `rondo standby follow`")]
    NoSuccessor,
    #[error(
        "that cluster is a separate copy, and has not taken over from this one: give the command there, with an address \
         of the primary"
    )]
    SeparateCopy,
    #[error("a standby has not copied the last sweep yet")]
    AwaitsStandby,
    #[error(
        "this standby follows only some keyspaces, so a switch would lose the others: `rondo standby detach` makes it a separate cluster"
    )]
    Partial,
    #[error("the first copy has not ended; `rondo standby status` shows how far it is")]
    Copying,
    #[error("a switch or a promotion is in progress; `rondo standby status` shows it")]
    InProgress,
    #[error("this standby has just lost or discarded its copy: check `rondo standby status`, and repeat the command")]
    CopyChanged,
    #[error("the members have no TLS keys yet, so they cannot take the users of the primary: try again")]
    NoKeys,
}

fields!(Site: term, ballot_base, role, standbys, keyspace_ids, writes_from, promotion);
kinds!(SiteRole: Primary = 1, Paused(pause) = 2, Fenced = 3, Standby(link) = 4);
fields!(SitePause: standby, since);
fields!(Enrolment: cluster_id, address, hold_seconds, confirmed, last_switch);
fields!(
    PrimaryLink: cluster_id, addresses, learnt, login, keyspaces, hold_seconds, since, mirrored, coverage, stage,
    has_lost_copies
);
crate::encoding::newtypes!(LinkLogin);
kinds!(LinkStage: Following = 1, Switching(request) = 2, Halted = 3);
fields!(SwitchRequest: id, until, addresses);
fields!(Promotion: former, as_of);
optional!(Promotion);
kinds!(LinkRequest: Enrol(enrolment) = 1, Pause(switch) = 2, Cancel(switch) = 3, HandOver(handover) = 4);
fields!(HandOver: pause, writes_from, link);

impl Site {
    /// False if the cluster has never had a link, so that all versions of rondo can read its topology.
    pub fn is_used(&self) -> bool {
        *self != Site::default()
    }

    pub fn link(&self) -> Option<&PrimaryLink> {
        match &self.role {
            SiteRole::Standby(link) => Some(link),
            SiteRole::Primary | SiteRole::Paused(_) | SiteRole::Fenced => None,
        }
    }

    pub fn is_linked_with(&self, cluster_id: u64) -> bool {
        self.standby(cluster_id).is_some() || self.link().is_some_and(|link| link.cluster_id == cluster_id)
    }

    /// True if the cluster takes writes, or will do so again by itself.
    #[inline]
    pub fn is_primary(&self) -> bool {
        matches!(self.role, SiteRole::Primary | SiteRole::Paused(_))
    }

    /// The time from which the cluster takes writes, which never comes unless it is the primary.
    pub fn writable_from(&self) -> Hlc {
        if self.role == SiteRole::Primary { self.writes_from } else { Hlc(u64::MAX) }
    }

    /// True during the first copy, when a key may be absent because it has not arrived.
    pub fn is_copying(&self) -> bool {
        self.link().is_some_and(|link| link.coverage.as_of() == Hlc(0))
    }

    /// False for a standby that may lack keys of any age. Its backup would count as good, and restore too little.
    pub fn may_be_backed_up(&self) -> bool {
        let has_lost_copies = self.link().is_some_and(|link| link.has_lost_copies);
        if is_planted(Planted::IncompleteCopyBackedUp) {
            return true;
        }
        !self.is_copying() && !has_lost_copies
    }

    /// The number that stands for this cluster's `epoch` in ballots. It is higher than all numbers of earlier terms.
    pub fn ballot_epoch(&self, epoch: u64) -> u64 {
        self.ballot_base.saturating_add(epoch)
    }

    /// A base above the ballots of `epoch`, and of all later epochs up to the second recovery. A replica may store the
    /// ballots of a recovery before it knows that epoch.
    ///
    /// For example, with base 0 and epoch 70 the result is 2 * [`RECOVERY_EPOCHS`]. A recovery of this cluster
    /// continues at the epoch 1 * `RECOVERY_EPOCHS`, so its ballots are still lower.
    pub(super) fn next_ballot_base(&self, epoch: u64) -> u64 {
        (self.ballot_epoch(epoch) / RECOVERY_EPOCHS + 2).saturating_mul(RECOVERY_EPOCHS)
    }

    /// The standbys that have not copied the sweep of `epoch`. The next sweep waits for them.
    pub fn unconfirmed(&self, epoch: u64) -> impl Iterator<Item = &Enrolment> {
        self.standbys.iter().filter(move |standby| standby.confirmed < epoch)
    }

    /// A copy without the login of the link.
    #[must_use]
    pub fn without_login(&self) -> Site {
        let mut site = self.clone();
        if let SiteRole::Standby(link) = &mut site.role {
            link.login = LinkLogin::default();
        }
        site
    }
}

impl Promotion {
    pub fn is_separation(&self) -> bool {
        self.former == 0
    }
}

impl SwitchRequest {
    /// True if the switch has waited long enough at the time `wall`. A limit far ahead comes from a wrong clock.
    pub fn is_overdue(&self, wall: Hlc) -> bool {
        self.until <= wall || wall.plus(2 * SWITCH_WITHIN) < self.until
    }
}

impl Enrolment {
    pub fn hold(&self) -> Duration {
        Duration::from_secs(self.hold_seconds.into())
    }
}

impl PrimaryLink {
    pub fn follows(&self, keyspace: &str) -> bool {
        self.keyspaces.is_empty() || self.keyspaces.iter().any(|name| name == keyspace)
    }

    /// The time before which the standby has all writes, given that its members report `reached`. 0 if there is none.
    pub fn as_of(&self, reached: impl IntoIterator<Item = Hlc>) -> Hlc {
        if self.has_lost_copies { Hlc(0) } else { reached.into_iter().fold(self.coverage.as_of(), Hlc::max) }
    }

    /// The change that begins a promotion of the copy that this link describes.
    pub fn halt(&self) -> SiteChange {
        SiteChange::Halt { since: self.since, has_lost_copies: self.has_lost_copies }
    }

    /// The primary's addresses, for messages.
    pub fn name(&self) -> String {
        self.addresses.join(",")
    }
}

impl fmt::Debug for LinkLogin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("LinkLogin(…)")
    }
}
