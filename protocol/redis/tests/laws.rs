//! Laws for any input.

use bytes::BytesMut;
use proptest::prelude::*;
use rondo_redis::{Parser, matches, read_get};

/// All ways in which the pattern can match, one byte at a time.
fn matches_slowly(pattern: &[u8], text: &[u8]) -> bool {
    match (pattern, text) {
        ([], []) => true,
        ([b'*', rest @ ..], _) => (0..=text.len()).any(|swallowed| matches_slowly(rest, &text[swallowed..])),
        ([b'?', rest @ ..], [_, after @ ..]) => matches_slowly(rest, after),
        ([literal, rest @ ..], [byte, after @ ..]) if literal == byte => matches_slowly(rest, after),
        _ => false,
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 500, ..ProptestConfig::default() })]

    #[test]
    fn commands_come_back_however_they_are_cut(
        commands in prop::collection::vec(prop::collection::vec(prop::collection::vec(any::<u8>(), 0..20), 1..5), 1..5),
        piece in 1_usize..50,
    ) {
        let mut sent = Vec::new();
        for command in &commands {
            sent.extend_from_slice(format!("*{}\r\n", command.len()).as_bytes());
            for word in command {
                sent.extend_from_slice(format!("${}\r\n", word.len()).as_bytes());
                sent.extend_from_slice(word);
                sent.extend_from_slice(b"\r\n");
            }
        }
        let (mut parser, mut buffer, mut received) = (Parser::default(), BytesMut::new(), Vec::new());
        for piece in sent.chunks(piece) {
            buffer.extend_from_slice(piece);
            while let Some(length) = parser.next(&buffer).expect("they are valid") {
                let get = read_get(&buffer).map(|(key, length)| (key.to_vec(), length));
                let arguments = parser.take(buffer.split_to(length).freeze());
                let is_get = arguments.len() == 2 && arguments.is(0, "GET");
                prop_assert_eq!(get, is_get.then(|| (arguments[1].to_vec(), length)));
                received.push(arguments.from(0).map(<[u8]>::to_vec).collect::<Vec<_>>());
                parser.reuse(arguments);
            }
        }
        prop_assert_eq!(received, commands);
    }

    #[test]
    fn any_bytes_are_commands_or_an_error_but_never_a_panic(input in "(\\*[0-9]{1,2}\r\n|\\$[0-9]{1,2}\r\n|[a-z\"'\\\\ ]|\r\n|-){0,40}", piece in 1_usize..9) {
        let (mut parser, mut buffer) = (Parser::default(), BytesMut::new());
        for piece in input.as_bytes().chunks(piece) {
            buffer.extend_from_slice(piece);
            while let Ok(Some(length)) = parser.next(&buffer) {
                prop_assert!(0 < length && length <= buffer.len());
                let arguments = parser.take(buffer.split_to(length).freeze());
                prop_assert!(arguments.from(0).all(|word| word.len() <= length));
            }
            if parser.next(&buffer).is_err() {
                break;
            }
        }
    }

    #[test]
    fn patterns_match_as_if_all_ways_were_tried(pattern in "[ab*?]{0,8}", text in "[ab]{0,10}") {
        let (pattern, text) = (pattern.as_bytes(), text.as_bytes());
        prop_assert_eq!(matches(pattern, text), matches_slowly(pattern, text));
    }
}
