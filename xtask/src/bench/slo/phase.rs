//! The phases of the benchmark, in the order in which they run.

use clap::ValueEnum;

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum Phase {
    /// All keys are loaded at the highest rate.
    Load,
    /// Nothing happens.
    Steady,
    /// A node hangs for 5 s.
    Hang,
    /// A node restarts.
    Restart,
    /// A node is killed.
    Kill,
    /// The killed node returns.
    Return,
    /// A node makes a backup.
    Backup,
    /// A node scrubs.
    Scrub,
    /// Another client floods with gets.
    Flood,
    /// Gets come at twice the highest rate.
    Overload,
    /// Another client loads new keys.
    Ingest,
    /// A node is wiped and refilled.
    Wipe,
    /// A backup, a scrub and a refill run without requests.
    Idle,
    /// A fourth node joins.
    Join,
    /// The fourth node leaves.
    Leave,
    /// A standby makes its first copy.
    Standby,
    /// Only puts come, at the highest rate.
    Writes,
    /// Every key is read and checked.
    Verify,
}

impl Phase {
    /// The word in `--phases`.
    pub fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }

    /// False if the phase changes the members or the amount of data.
    pub fn is_repeatable(self) -> bool {
        !matches!(self, Phase::Load | Phase::Ingest | Phase::Join | Phase::Leave | Phase::Standby)
    }

    /// The sentence of `--help`, as the title of a row.
    pub fn title(self) -> String {
        let help = self.to_possible_value().and_then(|value| value.get_help().map(ToString::to_string));
        help.unwrap_or_default().trim_end_matches('.').to_lowercase()
    }
}
