//! Encodes replies in RESP2 or RESP3.

/// The RESP version in which replies are encoded. Clients choose it with `HELLO`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Protocol {
    #[default]
    Resp2,
    Resp3,
}

/// Appends replies to a buffer.
#[derive(Debug)]
pub struct Reply<'a> {
    out: &'a mut Vec<u8>,
    protocol: Protocol,
}

impl<'a> Reply<'a> {
    pub fn new(out: &'a mut Vec<u8>, protocol: Protocol) -> Reply<'a> {
        Reply { out, protocol }
    }

    /// Returns the number of bytes in the output buffer.
    pub fn size(&self) -> usize {
        self.out.len()
    }

    pub fn ok(&mut self) {
        self.simple("OK");
    }

    /// A simple string, which must not contain line ends.
    pub fn simple(&mut self, text: &str) {
        self.line(b'+', text.as_bytes());
    }

    /// Appends an error reply. Clients tell errors apart by the first word of `message`. Line breaks are replaced with
    /// spaces.
    pub fn error(&mut self, message: &str) {
        self.out.push(b'-');
        self.out.extend(message.bytes().map(|byte| if byte == b'\r' || byte == b'\n' { b' ' } else { byte }));
        self.out.extend_from_slice(b"\r\n");
    }

    #[inline]
    pub fn integer(&mut self, number: i64) {
        self.out.push(b':');
        push_number(self.out, number);
        self.out.extend_from_slice(b"\r\n");
    }

    #[inline]
    pub fn bulk(&mut self, bytes: &[u8]) {
        self.out.reserve(bytes.len() + 16);
        self.out.push(b'$');
        push_number(self.out, bytes.len() as i64);
        self.out.extend_from_slice(b"\r\n");
        self.out.extend_from_slice(bytes);
        self.out.extend_from_slice(b"\r\n");
    }

    /// A null bulk string.
    #[inline]
    pub fn null(&mut self) {
        self.out.extend_from_slice(match self.protocol {
            Protocol::Resp2 => b"$-1\r\n",
            Protocol::Resp3 => b"_\r\n",
        });
    }

    pub fn null_array(&mut self) {
        self.out.extend_from_slice(match self.protocol {
            Protocol::Resp2 => b"*-1\r\n",
            Protocol::Resp3 => b"_\r\n",
        });
    }

    /// The header of an array; `items` replies must follow.
    pub fn array(&mut self, items: usize) {
        self.header(b'*', items);
    }

    /// The header of a map; `pairs` keys and values must follow.
    pub fn map(&mut self, pairs: usize) {
        match self.protocol {
            Protocol::Resp2 => self.header(b'*', 2 * pairs),
            Protocol::Resp3 => self.header(b'%', pairs),
        }
    }

    /// Appends the header of an array of pairs. For each pair, call [`Reply::pair`] and then append two replies.
    pub(crate) fn pairs(&mut self, pairs: usize) {
        self.array(if self.protocol == Protocol::Resp3 { pairs } else { 2 * pairs });
    }

    /// Begins one pair in an array of pairs. RESP3 nests each pair in its own array. RESP2 uses a flat array, so
    /// nothing is written.
    pub(crate) fn pair(&mut self) {
        if self.protocol == Protocol::Resp3 {
            self.array(2);
        }
    }

    /// The header of a set; `items` replies must follow.
    pub fn set(&mut self, items: usize) {
        self.header(if self.protocol == Protocol::Resp3 { b'~' } else { b'*' }, items);
    }

    /// The header of a push message; `items` replies must follow.
    pub fn push(&mut self, items: usize) {
        self.header(if self.protocol == Protocol::Resp3 { b'>' } else { b'*' }, items);
    }

    /// Human-readable text: a verbatim string in RESP3, a bulk string in RESP2.
    pub fn text(&mut self, text: &str) {
        if self.protocol == Protocol::Resp2 {
            return self.bulk(text.as_bytes());
        }
        self.header(b'=', text.len() + 4);
        self.out.extend_from_slice(b"txt:");
        self.out.extend_from_slice(text.as_bytes());
        self.out.extend_from_slice(b"\r\n");
    }

    /// Appends replies that are already encoded.
    pub fn encoded(&mut self, replies: &[u8]) {
        self.out.extend_from_slice(replies);
    }

    fn header(&mut self, kind: u8, count: usize) {
        self.out.push(kind);
        push_number(self.out, count as i64);
        self.out.extend_from_slice(b"\r\n");
    }

    fn line(&mut self, kind: u8, text: &[u8]) {
        self.out.push(kind);
        self.out.extend_from_slice(text);
        self.out.extend_from_slice(b"\r\n");
    }
}

/// Appends a decimal number.
#[inline]
fn push_number(out: &mut Vec<u8>, number: i64) {
    let (mut digits, mut start, mut rest) = ([0; 20], 20, number.unsigned_abs());
    loop {
        start -= 1;
        digits[start] = b'0' + (rest % 10) as u8;
        rest /= 10;
        if rest == 0 {
            break;
        }
    }
    if number < 0 {
        out.push(b'-');
    }
    out.extend_from_slice(&digits[start..]);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(protocol: Protocol, write: impl FnOnce(&mut Reply<'_>)) -> String {
        let mut out = Vec::new();
        write(&mut Reply::new(&mut out, protocol));
        String::from_utf8(out).expect("text")
    }

    #[test]
    fn replies_have_the_form_of_their_version() {
        let all = |reply: &mut Reply<'_>| {
            reply.ok();
            reply.null();
            reply.null_array();
            reply.map(1);
            reply.set(1);
            reply.array(0);
            reply.text("hi");
        };
        assert_eq!(written(Protocol::Resp2, all), "+OK\r\n$-1\r\n*-1\r\n*2\r\n*1\r\n*0\r\n$2\r\nhi\r\n");
        assert_eq!(written(Protocol::Resp3, all), "+OK\r\n_\r\n_\r\n%1\r\n~1\r\n*0\r\n=6\r\ntxt:hi\r\n");
    }

    #[test]
    fn numbers_are_written_to_their_last_digit() {
        for number in [0, 7, 10, -1, 1234567890, i64::MAX, i64::MIN] {
            assert_eq!(written(Protocol::Resp2, |reply| reply.integer(number)), format!(":{number}\r\n"));
        }
    }

    #[test]
    fn an_error_is_one_line_whatever_it_quotes() {
        assert_eq!(written(Protocol::Resp2, |reply| reply.error("ERR no 'a\r\n+OK'")), "-ERR no 'a  +OK'\r\n");
    }
}
