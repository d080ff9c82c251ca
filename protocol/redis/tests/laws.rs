//! Laws for any input.

use bytes::{Bytes, BytesMut};
use proptest::prelude::*;
use rondo_redis::{
    ExpireCondition, GlobMatcher, HashCommand, KeyCommand, KeyRequest, KeyState, Lifetimes, Moment, OpenKey, Parser,
    Protocol, read_get,
};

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

/// Commands on the fields of a hash, and some that read, expire or replace its key.
fn key_command() -> impl Strategy<Value = KeyCommand> {
    let name = || "[a-l]".prop_map(Bytes::from);
    let names = || prop::collection::vec(name(), 1..12);
    let fields = prop::collection::vec((name(), "[1x]{0,2}".prop_map(Bytes::from)), 1..6);
    let on_hash = prop_oneof![
        fields.prop_map(|fields| HashCommand::Set { fields, says_ok: false }),
        name().prop_map(|name| HashCommand::Add(name, 1)),
        name().prop_map(|name| HashCommand::SetAbsent(name, "5".into())),
        names().prop_map(HashCommand::GetMany),
        names().prop_map(HashCommand::Delete),
        Just(HashCommand::All { names: true, values: true }),
    ];
    let on_key = prop::sample::select(vec![
        KeyCommand::Delete,
        KeyCommand::Add(1),
        KeyCommand::Type,
        KeyCommand::MemoryUsage,
        KeyCommand::Persist,
        KeyCommand::ExpireAt(Some(5), ExpireCondition::default()),
        KeyCommand::ExpireAt(Some(50), ExpireCondition::default()),
    ]);
    prop_oneof![4 => on_hash.prop_map(|command| KeyCommand::Hash(Box::new(command))), 1 => on_key]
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
    fn a_transaction_gives_the_replies_and_the_state_of_its_single_commands(
        commands in prop::collection::vec(key_command(), 1..60),
        default in prop::option::of(Just(100)),
    ) {
        let moment = Moment { now: 10, lifetimes: Lifetimes { default, longest: None }, seed: 0 };
        let mut key = OpenKey::new(KeyState::default(), moment);
        let (mut state, mut is_written) = (KeyState::default(), false);
        for command in commands {
            let (request, mut together, mut alone) = (KeyRequest::One("k".into(), command), Vec::new(), Vec::new());
            key.apply(&request, Protocol::Resp2, &mut together);
            is_written |= request.apply(&moment, &mut state, Protocol::Resp2, &mut alone);
            prop_assert_eq!(together, alone);
        }
        prop_assert_eq!(key.close(), (state, is_written));
    }

    #[test]
    fn patterns_match_as_if_all_ways_were_tried(
        start in "|a{55,70}",
        pattern in "[ab*?]{0,8}",
        texts in prop::collection::vec("[ab]{0,10}", 1..5),
    ) {
        let pattern = format!("{start}{pattern}").into_bytes();
        let mut matcher = GlobMatcher::new(&pattern);
        for text in texts {
            let text = format!("{start}{text}").into_bytes();
            prop_assert_eq!(matcher.matches(&text), matches_slowly(&pattern, &text));
        }
    }
}
