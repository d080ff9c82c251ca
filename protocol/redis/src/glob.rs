//! Matches keys against patterns such as `user:*`.

/// Returns true if `text` matches the glob `pattern`. `*` matches any number of bytes, `?` matches one byte, `[a-c]`
/// and `[^a]` match one byte of a set, and `\` escapes the next byte.
///
/// After a mismatch, only the last star is backtracked, because backtracking to an earlier one could not match more.
/// The time is therefore at most the product of the two lengths.
pub fn matches(pattern: &[u8], text: &[u8]) -> bool {
    let (mut pattern_at, mut text_at) = (0, 0);
    // The backtracking point for the most recent `*`: the pattern index just after it, and the index of the first text
    // byte that it has not consumed.
    let mut star: Option<(usize, usize)> = None;
    while text_at < text.len() {
        if pattern.get(pattern_at) == Some(&b'*') {
            pattern_at += 1;
            star = Some((pattern_at, text_at));
        } else if let Some(next) = match_one(pattern, pattern_at, text[text_at]) {
            (pattern_at, text_at) = (next, text_at + 1);
        } else if let Some((behind, swallowed)) = star {
            star = Some((behind, swallowed + 1));
            (pattern_at, text_at) = (behind, swallowed + 1);
        } else {
            return false;
        }
    }
    pattern[pattern_at.min(pattern.len())..].iter().all(|byte| *byte == b'*')
}

/// The literal prefix of the pattern, with which every match begins.
pub fn prefix(pattern: &[u8]) -> &[u8] {
    let end = pattern.iter().position(|byte| b"*?[\\".contains(byte));
    &pattern[..end.unwrap_or(pattern.len())]
}

/// Matches the pattern element at index `at` against `byte`. Returns the index of the next element, or `None` on a
/// mismatch.
fn match_one(pattern: &[u8], at: usize, byte: u8) -> Option<usize> {
    match *pattern.get(at)? {
        b'?' => Some(at + 1),
        b'[' => {
            let (is_inside, next) = match_set(pattern, at + 1, byte);
            is_inside.then_some(next)
        }
        b'\\' if at + 1 < pattern.len() => (pattern[at + 1] == byte).then_some(at + 2),
        literal => (literal == byte).then_some(at + 1),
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
            assert_eq!(matches(pattern.as_bytes(), text.as_bytes()), matched, "{pattern} {text}");
        }
    }

    #[test]
    fn a_pattern_begins_with_its_literal_bytes() {
        for (pattern, literal) in [("user:*", "user:"), ("a\\*b", "a"), ("[ab]", ""), ("plain", "plain"), ("", "")] {
            assert_eq!(prefix(pattern.as_bytes()), literal.as_bytes());
        }
    }

    #[test]
    fn many_stars_take_no_longer_than_one() {
        let (pattern, text) = ("a*".repeat(2000) + "b", "a".repeat(20_000));
        assert!(!matches(pattern.as_bytes(), text.as_bytes()));
    }
}
