//! The progress of a move of keys, as a part of several answers.

use std::time::Duration;

use indicatif::HumanDuration;
use rondo_protocol::topology::MoveProgress;
use serde::{Deserialize, Serialize};

use super::nullable;

/// The width of the bar in a terminal, in characters.
const BAR_WIDTH: usize = 40;

/// The progress of a move in the answers of the admin port.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
pub struct MoveReport {
    pub done_percent: u8,
    /// `None` until enough of the move has been observed.
    #[serde(deserialize_with = "nullable")]
    pub seconds_left: Option<u32>,
}

impl From<MoveProgress> for MoveReport {
    fn from(MoveProgress { done_permille, seconds_left }: MoveProgress) -> MoveReport {
        MoveReport {
            done_percent: (done_permille / 10).min(100) as u8,
            seconds_left: Some(seconds_left).filter(|left| 0 < *left),
        }
    }
}

impl MoveReport {
    /// For example `34 % done, about 5 minutes left`.
    pub fn in_words(self) -> String {
        let left = |seconds: u32| format!(", about {} left", HumanDuration(Duration::from_secs(seconds.into())));
        format!("{} % done{}", self.done_percent, self.seconds_left.map(left).unwrap_or_default())
    }

    pub fn bar(self) -> String {
        let done = usize::from(self.done_percent.min(100)) * BAR_WIDTH / 100;
        format!("[{}{}]", "#".repeat(done), "-".repeat(BAR_WIDTH - done))
    }
}
