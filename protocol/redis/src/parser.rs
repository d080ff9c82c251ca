//! Incremental parser of RESP commands.
//!
//! A command is an array of bulk strings, or an inline command (one line of words). Each length is checked when it is
//! read, and memory is allocated only for bytes that have arrived. Parsing of an incomplete command resumes where it
//! stopped.

use core::ops::Range;

use bytes::{BufMut, Bytes, BytesMut};

use crate::arguments::Arguments;
use crate::limits::{
    ARGUMENTS_BEFORE_LOGIN_MAX, ARGUMENTS_MAX, COMMAND_BYTES_BEFORE_LOGIN_MAX, COMMAND_BYTES_MAX, COUNT_LINE_BYTES_MAX,
    INLINE_BYTES_MAX,
};

/// Reads the commands of one connection.
#[derive(Debug, Default)]
pub struct Parser {
    /// The number of arguments of the current command that have not arrived. `None` at the beginning of a command.
    missing: Option<usize>,
    /// Bytes of the current command that have been parsed.
    read: usize,
    /// The byte ranges of the arguments parsed so far.
    places: Vec<Range<u32>>,
    /// The unquoted words of an inline command.
    words: Option<Bytes>,
    /// Whether the client still has to log in. Until it does, only short commands are accepted.
    is_restricted: bool,
}

/// The input is not a valid command. The connection must be closed, because the beginning of the next command is
/// unknown.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ProtocolError {
    ArrayLength,
    BulkLength,
    /// An argument begins with this byte instead of `$`.
    NoBulk(u8),
    /// An argument is not followed by CRLF.
    NoLineEnd,
    Quotes,
    LineTooLong,
    /// Too many arguments or bytes for a client that has not logged in.
    BeforeLogin,
    /// The input is an HTTP request. The connection is closed without a reply, so that a web page cannot send Redis
    /// commands through a browser.
    Http,
}

impl ProtocolError {
    /// Returns the error reply to send before closing the connection. `None` means that the connection is closed
    /// without a reply.
    pub fn reply(self) -> Option<String> {
        let what = match self {
            ProtocolError::ArrayLength => "invalid multibulk length",
            ProtocolError::BulkLength => "invalid bulk length",
            ProtocolError::NoBulk(found) => {
                return Some(format!("ERR Protocol error: expected '$', got '{}'", found.escape_ascii()));
            }
            ProtocolError::NoLineEnd => "expected CRLF after an argument",
            ProtocolError::Quotes => "unbalanced quotes in request",
            ProtocolError::LineTooLong => "too big inline request",
            ProtocolError::BeforeLogin => "unauthenticated multibulk length",
            ProtocolError::Http => return None,
        };
        Some(format!("ERR Protocol error: {what}"))
    }
}

impl Parser {
    /// Sets whether the client still has to log in. Until it does, only short commands are accepted.
    pub fn restrict(&mut self, is_restricted: bool) {
        self.is_restricted = is_restricted;
    }

