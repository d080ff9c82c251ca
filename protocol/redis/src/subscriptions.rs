//! Implements `SUBSCRIBE`, only for the channels on which Redis Sentinel announces failovers.
//!
//! Clients that use rondo nodes as Sentinels subscribe to these channels. A node publishes only the changes of the site
//! that takes the writes.

use bytes::Bytes;

use crate::error::CommandError;
use crate::glob::GlobMatcher;
use crate::limits::SUBSCRIPTIONS_MAX;
use crate::reply::Reply;
use crate::unsupported::UnsupportedCause;

/// Most Redis Sentinel event names begin with `+` or `-`. These are the prefixes of the remaining ones.
const EVENTS: [&[u8]; 4] = [b"failover-", b"no-good-slave", b"selected-slave", b"switch-master"];

/// `SUBSCRIBE`, `PSUBSCRIBE`, `UNSUBSCRIBE` or `PUNSUBSCRIBE`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Subscription {
    pub(crate) begins: bool,
    /// Whether `names` holds glob patterns instead of channel names.
    pub(crate) has_patterns: bool,
    /// The channels or patterns. Empty means unsubscribe from all.
    pub(crate) names: Vec<Bytes>,
}

/// The channels and patterns of one connection.
#[derive(Clone, Debug, Default)]
pub(crate) struct Subscriptions {
    channels: Vec<Bytes>,
    patterns: Vec<Bytes>,
}

impl Subscription {
    /// The command name, as it appears in replies.
    fn command(&self) -> &'static str {
        match (self.begins, self.has_patterns) {
            (true, false) => "subscribe",
            (true, true) => "psubscribe",
            (false, false) => "unsubscribe",
            (false, true) => "punsubscribe",
        }
    }
}

impl Subscriptions {
    /// Returns the number of subscribed channels and the number of subscribed patterns.
    pub(crate) fn counts(&self) -> [usize; 2] {
        [self.channels.len(), self.patterns.len()]
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.counts() == [0, 0]
    }

    /// Appends a message for each subscription that matches `channel`.
    pub(crate) fn publish(&self, channel: &[u8], message: &str, reply: &mut Reply<'_>) {
        let named = self.channels.iter().filter(|name| **name == channel).map(|_| None);
        let matching = self.patterns.iter().filter(|pattern| GlobMatcher::new(pattern).matches(channel));
        for pattern in named.chain(matching.map(Some)) {
            reply.push(3 + usize::from(pattern.is_some()));
            reply.bulk(if pattern.is_some() { b"pmessage" } else { b"message" });
            pattern.into_iter().for_each(|pattern| reply.bulk(pattern));
            reply.bulk(channel);
            reply.bulk(message.as_bytes());
        }
    }

    /// Subscribes or unsubscribes, with one reply for each name.
    pub(crate) fn change(&mut self, subscription: &Subscription, reply: &mut Reply<'_>) -> Result<(), CommandError> {
        let command = subscription.command();
        let is_of_sentinel = |name: &Bytes| {
            let is_event =
                matches!(name.first(), Some(b'+' | b'-')) || EVENTS.iter().any(|event| name.starts_with(event));
            is_event || subscription.has_patterns && *name == "*"
        };
        if subscription.begins && !subscription.names.iter().all(is_of_sentinel) {
            let why = "rondo has no publish and subscribe, except for Sentinel channels such as +switch-master; to \
                follow changes to keys, use `rondo watch`";
            let error = CommandError::new(format!("ERR unknown command '{command}': {why}"));
            return Err(error.unsupported(UnsupportedCause::Subscription));
        }
        let known = if subscription.has_patterns { &mut self.patterns } else { &mut self.channels };
        if subscription.begins && SUBSCRIPTIONS_MAX < known.len() + subscription.names.len() {
            return Err(CommandError::new(format!(
                "ERR too many subscriptions: the limit is {SUBSCRIPTIONS_MAX} per connection"
            )));
        }
        let all = if subscription.names.is_empty() { known.clone() } else { subscription.names.clone() };
        let mut tell = |name: Option<&Bytes>, subscriptions: &Subscriptions| {
            reply.push(3);
            reply.bulk(command.as_bytes());
            match name {
                Some(name) => reply.bulk(name),
                None => reply.null(),
            }
            reply.integer(subscriptions.counts().iter().sum::<usize>() as i64);
        };
        if all.is_empty() {
            tell(None, self);
        }
        for name in &all {
            let known = if subscription.has_patterns { &mut self.patterns } else { &mut self.channels };
            known.retain(|known| known != name);
            if subscription.begins {
                known.push(Bytes::copy_from_slice(name));
            }
            tell(Some(name), self);
        }
        Ok(())
    }
}
