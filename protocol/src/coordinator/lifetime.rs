//! Decides when a written value expires.

use core::time::Duration;

use crate::causality::Hlc;
use crate::planted::{Planted, is_planted};
use crate::view::Keyspace;
use crate::wire::reply::Refusal;
use crate::wire::request::RequestOptions;

/// The shortest time that a value lives. An expiry in the past could be behind the sweep horizon, so that the value
/// would be purged before it has replaced its predecessor on all replicas.
const SHORTEST: Duration = Duration::from_millis(1);

/// The limits of a written value's life. The earlier one applies, and without both the value never expires.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ValueLifetime {
    ttl: Option<Duration>,
    until: Option<Hlc>,
}

impl ValueLifetime {
    /// A time to live beyond the keyspace's maximum is refused, but a time of expiry is brought forward. The writer has
    /// read that time from a value, which may be older than the maximum.
    #[inline]
    pub(crate) fn new(options: &RequestOptions, keyspace: &Keyspace) -> Result<ValueLifetime, Refusal> {
        Ok(match options.ttl.filter(|_| options.is_ttl_absolute) {
            Some(since_1970) => ValueLifetime { ttl: keyspace.ttl_max, until: Hlc(0).expiry_after(since_1970) },
            None => ValueLifetime { ttl: keyspace.lifetime(options.ttl)?, until: None },
        })
    }

    /// Returns the expiry time of a value that is written at the time `wall`. The hybrid clock is not used, because it
    /// may be far ahead after a restart.
    pub(crate) fn expiry(self, wall: Hlc) -> Option<Hlc> {
        let shortened = if is_planted(Planted::ExpiresEarly) { 2 } else { 1 };
        let after_ttl = self.ttl.and_then(|ttl| wall.expiry_after(ttl / shortened));
        let Some(until) = self.until else { return after_ttl };
        after_ttl.into_iter().chain(wall.expiry_after(SHORTEST).max(Some(until))).min()
    }

    /// Replaces a time of expiry in `options` with a time to live, which is all that peers understand.
    pub(crate) fn for_peer(self, options: RequestOptions, wall: Hlc) -> RequestOptions {
        if !options.is_ttl_absolute {
            return options;
        }
        let left = |until: Hlc| Duration::from_millis(until.millis().saturating_sub(wall.millis())).max(SHORTEST);
        let ttl = self.until.map_or(Duration::MAX, left).min(self.ttl.unwrap_or(Duration::MAX));
        RequestOptions { ttl: Some(ttl), is_ttl_absolute: false, ..options }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::view::ConflictPolicy;

    #[test]
    fn a_time_of_expiry_is_kept_between_now_and_the_maximum_of_the_keyspace() {
        let (millis, wall) = (Duration::from_millis, Hlc::from_millis(1000));
        for (until, ttl_max, expected) in [
            (millis(5000), None, Some(5000)),
            (millis(5000), Some(millis(9000)), Some(5000)),
            (millis(5000), Some(millis(2000)), Some(3000)),
            (millis(10), None, Some(1001)),
            (Duration::MAX, None, None),
            (Duration::MAX, Some(millis(2000)), Some(3000)),
        ] {
            let keyspace =
                Keyspace { ttl: Some(millis(7)), ttl_max, ..Keyspace::new("carts", 3, ConflictPolicy::Siblings) };
            let options = RequestOptions { ttl: Some(until), is_ttl_absolute: true, ..RequestOptions::default() };
            let lifetime_of = |options| ValueLifetime::new(&options, &keyspace).expect("it is within the maximum");
            let forwarded = lifetime_of(options).for_peer(options, wall);
            assert!(!forwarded.is_ttl_absolute);
            let expiries = [options, forwarded].map(|options| lifetime_of(options).expiry(wall).map(Hlc::millis));
            assert_eq!(expiries, [expected; 2], "{until:?} {ttl_max:?}");
        }
    }
}
