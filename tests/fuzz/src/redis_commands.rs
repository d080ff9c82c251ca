//! What a Redis client sends: a stream of commands, each of which gets exactly one reply.

use std::collections::BTreeMap;

use bytes::BytesMut;
use rondo_redis::{ClientFacts, KeyRequest, KeyState, Moment, NodeFacts, Parser, Queued, Reply, Session, Step};

/// What a Redis client sends: a stream of commands, each of which gets exactly one reply.
pub fn redis_commands(stream: &[u8]) {
    let address = ([127, 0, 0, 1], 6379).into();
    let mut session = Session::new(ClientFacts { id: 1, from: address, to: address, since: 0 }, false);
    let (mut parser, mut buffer, mut keys) = (Parser::default(), BytesMut::from(stream), BTreeMap::new());
    let (moment, node) = (Moment { now: 1_700_000_000_000, ..Moment::default() }, NodeFacts::default());
    while let Ok(Some(length)) = parser.next(&buffer) {
        let arguments = parser.take(buffer.split_to(length).freeze());
        if arguments.is_empty() {
            continue;
        }
        let mut out = Vec::new();
        let mut apply = |request: &KeyRequest, protocol, out: &mut Vec<u8>| {
            let items: Vec<_> = request.items().collect();
            let mut append = |index: usize, out: &mut Vec<u8>| {
                let (key, command): (_, _) = items[index];
                let state: &mut KeyState = keys.entry(key.clone()).or_default();
                command.apply(&moment, state, &mut Reply::new(out, protocol));
            };
            match request {
                KeyRequest::One(..) => append(0, out),
                KeyRequest::Many(_, joined) => joined.join(items.len(), protocol, out, append),
            }
        };
        match session.handle(&arguments, &moment, &node, &mut out) {
            Step::Keys(request) => apply(&request, session.protocol(), &mut out),
            Step::Execute(queued, _) => {
                Reply::new(&mut out, session.protocol()).array(queued.len());
                queued.iter().for_each(|queued| match queued {
                    Queued::Answered(reply) => out.extend_from_slice(reply),
                    Queued::Keys(request) => apply(request, session.protocol(), &mut out),
                    // The interpreter would run it.
                    Queued::Script(_) => Reply::new(&mut out, session.protocol()).null(),
                });
            }
            Step::Login(_, hello) => session.log_in(hello, &node, &mut out),
            Step::Replied | Step::Quit | Step::Reset => {}
            // The shard replies to the others.
            _ => continue,
        }
        assert_eq!(reply_length(&out), Some(out.len()), "{}", out.escape_ascii());
    }
}

/// The length of the first reply in `bytes`.
fn reply_length(bytes: &[u8]) -> Option<usize> {
    let end = bytes.windows(2).position(|pair| pair == b"\r\n")? + 2;
    let count = || core::str::from_utf8(&bytes[1..end - 2]).ok()?.parse::<i64>().ok();
    let items = match bytes.first()? {
        b'+' | b'-' | b':' | b'_' => 0,
        b'$' | b'=' => {
            return Some(count()?.max(-2) as isize)
                .map(|length| if length < 0 { end } else { end + length as usize + 2 });
        }
        b'*' | b'~' => count()?.max(0),
        b'%' => 2 * count()?,
        _ => return None,
    };
    (0..items).try_fold(end, |at, _| Some(at + reply_length(bytes.get(at..)?)?))
}
