//! The time to live of written values.

use core::fmt;
use core::str::FromStr;
use core::time::Duration;

use crate::units::parse_duration;

/// `None` sends no TTL, so that the keyspace's applies.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Ttl(pub(crate) Option<Duration>);

impl FromStr for Ttl {
    type Err = String;

    fn from_str(text: &str) -> Result<Ttl, String> {
        if text == "none" {
            return Ok(Ttl(None));
        }
        let ttl = parse_duration(text)?;
        if ttl.is_zero() { Err("the TTL must be greater than 0".to_owned()) } else { Ok(Ttl(Some(ttl))) }
    }
}

impl fmt::Display for Ttl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(ttl) => write!(f, "{ttl:?}"),
            None => f.write_str("none"),
        }
    }
}
