//! Fuzzes the parsing and execution of Redis commands.

use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};
use rondo_redis::{Arguments, ClientFacts, KeyRequest, KeyState, Moment, NodeFacts, Parser, Reply, RespSession, Step};

/// Executes a stream of Redis commands and checks that each gets exactly one reply.
pub fn redis_commands(stream: &[u8]) {
    let address = ([127, 0, 0, 1], 6379).into();
    let mut session = RespSession::new(ClientFacts { id: 1, from: address, to: address, since: 0 }, false);
    let (mut parser, mut buffer, mut keys) = (Parser::default(), BytesMut::from(stream), BTreeMap::new());
    while let Ok(Some(length)) = parser.next(&buffer) {
        let arguments = parser.take(buffer.split_to(length).freeze());
        if !arguments.is_empty() {
            let mut out = Vec::new();
            handle(&arguments, &mut session, &mut keys, &mut out);
            assert_eq!(reply_length(&out), Some(out.len()), "{}", out.escape_ascii());
        }
    }
}

fn handle(arguments: &Arguments, session: &mut RespSession, keys: &mut BTreeMap<Bytes, KeyState>, out: &mut Vec<u8>) {
    let (moment, node) = (Moment { now: 1_700_000_000_000, ..Moment::default() }, NodeFacts::default());
    let step = session.handle(arguments, (&moment, &node), |_, _| true, out);
    let protocol = session.protocol();
    match step {
        Step::Keys(request) => {
            let items: Vec<_> = request.items().collect();
            let mut append = |index: usize, out: &mut Vec<u8>| {
                let (key, command) = items[index];
                command.apply(&moment, keys.entry(key.clone()).or_default(), &mut Reply::new(out, protocol));
            };
            match request {
                KeyRequest::One(..) => append(0, out),
                KeyRequest::Many(_, joined) => joined.join(items.len(), protocol, out, append),
            }
        }
        Step::Execute(transaction) => {
            Reply::new(out, protocol).array(transaction.len());
            transaction.for_each(|arguments| handle(&arguments, session, keys, out));
        }
        Step::Login(_, hello) => session.log_in(hello, &node, out),
        Step::Info(request) => Reply::new(out, protocol).text(&request.text(&node, None)),
        Step::Replied | Step::Unsupported(_) | Step::Quit | Step::Reset => {}
        // In a node, the shard replies to the remaining steps.
        _ => Reply::new(out, protocol).null(),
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
