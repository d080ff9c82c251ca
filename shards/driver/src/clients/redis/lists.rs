//! `SCAN`, `KEYS` and `DBSIZE`: lists keys page by page, merging each page from the results of all shards of this node.
//!
//! `SCAN` with `TYPE` also reads the listed keys to find their types. Keys whose values did not fit into the batch
//! reply are read again.
//!
//! ```text
//!   ╭─the next page─╮
//!   ▼               │
//! listing a page ───┴─┬─► reply
//!                     ╰─► reading its keys, for SCAN with TYPE ─┬─► reply
//!                               ▲                               │
//!                               ╰────those that had no space────╯
//! ```

use core::num::NonZeroU16;

use bytes::Bytes;
use rondo_protocol::key_list::{KeyCursor, KeyPage, KeyPageBuilder, KeyQuery};
use rondo_protocol::limits::{FRAME_BODY_BYTES_MAX, KEY_PAGE_KEYS_MAX};
use rondo_protocol::now::{Instant, Now};
use rondo_protocol::ring::{ObjectKey, VNodeBits};
use rondo_protocol::view::Keyspace;
use rondo_protocol::wire::reply::{DataReply, Refusal};
use rondo_protocol::wire::request::DataRequest;
use rondo_redis::{KeyList, ListReply, Protocol, Reply, prefix};

use super::RedisClient;
use super::keys::read_options;
use super::replies::state_of;
use super::tasks::{FollowUp, TaskKind, TaskProgress};
use super::texts::error_of;
use crate::clients::limits::{REDIS_LIST_KEYS_MAX, REDIS_LIST_WITHIN};

/// The `SCAN` cursors given to clients are multiples of this number, because some clients convert a cursor to floating
/// point. Such a multiple has at most 15 significant digits and 53 significant bits. A client therefore sends it back
/// unchanged, however it prints the float. Any other 63-bit cursor is still accepted as a position in the ring.
const CURSOR_STEP: u64 = 640_000;

/// The state of a running `SCAN`, `KEYS` or `DBSIZE`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Listing {
    query: KeyQuery,
    /// The page that is being listed; `None` between two pages.
    page: Option<KeyPageBuilder>,
    list: KeyList,
    found: Vec<Bytes>,
    found_bytes: usize,
    /// Keys of the page that are being read, to find out the types of their values.
    unchecked: Vec<Bytes>,
    count: u64,
    /// The number of keys on the pages listed so far.
    seen: usize,
    /// The time after which the key listing starts no further page.
    until: Instant,
    /// True if the listing has covered the start of the ring, by beginning there or by wrapping around. Reaching the
    /// end of the ring then means that all keys have been seen.
    has_turned: bool,
}

impl RedisClient<'_> {
    pub(super) fn begin_listing(&mut self, list: KeyList, keyspace: &Keyspace, now: Now) {
        let cursor = match list.reply {
            // Start at a pseudo-random ring position: the token of a key built from the current time.
            ListReply::Any => ObjectKey::new(keyspace.name.as_bytes(), &now.wall.0.to_le_bytes())
                .map(|key| KeyCursor::at(key.token())),
            ListReply::Page | ListReply::All | ListReply::First(_) | ListReply::Count => {
                KeyCursor::from_number(list.cursor)
            }
        };
        let Some(cursor) = cursor else { return self.fail("ERR invalid cursor") };
        let query = KeyQuery {
            keyspace: Bytes::copy_from_slice(keyspace.name.as_bytes()),
            options: read_options(&self.state.session, keyspace),
            cursor,
            prefix: list.pattern.as_ref().map(|pattern| Bytes::copy_from_slice(prefix(pattern))).unwrap_or_default(),
            // For `SCAN`, ask for one extra key. Rounding the cursor down later moves the page's last key to the next
            // page.
            keys_max: (list.keys_max + u16::from(list.reply == ListReply::Page)).min(KEY_PAGE_KEYS_MAX as u16),
        };
        let mut listing = Listing {
            has_turned: cursor == KeyCursor::START,
            query,
            page: None,
            list,
            found: Vec::new(),
            found_bytes: 0,
            unchecked: Vec::new(),
            count: 0,
            seen: 0,
            until: now.instant + REDIS_LIST_WITHIN,
        };
        let requests = listing.requests(self.connections.layout, now.instant);
        self.begin_task(TaskKind::Listing(Box::new(listing)), Some(FollowUp::Requests(requests)));
    }
}

impl Listing {
    /// Advances the key listing with the answers to its last requests. Returns the next requests, or the command's
    /// final reply or error.
    pub(super) fn take(
        &mut self,
        answers: &[&DataReply],
        layout: (VNodeBits, NonZeroU16),
        protocol: Protocol,
        now: Instant,
    ) -> TaskProgress {
        let mut out = Vec::new();
        let mut reply = Reply::new(&mut out, protocol);
        let taken = match self.page.as_mut().map(|page| page.on_answers(answers.iter().copied(), now)) {
            Some(listed) => listed.map(|page| page.into_iter().for_each(|page| self.take_page(page, &mut reply, now))),
            None => self.take_types(answers, &mut reply),
        };
        match taken {
            Err(refused) => TaskProgress::Failed(error_of(&refused, true).unwrap_or_default()),
            Ok(()) if out.is_empty() => TaskProgress::More(self.requests(layout, now)),
            Ok(()) => TaskProgress::Reply(out),
        }
    }

