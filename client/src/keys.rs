//! Lists the keys of a keyspace.

use std::sync::Arc;

use bytes::Bytes;
use rondo_wire::key_list::{KeyCursor, KeyQuery};
use rondo_wire::limits::{KEY_BYTES_MAX, KEY_PAGE_KEYS_MAX};
use tokio::time::Instant;

use crate::connection::Ask;
use crate::dispatch::{Attempt, Preference};
use crate::error::{BadInput, Error, wrong_kind};
use crate::gate::Rank;
use crate::options::{Options, RequestClass};
use crate::outcome::{Get, Outcome};
use crate::pool::Pool;
use crate::session::Answer;

/// The parameters of a key listing. The default selects the first 1,000 keys of the keyspace.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeysWanted {
    prefix: Bytes,
    count: u16,
    cursor: KeyCursor,
}

/// One page of a keyspace's keys.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Keys {
    /// The keys, in no meaningful order.
    pub keys: Vec<Bytes>,
    /// The cursor of the next page; `None` on the last page.
    pub next: Option<KeyCursor>,
}

impl Default for KeysWanted {
    fn default() -> KeysWanted {
        KeysWanted { prefix: Bytes::new(), count: 1000, cursor: KeyCursor::START }
    }
}

impl KeysWanted {
    /// Returns the default parameters, which select the first 1,000 keys.
    pub fn new() -> KeysWanted {
        KeysWanted::default()
    }

    /// Returns only keys with this prefix (at most 4 KiB). The server still reads all keys, so a prefix makes the reply
    /// smaller but not faster.
    #[must_use]
    pub fn prefix(mut self, prefix: impl AsRef<[u8]>) -> KeysWanted {
        self.prefix = Bytes::copy_from_slice(prefix.as_ref());
        self
    }

    /// Sets the maximum number of keys per page, clamped to 1 to 10,000. Default: 1,000.
    #[must_use]
    pub fn count(mut self, count: u16) -> KeysWanted {
        self.count = count;
        self
    }

    /// Continues after an earlier page: see [`Keys::next`]. A cursor is valid at every node.
    #[must_use]
    pub fn cursor(mut self, cursor: KeyCursor) -> KeysWanted {
        self.cursor = cursor;
        self
    }
}

pub(crate) async fn list(pool: &Arc<Pool>, wanted: &KeysWanted, options: &Options) -> Result<Keys, Error> {
    options.check().map_err(Error::BadInput)?;
    let KeysWanted { prefix, count, cursor } = wanted.clone();
    if KEY_BYTES_MAX < prefix.len() {
        return Err(Error::BadInput(BadInput::Key { bytes: prefix.len() }));
    }
    let keys_max = count.clamp(1, KEY_PAGE_KEYS_MAX as u16);
    let keyspace = options.keyspace.clone();
    let query = KeyQuery { keyspace, options: options.on_the_wire(), cursor, prefix, keys_max };
    let deadline = Instant::now() + options.timeout;
    let (ask, mut attempt, mut failed_at, mut rank) = (Ask::Keys(query), 1, None, Rank::New);
    loop {
        let pass = pool.gate.enter(1, rank, options.timeout, deadline).await?;
        pool.refresh_if_wanted();
        let mut targets = pool.targets(cursor.token());
        pool.order(&mut targets, Preference { failed_at: failed_at.as_ref(), ..Preference::default() });
        let ended = pool.ask(&mut targets, &ask, RequestClass::Ordinary, deadline).await;
        ended.report(pass);
        let Attempt { answer, address, .. } = ended;
        let error = match answer {
            Ok(Answer::Data(Ok(Outcome::Get(Get { values, context, .. })))) => {
                pool.on_success(attempt, RequestClass::Ordinary);
                let next = core::str::from_utf8(context.as_bytes()).ok().and_then(|next| next.parse().ok());
                return Ok(Keys { keys: values, next: next.filter(|next: &KeyCursor| !next.is_end()) });
            }
            Ok(Answer::Data(Err(error))) | Err(error) => error,
            Ok(_) => return Err(wrong_kind()),
        };
        let Some(after) = pool.retry_after(&error, attempt, RequestClass::Ordinary, deadline) else {
            return Err(error);
        };
        tokio::time::sleep(after).await;
        match error.rate_delay() {
            Some(_) => rank = Rank::Refused,
            None => (attempt, failed_at) = (attempt + 1, address),
        }
    }
}
