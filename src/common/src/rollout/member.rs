//! Judges whether a member is worse after its restart than before.

use std::collections::BTreeSet;

use rondo_protocol::trouble::Trouble;

use super::RolloutOptions;
use crate::admin_api::restart::{HAS_TROUBLE, PlannedMember, RestartReadiness};

/// The word with which an operator accepts a member that the command cannot use as a client.
pub const CLIENTS_FAIL: &str = "clients-fail";

/// Each restart causes these troubles, or a quota does. A step waits for those that weaken a quorum.
const EXPECTED: [Trouble; 7] = [
    Trouble::Behind,
    Trouble::NoQuorum,
    Trouble::NonVoting,
    Trouble::OutOfReach,
    Trouble::Stopping,
    Trouble::KeyspaceFull,
    Trouble::Throttled,
];
/// A busy machine has these troubles for some seconds.
const OF_LOAD: [Trouble; 5] =
    [Trouble::ShardSilent, Trouble::DiskSlow, Trouble::Overloaded, Trouble::RequestsFail, Trouble::HintsOverdue];

/// How far a client gets at a member's advertised address, from worst to best.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum ClientAccess {
    /// No node answers there, or another one.
    Fails,
    /// A node refuses the client, as it does without a login.
    Refused,
    Served,
}

/// The result of connecting to a member as a client.
#[derive(Clone, Debug)]
pub struct ClientProbe {
    pub address: String,
    pub access: ClientAccess,
    /// Empty if the client is served.
    pub error: String,
}

pub(super) enum MemberHealth {
    /// The member has not restarted, or is as well as before.
    Well,
    /// The member must be probed at this address.
    Unprobed(String),
    /// The symptom is harm if it lasts. The member must be probed again if there is an address.
    Suspect {
        symptom: String,
        address: Option<String>,
    },
    Harmed(String),
}

pub(super) struct RolloutMember {
    /// The start ID of the process to replace; `None` if an earlier run has replaced it.
    pub(super) planned_start: Option<u64>,
    pub(super) installation: Option<u64>,
    /// The first other start ID.
    new_start: Option<u64>,
    pub(super) may_be_stopping: bool,
    /// True if this run has restarted and watched it.
    has_passed_watch: bool,
    /// True if the member may keep the troubles that it has before its restart.
    accepts_faults: bool,
    /// `None` until it has reported them.
    earlier_troubles: Option<BTreeSet<String>>,
    pub(super) needed_access: ClientAccess,
    /// The last probe of the new process.
    pub(super) probe: Option<ClientProbe>,
    pub(super) symptom_since: Option<std::time::Duration>,
}

impl RolloutMember {
    pub(super) fn new(
        planned: Option<&PlannedMember>,
        accepts_faults: bool,
        needed_access: ClientAccess,
    ) -> RolloutMember {
        RolloutMember {
            planned_start: planned.map(|member| member.start_id),
            installation: planned.map(|member| member.installation),
            new_start: None,
            may_be_stopping: false,
            has_passed_watch: false,
            accepts_faults,
            earlier_troubles: (!accepts_faults).then(BTreeSet::new),
            needed_access,
            probe: None,
            symptom_since: None,
        }
    }

    pub(super) fn has_restarted(&self) -> bool {
        self.planned_start.is_none() || self.new_start.is_some()
    }

    /// A watch has ended.
    pub(super) fn note_watch(&mut self) {
        self.has_passed_watch = self.planned_start.is_some() && self.new_start.is_some();
    }

    /// True if this member has passed a watch in which it would have shown each fault that counts for `other`.
    pub(super) fn proves_for(&self, other: &RolloutMember) -> bool {
        let is_shared = |word: &String| other.earlier_troubles.as_ref().is_none_or(|troubles| troubles.contains(word));
        let mut troubles = self.earlier_troubles.iter().flatten().filter(|word| !is_among(word, &EXPECTED));
        let is_as_strict = other.needed_access <= self.needed_access && troubles.all(is_shared);
        self.has_passed_watch && is_as_strict
    }

