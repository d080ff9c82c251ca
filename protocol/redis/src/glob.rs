//! Matches keys against glob patterns such as `user:*`.
//!
//! `*` matches any number of bytes. Each other *element* matches one byte: `?` any byte, `[a-c]` and `[^a]` one of a
//! set, and `\` escapes the next byte.
//!
//! The matcher is a bit-parallel automaton (Shift-And). State `i` is set if the first `i` elements can match the text
//! that has been read. A byte moves a state forward if its element matches, and a star keeps the state before it set.
//! So a byte costs one step for 64 elements. Backtracking would cost a step for each byte of the pattern.

use crate::error::CommandError;
use crate::limits::PATTERN_BYTES_MAX;

const WORD_BITS: usize = u64::BITS as usize;

/// A pattern that is prepared to match many texts.
#[derive(Debug)]
pub struct GlobMatcher<'a> {
    pattern: &'a [u8],
    /// The offset of each element in the pattern.
    elements: Vec<usize>,
    /// The states that a star follows.
    stars: Vec<u64>,
    states: Vec<u64>,
    /// The elements that match a byte, for each byte that has occurred in a text.
    masks: Vec<u64>,
    /// The offset of each byte's mask in `masks`.
    mask_offsets: [Option<u32>; 256],
}

impl<'a> GlobMatcher<'a> {
    pub fn new(pattern: &'a [u8]) -> GlobMatcher<'a> {
        let mut elements = Vec::new();
        let mut stars = vec![0; words_of(pattern)];
        let mut at = 0;
        while at < pattern.len() {
            if pattern[at] == b'*' {
                set_bit(&mut stars, elements.len());
                at += 1;
            } else {
                elements.push(at);
                at = match_element(pattern, at, 0).1;
            }
        }
        let states = vec![0; stars.len()];
        GlobMatcher { pattern, elements, stars, states, masks: Vec::new(), mask_offsets: [None; 256] }
    }

    pub fn matches(&mut self, text: &[u8]) -> bool {
        let last = self.elements.len();
        let ends_with_star = has_bit(&self.stars, last);
        self.states.fill(0);
        set_bit(&mut self.states, 0);
        for byte in text {
            if ends_with_star && has_bit(&self.states, last) {
                return true;
            }
            let offset = self.mask_offset(*byte);
            let (mut carry, mut any_state) = (0, 0);
            for ((states, mask), stars) in self.states.iter_mut().zip(&self.masks[offset..]).zip(&self.stars) {
                let moving = *states & mask;
                *states = (moving << 1) | carry | (*states & stars);
                carry = moving >> (WORD_BITS - 1);
                any_state |= *states;
            }
            if any_state == 0 {
                return false;
            }
        }
        has_bit(&self.states, last)
    }

    /// Returns the offset of the mask of `byte`, which it computes on first use.
    fn mask_offset(&mut self, byte: u8) -> usize {
        let offset = self.mask_offsets[usize::from(byte)].get_or_insert_with(|| {
            let offset = self.masks.len();
            self.masks.resize(offset + self.stars.len(), 0);
            for (index, at) in self.elements.iter().enumerate() {
                if match_element(self.pattern, *at, byte).0 {
                    set_bit(&mut self.masks[offset..], index);
                }
            }
            offset as u32
        });
        *offset as usize
    }
}

/// Checks the size of a command's patterns, which bounds the time of matching.
pub(crate) fn check_pattern_size(bytes: usize) -> Result<(), CommandError> {
    if PATTERN_BYTES_MAX < bytes { Err(CommandError::PATTERN_TOO_LONG.into_aborting()) } else { Ok(()) }
}

/// Upper bound of the steps in which `pattern` is matched against texts of `text_bytes` in all.
pub(crate) fn matching_steps(pattern: &[u8], text_bytes: usize) -> usize {
    text_bytes * words_of(pattern) + text_bytes.min(256) * pattern.len()
}

/// The literal prefix of the pattern, with which every match begins.
pub fn prefix(pattern: &[u8]) -> &[u8] {
    let end = pattern.iter().position(|byte| b"*?[\\".contains(byte));
    &pattern[..end.unwrap_or(pattern.len())]
}

/// The number of words that hold the states of `pattern`.
fn words_of(pattern: &[u8]) -> usize {
    pattern.len() / WORD_BITS + 1
}

fn set_bit(words: &mut [u64], index: usize) {
    words[index / WORD_BITS] |= 1 << (index % WORD_BITS);
}

fn has_bit(words: &[u64], index: usize) -> bool {
    words[index / WORD_BITS] & (1 << (index % WORD_BITS)) != 0
}

/// Returns whether the element that begins at `at` matches `byte`, and where the pattern continues.
fn match_element(pattern: &[u8], at: usize, byte: u8) -> (bool, usize) {
    match pattern[at] {
        b'?' => (true, at + 1),
        b'[' => match_set(pattern, at + 1, byte),
        b'\\' if at + 1 < pattern.len() => (pattern[at + 1] == byte, at + 2),
        literal => (literal == byte, at + 1),
    }
}

/// Returns whether the set that begins at `at` contains `byte`, and where the pattern continues. An unterminated set
/// extends to the end of the pattern.
fn match_set(pattern: &[u8], mut at: usize, byte: u8) -> (bool, usize) {
    let is_negated = pattern.get(at) == Some(&b'^');
    at += usize::from(is_negated);
    let mut is_inside = false;
    loop {
        match pattern[at.min(pattern.len())..] {
            [] => return (is_inside != is_negated, pattern.len()),
            [b']', ..] => return (is_inside != is_negated, at + 1),
            [b'\\', literal, ..] => {
                is_inside |= literal == byte;
                at += 2;
            }
            [first, b'-', last, ..] => {
                is_inside |= (first.min(last)..=first.max(last)).contains(&byte);
                at += 3;
            }
            [literal, ..] => {
                is_inside |= literal == byte;
                at += 1;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_as_in_redis() {
        for (pattern, text, matched) in [
            ("*", "", true),
            ("", "", true),
            ("", "a", false),
            ("h?llo", "hello", true),
            ("h?llo", "hllo", false),
            ("h*llo", "heeeello", true),
            ("h[ae]llo", "hallo", true),
            ("h[ae]llo", "hillo", false),
            ("h[^e]llo", "hallo", true),
            ("h[^e]llo", "hello", false),
            ("h[a-b]llo", "hbllo", true),
            ("h[b-a]llo", "hbllo", true),
            ("h\\*llo", "h*llo", true),
            ("h\\*llo", "hello", false),
            ("[\\]]", "]", true),
            ("a*b*c", "a_b_b_c", true),
            ("a*b*c", "a_b_b_cd", false),
            ("user:*:name", "user:7:name", true),
            ("[", "a", false),
            ("[a", "a", true),
            ("a\\", "a\\", true),
            ("**a**", "bab", true),
        ] {
            assert_eq!(GlobMatcher::new(pattern.as_bytes()).matches(text.as_bytes()), matched, "{pattern} {text}");
        }
    }

    #[test]
    fn a_pattern_begins_with_its_literal_bytes() {
        for (pattern, literal) in [("user:*", "user:"), ("a\\*b", "a"), ("[ab]", ""), ("plain", "plain"), ("", "")] {
            assert_eq!(prefix(pattern.as_bytes()), literal.as_bytes());
        }
    }

    #[test]
    fn states_cross_the_borders_of_words() {
        for length in [62, 63, 64, 65, 127, 128, PATTERN_BYTES_MAX - 2] {
            let run = "a".repeat(length);
            for pattern in [format!("*{run}b"), format!("{run}*b")] {
                let mut matcher = GlobMatcher::new(pattern.as_bytes());
                let texts = [format!("{run}b"), format!("{run}{run}b"), format!("{}b", &run[1..]), format!("{run}a")];
                assert_eq!(texts.map(|text| matcher.matches(text.as_bytes())), [true, true, false, false], "{pattern}");
            }
        }
    }
}
