//! Bugs that tests plant in the decisions of the restart, the backup schedule and the detour, to prove that their
//! checkers find them. Without the feature `planted`, [`is_planted`] is always `false`.

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CommandBug {
    /// A step ignores the reservations of another command.
    ReservationIgnored,
    /// The first step of a restart can be a whole rack.
    RackGoesFirst,
    /// The second step follows as soon as the first member is in sync.
    WatchSkipped,
    /// A member that had a fault before its restart proves that the installation does not cause it.
    FaultyMemberProves,
    /// A continued restart accepts the faults of the members that have restarted.
    ResumeForgetsFaults,
    /// A continued restart ignores a crash that has happened in between.
    EarlierCrashIgnored,
    /// A step accepts a program that was installed after the plan.
    InstallationUnchecked,
    /// A restart does not check that clients can use a member.
    ClientsUnchecked,
    /// A member that has left is reported as restarted.
    LeftCountsAsRestarted,
    /// Each change of a member's backlog counts as progress.
    AnyChangeIsProgress,
    /// A falling backlog does not count as progress.
    RepairIsNoProgress,
    /// The beginning of a restart does not make the members due.
    BeginForgotten,
    /// A member begins a scheduled backup while a peer makes one.
    BusyPeerIgnored,
    /// A good backup is not recorded.
    GoodBackupUnannounced,
    /// A member whose clock is far from the others begins scheduled backups.
    WrongClockBacksUp,
    /// A member whose backup has failed stays the first in turn.
    FailedMemberStaysFirst,
    /// Expired backups are removed after a failed backup.
    PruneAfterFailure,
    /// The time for which a member has blocked a move includes its earlier absences.
    AbsencesAddUp,
    /// Only the first keeper proposes detours, even if it is absent.
    AbsentKeeperProposes,
    /// A detour is attempted once in an epoch.
    DetourNotRetried,
    /// A detour is planned at each look.
    DetourUnpaced,
}

#[cfg(feature = "planted")]
std::thread_local!(static ACTIVE: std::cell::Cell<Option<CommandBug>> = const { std::cell::Cell::new(None) });

#[cfg(feature = "planted")]
pub fn is_planted(bug: CommandBug) -> bool {
    ACTIVE.get() == Some(bug)
}

#[cfg(not(feature = "planted"))]
pub fn is_planted(_bug: CommandBug) -> bool {
    false
}

/// Plays seeds with `bug` planted on this thread, until one fails with a message that contains `words`.
///
/// # Panics
/// None of the first `seeds` does.
#[cfg(feature = "planted")]
pub fn assert_caught(bug: CommandBug, words: &str, seeds: u64, play: impl Fn(u64) -> Result<(), String>) {
    ACTIVE.set(Some(bug));
    let is_caught = (0..seeds).any(|seed| play(seed).is_err_and(|violation| violation.contains(words)));
    ACTIVE.set(None);
    assert!(is_caught, "no seed has found {bug:?} by {words:?}");
}
