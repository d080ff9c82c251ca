//! Adds the role of a standby to the summary of its cluster.

use super::Summary;

pub(super) const REQUESTS_FAIL: &str = "Requests fail at";

/// The beginnings of the sentences in which a standby and a fenced cluster state their roles.
const REFUSING_ROLES: [&str; 2] = ["This cluster is a standby", "This cluster takes no writes"];

/// The words after the address of a standby that the primary has given up.
pub const STANDBY_LOST: &str = "is lost:";

/// The first words of the sentence about another site that takes writes too.
pub const TWO_PRIMARIES: &str = "Two sites take writes:";

impl Summary {
    /// The summary of a cluster whose site is described by `sentences`. A standby is not well during its first copy, or
    /// while it is behind. A primary serves all requests whatever its standbys do, so only a lost one counts, which
    /// needs an operator.
    #[must_use]
    pub fn with_site(mut self, is_site_well: bool, sentences: &[String]) -> Summary {
        let troubles = [(TWO_PRIMARIES, "another site takes writes too"), (STANDBY_LOST, "a standby is lost")];
        if let Some((_, what)) = troubles.iter().find(|(words, _)| sentences.iter().any(|it| it.contains(words))) {
            if self.is_well {
                self.text = format!("The nodes are healthy, but {what}.");
                self.remedy = Some("`rondo standby status` says what to do.".into());
            }
            self.is_well = false;
            self.is_only_moving = false;
        }
        if !sentences.iter().any(|sentence| REFUSING_ROLES.iter().any(|role| sentence.starts_with(role))) {
            return self;
        }
        if let Some(remedy) = self.remedy.as_mut().filter(|_| self.text.starts_with(REQUESTS_FAIL)) {
            *remedy =
                format!("This cluster refuses all writes: point the programs that write to the primary. {remedy}");
        }
        if self.is_well && !is_site_well {
            self.text =
                "The nodes are healthy, but this cluster takes no writes, and is not an up-to-date standby.".into();
            self.remedy = Some("`rondo standby status` says how far it is, and what to do.".into());
        }
        self.is_well &= is_site_well;
        self.is_only_moving &= is_site_well;
        self
    }
}
