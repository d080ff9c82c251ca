//! Collects configuration errors, so that all of them are reported together. Each names its location (the flag, or the
//! file and line), the value that was found, and a remedy.

use std::fmt::{self, Display};
use std::path::PathBuf;

use toml::de::{DeTable, DeValue};
use toml::{Spanned, Table};

use super::flags::ServeFlags;
use super::keys::Keys;

/// A problem and its remedy.
pub(super) type Complaint = (String, String);

/// All problems found in a configuration. It also holds the flags and the file's text, to report where each problem is.
/// It is never empty when returned as an error.
#[derive(Debug)]
pub struct Problems {
    flags: Table,
    file: PathBuf,
    text: String,
    told: Vec<String>,
    /// True if all problems are in the flags, and none in the configuration file. The problems are then reported as a
    /// command-line usage error.
    pub is_usage: bool,
    /// The number of transient configuration problems, such as a host name that does not resolve yet. They may
    /// disappear by the next start.
    passing: usize,
}

impl Problems {
    /// Creates an empty problem list for a configuration made of `flags` and of `file`, whose content is `text`.
    pub(super) fn none_in(flags: &ServeFlags, file: PathBuf, text: String) -> Problems {
        let flags = Table::try_from(flags).expect("flags are plain values");
        Problems { flags, file, text, told: Vec::new(), is_usage: true, passing: 0 }
    }

    /// Merges the settings: flags override the file, which overrides the defaults. Returns `None` if the file cannot be
    /// parsed.
    pub(super) fn merge(&mut self) -> Option<Keys> {
        // Parse the file by itself first, before merging in the flags. Only errors from this step carry a line number.
        if let Err(error) = toml::from_str::<Keys>(&self.text) {
            let offset = error.span().map_or(0, |span| span.start);
            self.add_at(offset, error.message(), remedy_for(error.message()));
            return None;
        }
        let mut said: Table = self.text.parse().expect("it was read just now");
        said.extend(self.flags.clone());
        Some(said.try_into().expect("a flag has the type of its key"))
    }

    /// Records a problem with the setting `key`. The key can also name an element of a list, such as `nodes.0`.
    pub(super) fn add(&mut self, key: &str, what: impl Display, remedy: impl Display) {
        let name = key.split('.').next().unwrap_or(key);
        if self.flags.contains_key(name) {
            self.told.push(format!("--{name}: {what}\n  remedy: {remedy}"));
        } else if let Some(offset) = self.offset_of(key) {
            self.add_at(offset, what, remedy);
        } else {
            self.told.push(format!("`{name}` (default value): {what}\n  remedy: {remedy}"));
        }
    }

    /// Like [`Problems::add`], for a problem that may be gone at the next start, such as a name that does not resolve
    /// yet.
    pub(super) fn add_transient(&mut self, key: &str, what: impl Display, remedy: impl Display) {
        self.add(key, what, remedy);
        self.passing += 1;
    }

    /// True if all problems are transient, so that starting again with the same settings may succeed.
    pub fn may_pass(&self) -> bool {
        self.passing == self.told.len()
    }

    /// Returns the value if `found` is `Ok`. Otherwise records the error as a problem with the setting `key`, and
    /// returns `None`.
    pub(super) fn take<T>(&mut self, key: &str, found: Result<T, Complaint>) -> Option<T> {
        found.map_err(|(what, remedy)| self.add(key, what, remedy)).ok()
    }

    /// Returns `value` if there are no problems.
    pub(super) fn none_or<T>(self, value: T) -> Result<T, Problems> {
        if self.told.is_empty() { Ok(value) } else { Err(self) }
    }

    fn add_at(&mut self, offset: usize, what: impl Display, remedy: impl Display) {
        let before = &self.text.as_bytes()[..offset.min(self.text.len())];
        let line = 1 + before.iter().filter(|&&byte| byte == b'\n').count();
        self.told.push(format!("{}, line {line}: {what}\n  remedy: {remedy}", self.file.display()));
        self.is_usage = false;
    }

    /// Returns the byte offset of the value of the setting `key` in the configuration file.
    fn offset_of(&self, key: &str) -> Option<usize> {
        let root = DeTable::parse(&self.text).ok()?.into_inner();
        let mut value = &Spanned::new(0..0, DeValue::Table(root));
        for part in key.split('.') {
            let parent = value.get_ref();
            value = part.parse::<usize>().map_or_else(|_| parent.get(part), |index| parent.get(index))?;
        }
        Some(value.span().start)
    }
}

impl Display for Problems {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.told.join("\n"))
    }
}

fn remedy_for(message: &str) -> &'static str {
    if message.starts_with("unknown field") {
        "remove the key or correct its spelling; `rondo serve --data DIR --print-config` lists the keys"
    } else if message.starts_with("duplicate key") {
        "keep one of the two lines"
    } else if message.starts_with("missing field") {
        "every [[keyspace]] needs a name"
    } else {
        "correct the line, and retype its spaces and quotes if it was pasted from a document; `rondo serve --data DIR \
         --print-config` shows how each key is written"
    }
}
