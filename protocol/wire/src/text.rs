//! Text from people and for them: decodes files as editors save them, and makes text safe for a terminal.

mod decode;

use std::borrow::Cow;

pub use decode::{TextReader, to_utf8};

/// Escapes the characters that could control a terminal, reorder a line or hide in it. Line feeds and tabs stay.
pub fn for_terminal(text: &str) -> Cow<'_, str> {
    if !text.contains(is_hidden) {
        return Cow::Borrowed(text);
    }
    let shown = |character: char| {
        if is_hidden(character) { character.escape_unicode().collect() } else { String::from(character) }
    };
    Cow::Owned(text.chars().map(shown).collect())
}

fn is_hidden(character: char) -> bool {
    match character {
        ' '..='~' | '\n' | '\t' => false,
        // Behind a letter, a combining mark is not escaped.
        _ => String::from_iter(['a', character]).escape_debug().count() != 2,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_visible_text_reaches_a_terminal() {
        for text in ["a \"b\" \\ 'c'\n\td", "grün e\u{301} हिन्दी 鍵 … █"] {
            assert_eq!(for_terminal(text), text);
        }
        assert_eq!(for_terminal("\x1b[2J\r\u{9b}\u{202e}\u{200b}"), r"\u{1b}[2J\u{d}\u{9b}\u{202e}\u{200b}");
    }
}
