//! Keys and sizes from a text file (`--keys-file`). A line has a key, and optionally a tab and the size of its value.

mod oddities;

use core::ops::Range;
use std::path::Path;

use ahash::AHashSet;
use rondo_command_line::read_text_file;
use rondo_wire::limits::{KEY_BYTES_MAX, VALUE_BYTES_MAX};
use twox_hash::XxHash3_64;

use crate::limits::KEYS_FILE_BYTES_MAX;

/// The default has no keys.
#[derive(Debug, Default)]
pub(crate) struct KeyFile {
    /// All keys, each followed by a line feed.
    names: String,
    /// The range of each key in `names`, and the size of its value.
    entries: Vec<(Range<u32>, Option<u32>)>,
    /// The XXH3-64 of each key, which every request needs.
    hashes: Vec<u64>,
}

impl KeyFile {
    /// Refuses a file that looks like more than a list of keys, unless it `is_literal`.
    pub(crate) fn read(path: &Path, is_literal: bool) -> Result<KeyFile, String> {
        let text = read_text_file(path, KEYS_FILE_BYTES_MAX).map_err(|error| error.to_string())?;
        if !is_literal {
            let is_csv = path.extension().is_some_and(|extension| extension.eq_ignore_ascii_case("csv"));
            oddities::check(lines_of(&text), is_csv)
                .map_err(|why| format!("{why}. If these are keys, use --literal-keys"))?;
        }
        KeyFile::parse(&text)
    }

    fn parse(text: &str) -> Result<KeyFile, String> {
        let (mut file, mut known) = (KeyFile::default(), AHashSet::new());
        for (line, number) in lines_of(text) {
            let (key, size) = line.split_once('\t').unwrap_or((line, ""));
            let size = match size.trim().parse::<u32>() {
                Ok(bytes) if bytes as usize <= VALUE_BYTES_MAX => Some(bytes),
                _ if size.trim().is_empty() => None,
                _ => {
                    return Err(format!(
                        "line {number}: expected a size of 0 to {VALUE_BYTES_MAX} bytes after the tab, in digits and \
                         without further columns, but found {:?}",
                        oddities::start_of(size)
                    ));
                }
            };
            if !(1..=KEY_BYTES_MAX).contains(&key.len()) {
                return Err(format!("line {number}: the first column must be a key of 1 to {KEY_BYTES_MAX} bytes"));
            }
            if !known.insert(key) {
                return Err(format!("line {number}: {key:?} is repeated; list each key once, the hottest first"));
            }
            let start = file.names.len() as u32;
            file.entries.push((start..start + key.len() as u32, size));
            file.hashes.push(XxHash3_64::oneshot(key.as_bytes()));
            file.names.extend([key, "\n"]);
        }
        if file.entries.is_empty() { Err("the file has no keys".to_owned()) } else { Ok(file) }
    }

    pub(crate) fn count(&self) -> u64 {
        self.entries.len() as u64
    }

    pub(crate) fn name(&self, index: u64) -> Option<&str> {
        let (range, _) = self.entries.get(index as usize)?;
        Some(&self.names[range.start as usize..range.end as usize])
    }

    pub(crate) fn hash(&self, index: u64) -> Option<u64> {
        self.hashes.get(index as usize).copied()
    }

    pub(crate) fn size(&self, index: u64) -> Option<usize> {
        self.entries.get(index as usize)?.1.map(|bytes| bytes as usize)
    }

    pub(crate) fn sizes(&self) -> impl Iterator<Item = usize> {
        (0..self.count()).filter_map(|index| self.size(index))
    }

    /// Identifies the first keys in any order; `None` if there are none. It has 53 bits, which every reader of JSON keeps.
    pub(crate) fn hash_of_first(&self, count: u64) -> Option<u64> {
        self.hashes.iter().take(count as usize).copied().reduce(u64::wrapping_add).map(|sum| sum >> 11)
    }

    /// Identifies the keys and their order; `None` if there are none.
    pub(crate) fn fingerprint(&self) -> Option<String> {
        let hash = XxHash3_64::oneshot(self.names.as_bytes());
        (self.count() != 0).then(|| format!("{} keys with the hash {hash:016x}", self.count()))
    }
}

/// The lines that are not blank, with their numbers. A first line that names the columns of key and size is left out.
fn lines_of(text: &str) -> impl Iterator<Item = (&str, u64)> + Clone {
    let lines = text.lines().flat_map(|line| line.split('\r')).zip(1_u64..).filter(|(line, _)| !line.trim().is_empty());
    let is_header = |(line, _): (&str, u64)| {
        let size = line.split_once('\t').map(|(_, size)| size.to_ascii_lowercase()).unwrap_or_default();
        !size.contains(|c: char| c.is_ascii_digit())
            && ["size", "byte", "length"].iter().any(|word| size.contains(word))
    };
    lines.clone().skip(usize::from(lines.clone().next().is_some_and(is_header)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::RngExt;

    #[test]
    fn keys_and_sizes_are_read_as_written_with_any_line_ending() {
        let mut random = crate::random::stream(5, 5);
        let (mut text, mut wanted) = (String::new(), Vec::new());
        for number in 0..500 {
            let key = format!("{}{number}", ["a,b", " ", "\"", "#", "ü", "007"][random.random_range(..6_usize)]);
            let size = random.random::<bool>().then(|| random.random_range(..=VALUE_BYTES_MAX));
            let end = ["\n", "\r\n", "\r", "\n\n", "\t\n"][random.random_range(..5_usize)];
            text += &format!("{key}{}{end}", size.map(|size| format!("\t{size}")).unwrap_or_default());
            wanted.push((key, size));
        }
        let file = KeyFile::parse(&text).expect("valid");
        let read = (0..file.count()).map(|index| (file.name(index).expect("a key").to_owned(), file.size(index)));
        assert_eq!(Vec::from_iter(read), wanted);
    }

    #[test]
    fn a_wrong_line_is_named() {
        for wrong in ["a", "b\tsize", "b\t1048577", "\t5", &"k".repeat(4097)] {
            assert!(KeyFile::parse(&format!("a\r\n{wrong}")).expect_err(wrong).starts_with("line 2"));
        }
        assert!(KeyFile::parse("\n").is_err());
    }
}
