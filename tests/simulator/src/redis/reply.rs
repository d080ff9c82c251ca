//! Parses RESP2 replies.

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Reply {
    Status(String),
    Error(String),
    Integer(i64),
    Text(String),
    Null,
    Array(Vec<Reply>),
}

impl Reply {
    /// Parses the first reply in `input` and returns it with the remaining input. `None` if it is incomplete or
    /// invalid; an invalid reply leaves its client waiting forever.
    pub fn read(input: &str) -> Option<(Reply, &str)> {
        let (line, mut rest) = input.split_once("\r\n")?;
        let reply = match line.split_at_checked(1)? {
            ("+", status) => Reply::Status(status.to_owned()),
            ("-", error) => Reply::Error(error.to_owned()),
            (":", digits) => Reply::Integer(digits.parse().ok()?),
            ("$" | "*", "-1") => Reply::Null,
            ("$", digits) => {
                let (text, after) = rest.split_at_checked(digits.parse().ok()?)?;
                rest = after.strip_prefix("\r\n")?;
                Reply::Text(text.to_owned())
            }
            ("*", digits) => {
                let item = |_| {
                    let (item, after) = Reply::read(rest)?;
                    rest = after;
                    Some(item)
                };
                Reply::Array((0..digits.parse::<usize>().ok()?).map(item).collect::<Option<_>>()?)
            }
            _ => return None,
        };
        Some((reply, rest))
    }
}
