//! Bugs that tests plant in the decisions of the restart, the backup schedule and the detour, to prove that their
//! checkers find them. Without the feature `planted`, [`is_planted`] is always `false`.

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CommandBug {
    /// A step ignores the reservations of another command.
    ReservationIgnored,
    /// A member begins a scheduled backup while a peer makes one.
    BusyPeerIgnored,
    /// The time for which a member has blocked a move includes its earlier absences.
    AbsencesAddUp,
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