    /// Adds one page of listed keys to the result of the command. If no further requests are needed, appends the
    /// command's reply to `reply`.
    fn take_page(&mut self, KeyPage { mut next, mut keys, .. }: KeyPage, reply: &mut Reply<'_>, now: Instant) {
        self.page = None;
        if self.list.reply == ListReply::Page && !next.is_end() {
            // Round the cursor down to a value that survives a client's conversion to floating point. Keys beyond the
            // rounded cursor are left for the next page.
            let rounded = KeyCursor::from_number(next.number() / CURSOR_STEP * CURSOR_STEP).unwrap_or(next);
            if self.query.cursor < rounded {
                keys.retain(|key| key.token() < rounded.token());
                next = rounded;
            }
        }
        let mut is_wanted = self.list.filter();
        let wanted = keys.iter().filter(move |key| is_wanted(key.key()));
        self.seen += keys.len();
        if self.list.reply == ListReply::Count {
            self.count += wanted.count() as u64;
        } else {
            self.found.extend(wanted.map(|key| Bytes::copy_from_slice(key.key())));
            self.found_bytes = self.found.iter().map(Bytes::len).sum();
        }
        let is_over = next.is_end();
        let is_full = REDIS_LIST_KEYS_MAX <= self.seen || FRAME_BODY_BYTES_MAX < self.found_bytes || self.until <= now;
        match self.list.reply {
            ListReply::Page => {
                self.query.cursor = next;
                match self.list.type_name {
                    // The cursor is not a multiple of `CURSOR_STEP`, because rounding it down would have dropped the
                    // whole page. List another page before replying.
                    _ if !next.number().is_multiple_of(CURSOR_STEP) => {}
                    Some(_) if !self.found.is_empty() => self.unchecked = core::mem::take(&mut self.found),
                    Some(_) | None => self.append_page(reply),
                }
            }
            ListReply::First(count) if is_over || count <= self.found.len() => {
                self.found.truncate(count);
                self.append_found(reply);
            }
            ListReply::All if is_over => self.append_found(reply),
            ListReply::All | ListReply::First(_) if is_full => {
                reply.error("ERR listing the keys exceeds the limit of 100000 keys or 5 s; use SCAN");
            }
            ListReply::Count if is_over => reply.integer(self.count as i64),
            // The listing has reached its limit. Keys are spread evenly over the ring, so extrapolate the total from
            // the fraction of the ring listed so far.
            ListReply::Count if is_full => {
                let (count, part) = (u128::from(self.count), u128::from(next.number().max(1)));
                reply.integer(((count << 63) / part) as i64);
            }
            ListReply::Any if !self.found.is_empty() => reply.bulk(&self.found[0]),
            ListReply::Any if is_over && self.has_turned => reply.null(),
            ListReply::Any if is_full => {
                reply.error("ERR RANDOMKEY reached its search limit and found only keys of other keyspaces; use SCAN")
            }
            ListReply::Any => {
                self.has_turned |= is_over;
                self.query.cursor = next;
            }
            ListReply::All | ListReply::First(_) | ListReply::Count => {
                self.query.cursor = next;
            }
        }
    }

    /// Applies the `TYPE` filter of `SCAN`. `answers` holds the values that were read for the page's keys. Appends the
    /// reply once all keys of the page are checked. If a read has failed, returns its answer as the error.
    fn take_types(&mut self, answers: &[&DataReply], reply: &mut Reply<'_>) -> Result<(), DataReply> {
        for (key, answer) in core::mem::take(&mut self.unchecked).into_iter().zip(answers) {
            match answer {
                // The value did not fit in the batch reply, so read it again. The first key always fits, so each retry
                // has fewer keys.
                DataReply::Refused { refusal: Refusal::ReplyFull, .. } => self.unchecked.push(key),
                answer if error_of(answer, true).is_some() => return Err((*answer).clone()),
                answer if self.list.type_name.as_deref() == Some(state_of(answer).type_name()) => self.found.push(key),
                _ => {}
            }
        }
        if self.unchecked.is_empty() {
            self.append_page(reply);
        }
        Ok(())
    }

    /// Returns the requests that continue the listing or, if keys still need a type check, read their values.
    fn requests(&mut self, (bits, shards): (VNodeBits, NonZeroU16), now: Instant) -> Vec<DataRequest> {
        if self.unchecked.is_empty() {
            let page = self.page.get_or_insert_with(|| KeyPageBuilder::new(self.query.clone(), now));
            return page.requests(bits, shards);
        }
        let key = |key: &Bytes| ObjectKey::new(&self.query.keyspace, key).expect("it was listed");
        let options = self.query.options;
        self.unchecked.iter().map(|one| DataRequest::Get { key: key(one), options }).collect()
    }

    fn append_page(&self, reply: &mut Reply<'_>) {
        reply.array(2);
        reply.bulk(self.query.cursor.to_string().as_bytes());
        self.append_found(reply);
    }

    fn append_found(&self, reply: &mut Reply<'_>) {
        reply.array(self.found.len());
        self.found.iter().for_each(|key| reply.bulk(key));
    }
}