    /// Parses the command at the start of `input` and returns its length, or `None` if it is incomplete. Until the
    /// command is complete, each call must pass input that starts with the same bytes. Once it is complete,
    /// [`Parser::take`] returns its arguments.
    pub fn next(&mut self, input: &[u8]) -> Result<Option<usize>, ProtocolError> {
        if self.missing.is_none() {
            match input.first() {
                None => return Ok(None),
                Some(b'*') => {}
                Some(_) => return self.next_line(input),
            }
            let Some((count, start)) = number(input, 1).map_err(|()| ProtocolError::ArrayLength)? else {
                return Ok(None);
            };
            let most = if self.is_restricted { ARGUMENTS_BEFORE_LOGIN_MAX } else { ARGUMENTS_MAX };
            match usize::try_from(count) {
                Ok(count) if count <= most => (self.missing, self.read) = (Some(count), start),
                Ok(count) if count <= ARGUMENTS_MAX => return Err(ProtocolError::BeforeLogin),
                Ok(_) => return Err(ProtocolError::ArrayLength),
                Err(_) => (self.missing, self.read) = (Some(0), start), // A null array asks nothing.
            }
        }
        while let Some(missing @ 1..) = self.missing {
            match input.get(self.read) {
                None => return Ok(None),
                Some(b'$') => {}
                Some(found) => return Err(ProtocolError::NoBulk(*found)),
            }
            let Some((length, start)) = number(input, self.read + 1).map_err(|()| ProtocolError::BulkLength)? else {
                return Ok(None);
            };
            let end = usize::try_from(length).ok().and_then(|length| start.checked_add(length));
            let end = end.filter(|end| *end < COMMAND_BYTES_MAX).ok_or(ProtocolError::BulkLength)?;
            if self.is_restricted && COMMAND_BYTES_BEFORE_LOGIN_MAX < end {
                return Err(ProtocolError::BeforeLogin);
            }
            match input.get(end..end + 2) {
                None => return Ok(None),
                Some(b"\r\n") => {}
                Some(_) => return Err(ProtocolError::NoLineEnd),
            }
            self.places.push(start as u32..end as u32);
            (self.read, self.missing) = (end + 2, Some(missing - 1));
        }
        Ok(Some(self.read))
    }

    /// Returns the arguments of the command that was just parsed, and resets the parser. `command` must hold that
    /// command's bytes.
    pub fn take(&mut self, command: Bytes) -> Arguments {
        (self.missing, self.read) = (None, 0);
        let bytes = self.words.take().unwrap_or(command);
        Arguments { bytes, places: core::mem::take(&mut self.places) }
    }

    /// Discards the state of a partly parsed command. Call it when other code, such as the `GET` fast path, has
    /// consumed that command's bytes.
    pub fn restart(&mut self) {
        (self.missing, self.read) = (None, 0);
        self.places.clear();
    }

    /// Takes back the `Arguments` of a finished command, so that the next command can reuse their allocation.
    pub fn reuse(&mut self, arguments: Arguments) {
        if self.places.capacity() == 0 && arguments.places.capacity() <= 64 {
            self.places = arguments.places;
            self.places.clear();
        }
    }

    /// Parses an inline command.
    fn next_line(&mut self, input: &[u8]) -> Result<Option<usize>, ProtocolError> {
        let Some(end) = input.iter().take(INLINE_BYTES_MAX).position(|byte| *byte == b'\n') else {
            return if input.len() < INLINE_BYTES_MAX { Ok(None) } else { Err(ProtocolError::LineTooLong) };
        };
        let line = input[..end].strip_suffix(b"\r").unwrap_or(&input[..end]);
        let words = split(line, &mut self.places).ok_or(ProtocolError::Quotes)?;
        let first = self.places.first().map(|place| &words[..place.end as usize]).unwrap_or_default();
        if first.eq_ignore_ascii_case(b"POST") || first.eq_ignore_ascii_case(b"Host:") {
            return Err(ProtocolError::Http);
        }
        (self.words, self.missing, self.read) = (Some(words), Some(0), end + 1);
        Ok(Some(self.read))
    }
}

/// Parses the number in the RESP length line that begins at `start`. Returns it with the offset of the next line, or
/// `None` if the line is incomplete.
#[inline]
fn number(input: &[u8], start: usize) -> Result<Option<(i64, usize)>, ()> {
    let (mut at, is_negative) = match input.get(start) {
        Some(b'-') => (start + 1, true),
        _ => (start, false),
    };
    let (first, mut number) = (at, 0_i64);
    while let Some(digit) = input.get(at).map(|byte| byte.wrapping_sub(b'0')).filter(|digit| *digit < 10) {
        if COUNT_LINE_BYTES_MAX <= at - start {
            return Err(());
        }
        number = number.saturating_mul(10).saturating_add(digit.into());
        at += 1;
    }
    match input.get(at..at + 2) {
        Some(b"\r\n") if first < at => Ok(Some((if is_negative { -number } else { number }, at + 2))),
        Some(_) => Err(()),
        None if input.get(at).is_none_or(|byte| *byte == b'\r') => Ok(None),
        None => Err(()),
    }
}

