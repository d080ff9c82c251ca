//! Problems of a configuration. Each names its place (the flag, or the file and line), the value that was found, and a remedy. All
//! problems are reported at once.

use std::fmt::{self, Display};
use std::path::PathBuf;

use rondo_command_line::name_odd_character;
use toml::de::{DeTable, DeValue};
use toml::{Spanned, Table};

use super::flags::ServeFlags;
use super::keys::Keys;

/// What was found, and what to do about it.
pub(super) type Complaint = (String, String);

/// Everything that is wrong with a configuration, and what was said, to find the places; never empty when it is returned as
/// an error.
#[derive(Debug)]
pub(crate) struct Problems {
    flags: Table,
    file: PathBuf,
    text: String,
    told: Vec<String>,
    /// The command line alone is at fault, so that the caller mistyped rather than misconfigured.
    pub(crate) is_usage: bool,
    /// How many of them may be gone at the next start, though nobody changes anything.
    passing: usize,
}

impl Problems {
    /// None yet with `flags` and the `text` of `file`.
    pub(super) fn none_in(flags: &ServeFlags, file: PathBuf, text: String) -> Problems {
        let flags = Table::try_from(flags).expect("flags are plain values");
        Problems { flags, file, text, told: Vec::new(), is_usage: true, passing: 0 }
    }

    /// Flags over file over defaults; `None` if the file makes no sense.
    pub(super) fn merge(&mut self) -> Option<Keys> {
        // Only what is read from the text itself knows its line, so the file is tried without the flags first.
        if let Err(error) = toml::from_str::<Keys>(&self.text) {
            let offset = error.span().map_or(0, |span| span.start);
            match self.odd_character_near(offset) {
                Some(what) => self.add_at(offset, error.message(), what),
                None => self.add_at(offset, error.message(), remedy_for(error.message())),
            }
            return None;
        }
        let mut said: Table = self.text.parse().expect("it was read just now");
        said.extend(self.flags.clone());
        Some(said.try_into().expect("a flag has the type of its key"))
    }

    /// Notes what is wrong with a setting, such as `nodes`, or with a part of it, such as `nodes.0`.
    pub(super) fn add(&mut self, key: &str, what: impl Display, remedy: impl Display) {
        let name = key.split('.').next().unwrap_or(key);
        if self.flags.contains_key(name) {
            self.told.push(format!("--{name}: {what}\n  remedy: {remedy}"));
        } else if let Some(offset) = self.offset_of(key) {
            self.add_at(offset, what, remedy);
        } else {
            self.told.push(format!("`{name}`, which nobody set: {what}\n  remedy: {remedy}"));
        }
    }

    /// As [`Problems::add`], of what may be gone at the next start: a name that has no address yet.
    pub(super) fn add_transient(&mut self, key: &str, what: impl Display, remedy: impl Display) {
        self.add(key, what, remedy);
        self.passing += 1;
    }

    /// May the same start succeed later, though nobody changes anything?
    pub(crate) fn may_pass(&self) -> bool {
        self.passing == self.told.len()
    }

    /// What was found, if nothing is wrong with it.
    pub(super) fn take<T>(&mut self, key: &str, found: Result<T, Complaint>) -> Option<T> {
        found.map_err(|(what, remedy)| self.add(key, what, remedy)).ok()
    }

    /// `value` if nothing is wrong.
    pub(super) fn none_or<T>(self, value: T) -> Result<T, Problems> {
        if self.told.is_empty() { Ok(value) } else { Err(self) }
    }

    /// Names a character that looks like another one, in the line at `offset` of a file that is no TOML.
    fn odd_character_near(&self, offset: usize) -> Option<String> {
        DeTable::parse(&self.text).err()?;
        let (before, after) = self.text.split_at_checked(offset)?;
        let line = [before.lines().next_back().filter(|_| !before.ends_with('\n')), after.lines().next()];
        line.into_iter().flatten().find_map(name_odd_character)
    }

    fn add_at(&mut self, offset: usize, what: impl Display, remedy: impl Display) {
        let before = &self.text.as_bytes()[..offset.min(self.text.len())];
        let line = 1 + before.iter().filter(|&&byte| byte == b'\n').count();
        self.told.push(format!("{}, line {line}: {what}\n  remedy: {remedy}", self.file.display()));
        self.is_usage = false;
    }

    /// Where the value of `key` begins in the text.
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
        "correct the line; `rondo serve --data DIR --print-config` shows how each key is written"
    }
}
