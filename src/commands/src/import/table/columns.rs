//! The columns of a table: finds the key and the value among them, and turns a row into a record.

use std::borrow::Cow;

use rondo_client::BadInput;
use rondo_protocol::limits::{KEY_BYTES_MAX, VALUE_BYTES_MAX};

use super::rows::{Dialect, Row};
use crate::import::input::FileFlags;
use crate::transfer::Record;

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Columns {
    /// The name of each column. It is empty for a column that must not have content.
    pub(super) names: Vec<String>,
    key: usize,
    /// The index of the value column. `None` means that the value is the whole row as JSON.
    value: Option<usize>,
    has_header: bool,
}

impl Columns {
    /// The columns 1, 2, … of a table without a header. `None` if the columns that `flags` select are not among them.
    pub(super) fn numbered(count: usize, flags: &FileFlags) -> Option<Columns> {
        let names = (1..=count).map(|number| number.to_string()).collect();
        Columns::select(names, ("1", "2"), flags).filter(|_| flags.key.is_some() || count == 2)
    }

    /// The columns of a header, above the rows `below`. `None` if the columns that `flags` select are not among them.
    pub(super) fn named(mut names: Vec<String>, below: &[Row], flags: &FileFlags) -> Option<Columns> {
        // Without `--key` only two columns are imported, and others would be dropped silently.
        if flags.key.is_none() && 2 < names.iter().filter(|name| !name.is_empty()).count() {
            return None;
        }
        // pandas and R write the index of a row first, and give it no name.
        for index in 0..names.iter().position(|name| !name.is_empty())? {
            let is_filled = |row: &Row| row.written().nth(index).is_some_and(|(text, _)| !text.trim_ascii().is_empty());
            let number = (index + 1).to_string();
            if below.iter().any(is_filled) {
                names[index] = if names.contains(&number) { format!("#{number}") } else { number };
            }
        }
        Columns::select(names, ("key", "value"), flags)
    }

    fn select(names: Vec<String>, defaults: (&str, &str), flags: &FileFlags) -> Option<Columns> {
        let column = |wanted: &str| {
            let exact = names.iter().position(|name| name == wanted);
            exact.or_else(|| names.iter().position(|name| name.to_lowercase() == wanted.trim().to_lowercase()))
        };
        let (key, value) = match (&flags.key, &flags.value) {
            (Some(key), Some(value)) => (column(key)?, Some(column(value)?)),
            (Some(key), None) => (column(key)?, None),
            (None, _) => (column(defaults.0)?, Some(column(defaults.1)?)),
        };
        Some(Columns { names, key, value, has_header: !flags.no_header })
    }

    /// Fails if a column that is imported has an unreadable or ambiguous name.
    pub(super) fn check_names(&self) -> Result<(), String> {
        let is_used = |(index, name): &(usize, &String)| {
            self.value.map_or(!name.is_empty(), |value| *index == self.key || *index == value)
        };
        for (_, name) in self.names.iter().enumerate().filter(is_used) {
            if name.contains(char::REPLACEMENT_CHARACTER) {
                return Err("the header is not UTF-8; specify the encoding, such as --encoding windows-1252".to_owned());
            }
            if 1 < self.names.iter().filter(|other| *other == name).count() {
                return Err(format!("the header has several columns named {name:?}; rename them"));
            }
        }
        Ok(())
    }

    /// The number of columns up to the last one with a name.
    pub(super) fn count(&self) -> usize {
        self.names.iter().rposition(|name| !name.is_empty()).map_or(0, |last| last + 1)
    }

    /// Fails unless `row` has a cell for each column, and content only in columns with a name.
    pub(super) fn check_shape(&self, row: &Row) -> Result<(), String> {
        let columns = self.count();
        if row.width() < columns {
            return Err(format!("the row has {} of the table's {columns} columns", row.width()));
        }
        let is_unnamed = |index: usize| columns <= index || self.value.is_none() && self.names[index].is_empty();
        let is_stray = |(index, (text, _)): (usize, (&[u8], bool))| {
            is_unnamed(index) && !matches!(text.trim_ascii(), b"" | b"\"\"")
        };
        match row.written().enumerate().position(is_stray) {
            Some(index) => Err(format!("column {} has no name; does a cell contain an unquoted delimiter?", index + 1)),
            None => Ok(()),
        }
    }

    /// Builds the record of a row of valid UTF-8.
    pub(super) fn record(&self, row: &Row, dialect: Dialect) -> Result<Record, String> {
        self.check_shape(row)?;
        let cell = |index: usize| match row.cell(index, dialect) {
            Cow::Borrowed(bytes) => String::from_utf8_lossy(bytes),
            Cow::Owned(bytes) => String::from_utf8(bytes).unwrap_or_default().into(),
        };
        let is_name = |index: usize| {
            let (name, cell) = (&self.names[index], cell(index));
            let cell = cell.trim_start_matches('\u{feff}').trim();
            cell == name || cell.is_empty() && *name == (index + 1).to_string()
        };
        if self.has_header && is_name(self.key) && (0..self.count()).all(is_name) {
            return Err("the row repeats the header".to_owned());
        }
        let key = cell(self.key);
        if key.trim().is_empty() {
            return Err(format!("the row's key, column {:?}, is empty", self.names[self.key]));
        }
        if KEY_BYTES_MAX < key.len() {
            return Err(BadInput::Key { bytes: key.len() }.to_string());
        }
        let value = match self.value.map(cell) {
            Some(value) if VALUE_BYTES_MAX < value.len() => {
                return Err(BadInput::Value { bytes: value.len() }.to_string());
            }
            Some(value) => value.into_owned().into_bytes(),
            None => {
                let named = self.names.iter().enumerate().filter(|(_, name)| !name.is_empty());
                let mut object = Vec::with_capacity(row.text.len() + 16 * self.names.len());
                let fields = named.map(|(index, name)| (name, cell(index)));
                serde::Serializer::collect_map(&mut serde_json::Serializer::new(&mut object), fields)
                    .expect("writing to memory cannot fail");
                object
            }
        };
        Ok(Record::new(key.into_owned(), value))
    }
}