    /// Returns true if this is the first answer of the new process.
    pub(super) fn note_return(&mut self, readiness: &RestartReadiness) -> bool {
        if self.new_start.is_some() {
            return false;
        }
        if self.planned_start != Some(readiness.start_id) {
            (self.new_start, self.may_be_stopping) = (Some(readiness.start_id), false);
            return true;
        }
        self.may_be_stopping &= readiness.is_stopping() || readiness.is_reserved;
        if self.accepts_faults {
            self.earlier_troubles.get_or_insert_default().extend(readiness.troubles.iter().cloned());
        }
        false
    }

    /// `readiness` is `None` if the member does not answer.
    pub(super) fn health(&self, readiness: Option<&RestartReadiness>, options: &RolloutOptions) -> MemberHealth {
        let suspect = |symptom| MemberHealth::Suspect { symptom, address: None };
        let readiness = match readiness {
            _ if !self.has_restarted() => return MemberHealth::Well,
            None => return suspect("does not answer after its restart".to_owned()),
            Some(readiness) => readiness,
        };
        if self.has_crashed(readiness) {
            return MemberHealth::Harmed(CRASHED.to_owned());
        }
        if self.new_start != Some(readiness.start_id) {
            return MemberHealth::Harmed("has started once more after its restart, and may have crashed".to_owned());
        }
        let (of_load, lasting): (Vec<&str>, Vec<&str>) =
            self.new_troubles(readiness, options).partition(|word| is_among(word, &OF_LOAD));
        if let Some(trouble) = lasting.first() {
            return MemberHealth::Harmed(format!("{HAS_TROUBLE}{trouble} after its restart"));
        }
        if let Some(trouble) = of_load.first() {
            return suspect(format!("{HAS_TROUBLE}{trouble} after its restart"));
        }
        if self.needed_access == ClientAccess::Fails {
            return MemberHealth::Well;
        }
        let address = readiness.advertised.clone();
        let Some(probe) = self.probe.as_ref().filter(|probe| probe.address == address) else {
            return MemberHealth::Unprobed(address);
        };
        self.failure_of(probe)
            .map_or(MemberHealth::Well, |symptom| MemberHealth::Suspect { symptom, address: Some(address) })
    }

    /// Describes the current faults that stop the restart, unless the member loses them by restarting.
    pub(super) fn refused_faults(
        &self,
        readiness: &RestartReadiness,
        probe: Option<&ClientProbe>,
        options: &RolloutOptions,
    ) -> Vec<String> {
        if options.is_remedy {
            return Vec::new();
        }
        let crash = (self.has_restarted() && self.has_crashed(readiness)).then(|| CRASHED.to_owned());
        let troubles = self.new_troubles(readiness, options).map(|trouble| format!("{HAS_TROUBLE}{trouble}"));
        crash.into_iter().chain(troubles).chain(probe.and_then(|probe| self.failure_of(probe))).collect()
    }

    fn has_crashed(&self, readiness: &RestartReadiness) -> bool {
        readiness.is_after_crash
    }

    fn new_troubles<'a>(
        &self,
        readiness: &'a RestartReadiness,
        options: &RolloutOptions,
    ) -> impl Iterator<Item = &'a str> {
        let is_new = move |word: &&String| {
            let is_allowed = options.allow_downtime && *word == Trouble::RequestsFail.word();
            let is_accepted = is_allowed || is_among(word, &EXPECTED) || options.despite.contains(*word);
            !is_accepted && self.earlier_troubles.as_ref().is_some_and(|earlier| !earlier.contains(*word))
        };
        readiness.troubles.iter().filter(is_new).map(String::as_str)
    }

    fn failure_of(&self, ClientProbe { address, access, error }: &ClientProbe) -> Option<String> {
        (*access < self.needed_access)
            .then(|| format!("cannot be used by clients at {address} ({CLIENTS_FAIL}): {error}"))
    }
}

const CRASHED: &str = "has crashed since the restart began";

fn is_among(word: &str, troubles: &[Trouble]) -> bool {
    troubles.iter().any(|trouble| trouble.word() == word)
}
