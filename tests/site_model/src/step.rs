//! The commands and events. Sites are numbered 0 to 2, and each number stands for fixed addresses.

pub(crate) const SITES: usize = 3;

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Step {
    Follow {
        at: usize,
        to: usize,
        is_partial: bool,
        discard: bool,
        even_if_promoted: bool,
    },
    /// A `follow` that ends after the primary has enrolled the site.
    Enrol {
        at: usize,
        to: usize,
    },
    Switch {
        at: usize,
    },
    Promote {
        at: usize,
        even_if_alive: bool,
        even_if_incomplete: bool,
    },
    Detach {
        at: usize,
    },
    Forget {
        at: usize,
        other: usize,
    },
    Rejoin {
        at: usize,
        to: usize,
    },
    Lose {
        at: usize,
    },
    /// The site reaches no other. Programs still reach it.
    CutOff {
        at: usize,
    },
    /// Most keepers are down, so the topology cannot change.
    LoseKeepers {
        at: usize,
    },
    /// The links and the keepers are back.
    Reconnect {
        at: usize,
    },
    /// All nodes start, also after a loss.
    Restart {
        at: usize,
    },
    RebuildEmpty {
        at: usize,
    },
    /// The site is restored from a backup that was made at the beginning.
    Restore {
        at: usize,
    },
    /// The site is replaced by one on copies of the disks of `from`.
    Clone {
        at: usize,
        from: usize,
    },
}

impl Step {
    pub(crate) fn all() -> impl Iterator<Item = Step> {
        (0..SITES).flat_map(|at| {
            let with_other = (0..SITES).filter(move |other| *other != at).flat_map(move |other| {
                let flags = [(false, false), (true, false), (true, true)].into_iter();
                let follows = flags.flat_map(move |(discard, even_if_promoted)| {
                    [false, true].map(|is_partial| Step::Follow {
                        at,
                        to: other,
                        is_partial,
                        discard,
                        even_if_promoted,
                    })
                });
                follows.chain([
                    Step::Enrol { at, to: other },
                    Step::Forget { at, other },
                    Step::Rejoin { at, to: other },
                    Step::Clone { at, from: other },
                ])
            });
            let flags = [(false, false), (true, false), (false, true), (true, true)];
            let promotions = flags.map(|(even_if_alive, even_if_incomplete)| Step::Promote {
                at,
                even_if_alive,
                even_if_incomplete,
            });
            let events = [Step::Lose { at }, Step::CutOff { at }, Step::LoseKeepers { at }, Step::Reconnect { at }];
            let starts = [Step::Restart { at }, Step::RebuildEmpty { at }, Step::Restore { at }];
            with_other.chain(promotions).chain([Step::Switch { at }, Step::Detach { at }]).chain(events).chain(starts)
        })
    }
}