/// Splits a line into words, which may be quoted as in a C program. `None` if the quotes do not match.
fn split(line: &[u8], places: &mut Vec<Range<u32>>) -> Option<Bytes> {
    let (mut words, mut rest) = (BytesMut::new(), line);
    loop {
        rest = rest.trim_ascii_start();
        if rest.is_empty() {
            return Some(words.freeze());
        }
        let (start, mut quote) = (words.len(), None);
        loop {
            rest = match (quote, rest) {
                (None, []) => break,
                (Some(_), []) => return None,
                (None, [space, ..]) if space.is_ascii_whitespace() => break,
                (None, [mark @ (b'"' | b'\''), after @ ..]) => {
                    quote = Some(*mark);
                    after
                }
                (Some(open), [mark, after @ ..]) if open == *mark => {
                    if !after.first().is_none_or(u8::is_ascii_whitespace) {
                        return None; // A closing quote ends the word.
                    }
                    quote = None;
                    after
                }
                (Some(b'"'), [b'\\', b'x', high, low, after @ ..])
                    if high.is_ascii_hexdigit() && low.is_ascii_hexdigit() =>
                {
                    let digit = |byte: u8| char::from(byte).to_digit(16).unwrap_or_default() as u8;
                    words.put_u8(digit(*high) * 16 + digit(*low));
                    after
                }
                (Some(b'"'), [b'\\', escaped, after @ ..]) => {
                    words.put_u8(match escaped {
                        b'n' => b'\n',
                        b'r' => b'\r',
                        b't' => b'\t',
                        b'b' => 8,
                        b'a' => 7,
                        other => *other,
                    });
                    after
                }
                (Some(b'\''), [b'\\', b'\'', after @ ..]) => {
                    words.put_u8(b'\'');
                    after
                }
                (_, [byte, after @ ..]) => {
                    words.put_u8(*byte);
                    after
                }
            };
        }
        places.push(start as u32..words.len() as u32);
    }
}

/// Fast path: parses a `GET` at the start of `input`, and returns its key and the length of the command. Returns `None`
/// if the command is incomplete or is not a `GET`.
#[inline]
pub fn read_get(input: &[u8]) -> Option<(&[u8], usize)> {
    let (before, name) = (b"*2\r\n$3\r\n", input.get(8..11)?);
    if !input.starts_with(before) || !name.eq_ignore_ascii_case(b"GET") || input.get(11..14)? != b"\r\n$" {
        return None;
    }
    let (length, start) = number(input, 14).ok()??;
    let end = start.checked_add(usize::try_from(length).ok()?)?;
    (input.get(end..end.checked_add(2)?)? == b"\r\n").then(|| (&input[start..end], end + 2))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The commands in `input` if it arrives in pieces of `piece` bytes, and the error that ends them.
    fn commands(input: &[u8], piece: usize) -> (Vec<Vec<Vec<u8>>>, Option<ProtocolError>) {
        let (mut parser, mut buffer, mut all) = (Parser::default(), BytesMut::new(), Vec::new());
        for piece in input.chunks(piece) {
            buffer.extend_from_slice(piece);
            loop {
                match parser.next(&buffer) {
                    Ok(None) => break,
                    Ok(Some(length)) => {
                        let arguments = parser.take(buffer.split_to(length).freeze());
                        all.push(arguments.from(0).map(<[u8]>::to_vec).collect());
                    }
                    Err(error) => return (all, Some(error)),
                }
            }
        }
        (all, None)
    }

    fn words(line: &[u8]) -> Vec<Vec<u8>> {
        line.split(|byte| *byte == b' ').map(<[u8]>::to_vec).collect()
    }

    #[test]
    fn commands_are_the_same_however_they_are_cut() {
        let input = b"*2\r\n$3\r\nGET\r\n$5\r\na\r\nbc\r\nSET  k v\r\n*0\r\n\r\n*1\r\n$4\r\nPING\r\n*-1\r\nQUIT\n";
        let get = vec![b"GET".to_vec(), b"a\r\nbc".to_vec()];
        let all = vec![get, words(b"SET k v"), vec![], vec![], words(b"PING"), vec![], words(b"QUIT")];
        for piece in 1..=input.len() {
            assert_eq!(commands(input, piece), (all.clone(), None), "in pieces of {piece}");
        }
    }

    #[test]
    fn lengths_that_lie_are_refused_before_anything_follows() {
        for (input, error) in [
            (&b"*65537\r\n"[..], ProtocolError::ArrayLength),
            (b"*99999999999999999999999999999999999999\r\n", ProtocolError::ArrayLength),
            (b"*x\r\n", ProtocolError::ArrayLength),
            (b"*\r\n", ProtocolError::ArrayLength),
            (b"*1\n$4\r\n", ProtocolError::ArrayLength),
            (b"*1\r\n$8388608\r\n", ProtocolError::BulkLength),
            (b"*1\r\n$9223372036854775807\r\n", ProtocolError::BulkLength),
            (b"*1\r\n$-1\r\n", ProtocolError::BulkLength),
            (b"*1\r\n*1\r\n", ProtocolError::NoBulk(b'*')),
            (b"*1\r\n$4\r\nPINGPONG", ProtocolError::NoLineEnd),
            (b"GET \"a\r\n", ProtocolError::Quotes),
            (b"GET \"a\"b\r\n", ProtocolError::Quotes),
        ] {
            for piece in [1, input.len()] {
                assert_eq!(commands(input, piece), (vec![], Some(error)), "{}", input.escape_ascii());
            }
        }
    }

    #[test]
    fn an_endless_command_ends_at_the_limit() {
        let endless = vec![b'x'; INLINE_BYTES_MAX];
        assert_eq!(commands(&endless, 4096).1, Some(ProtocolError::LineTooLong));
        let many = [&b"*65536\r\n"[..], b"$200\r\n"].concat();
        assert_eq!(commands(&many, 7), (vec![], None), "it waits for bytes");
        let long = [&b"*65536\r\n"[..], &[&b"$1000\r\n"[..], &[b'x'; 1000], b"\r\n"].concat().repeat(9000)].concat();
        assert_eq!(commands(&long, 100_000).1, Some(ProtocolError::BulkLength));
    }

    #[test]
    fn a_web_page_gets_no_answer() {
        for input in [&b"POST / HTTP/1.1\r\nHost: localhost:6379\r\n"[..], b"GET / HTTP/1.1\r\nHost: localhost\r\n"] {
            let (_, error) = commands(input, input.len());
            assert_eq!((error, error.and_then(ProtocolError::reply)), (Some(ProtocolError::Http), None));
        }
    }

    #[test]
    fn a_client_without_a_login_sends_short_commands() {
        let next = |input: &[u8]| Parser { is_restricted: true, ..Parser::default() }.next(input);
        assert_eq!(next(b"*11\r\n"), Err(ProtocolError::BeforeLogin));
        assert_eq!(next(b"*1\r\n$16384\r\n"), Err(ProtocolError::BeforeLogin));
        assert_eq!(next(b"*1\r\n$4\r\nPING\r\n"), Ok(Some(14)));
    }

    #[test]
    fn words_of_a_line_may_be_quoted() {
        let (all, error) = commands(b"set \"a b\\x41\\n\" 'it\\'s' \"\"\r\n", 100);
        assert_eq!(all, [vec![b"set".to_vec(), b"a bA\n".to_vec(), b"it's".to_vec(), Vec::new()]]);
        assert_eq!(error, None);
    }

    #[test]
    fn a_get_is_recognised_at_a_glance() {
        let get = b"*2\r\n$3\r\nGet\r\n$3\r\nkey\r\n*1\r\n";
        assert_eq!(read_get(get), Some((&b"key"[..], 22)));
        for cut in 0..22 {
            assert_eq!(read_get(&get[..cut]), None);
        }
        assert_eq!(read_get(b"*2\r\n$3\r\nDEL\r\n$3\r\nkey\r\n"), None);
        assert_eq!(read_get(b"*2\r\n$3\r\nGET\r\n$9223372036854775807\r\nkey\r\n"), None);
    }
}
