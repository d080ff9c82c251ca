//! The fast path for reads that this shard can answer from its memory alone, whether they come from clients or peers.
//! [`rondo_protocol::ShardCore`] decides which reads qualify.

use core::sync::atomic::Ordering;

use rondo_protocol::access::Principal;
use rondo_protocol::event::OwnCopy;
use rondo_protocol::limits::REQUEST_TIMEOUT_DEFAULT;
use rondo_protocol::node::PeerShard;
use rondo_protocol::now::Now;
use rondo_protocol::object::EncodedObject;
use rondo_protocol::planted::is_any_planted;
use rondo_protocol::register::RegisterRecord;
use rondo_protocol::repair::messages::RepairCursor;
use rondo_protocol::ring::{KeyRef, ObjectKey, Token};
use rondo_protocol::shard_core::OwnRead;
use rondo_protocol::ticket::{Lsn, Ticket};
use rondo_protocol::view::ClusterView;
use rondo_protocol::wire::peer::{CoverAsk, FetchAnswer, Stamp};
use rondo_protocol::wire::reply::{DataReply, Receipt};
use rondo_protocol::wire::request::{DataRequest, Level, RequestOptions};
use rondo_protocol::{ClientRequest, ShardCore};
use rondo_storage::{CachedChecksums, FETCHED_TOGETHER_MAX, MemoryHit, Purpose, ReadResult, ShardStore};

use super::Shard;
use crate::clients::{LocalReads, OwnAnswer};
use crate::store::shortcuts::Shortcut;

/// The result of looking up a client's request in the shard's memory.
pub(super) enum FromMemory {
    Reply(DataReply),
    /// The local copy of a get that needs other replicas too.
    Copy(OwnCopy),
    Nothing,
}

/// A prefetch batch: the tokens of up to [`FETCHED_TOGETHER_MAX`] keys whose objects are needed soon.
#[derive(Debug)]
pub(super) struct Expected {
    purpose: Purpose,
    tokens: [Token; FETCHED_TOGETHER_MAX],
    count: usize,
}

impl Expected {
    pub(super) fn new(purpose: Purpose) -> Expected {
        Expected { purpose, tokens: [Token::MIN; FETCHED_TOGETHER_MAX], count: 0 }
    }

    pub(super) fn add(&mut self, token: Token) {
        self.tokens[self.count] = token;
        self.count += 1;
    }
}

impl LocalReads for Shard {
    fn view(&self) -> &ClusterView {
        Shard::view(self)
    }

    #[inline]
    fn prefetch(&self, tokens: &[Token]) {
        self.store.prefetch(&tokens[..tokens.len().min(FETCHED_TOGETHER_MAX)], Purpose::Read);
    }

    fn needs_peers(&self, keyspace: &[u8], level: Level) -> bool {
        let view = Shard::view(self);
        let Some((keyspace, copies)) = view.place(keyspace) else { return false };
        let replicas = copies.ring.min(u8::try_from(view.ring.nodes().len()).unwrap_or(u8::MAX));
        let level = if level == Level::Default { keyspace.read } else { level };
        level.required(replicas).is_some_and(|required| 1 < required)
    }

    #[inline]
    fn answer_get(
        &mut self,
        now: Now,
        principal: Principal,
        key: KeyRef<'_>,
        options: RequestOptions,
    ) -> Option<OwnAnswer<'_>> {
        match self.core.plan_own_read(now, principal, key, options) {
            OwnRead::Suffices { receipt, is_linearizable } => self.answer_alone(now, key, receipt, is_linearizable),
            OwnRead::Counts | OwnRead::Unused => None,
        }
    }
}

impl Shard {
    /// Prefetches into the CPU cache the data that [`Shard::handle`] needs for these requests. Only the first
    /// [`FETCHED_TOGETHER_MAX`] requests are considered.
    pub fn prefetch_requests(&self, requests: &[ClientRequest]) {
        let mut read = Expected::new(Purpose::Read);
        let mut replaced = Expected::new(Purpose::Write);
        for ClientRequest { request, .. } in requests.iter().take(FETCHED_TOGETHER_MAX) {
            match request {
                DataRequest::Put { .. } | DataRequest::Delete { .. } => replaced.add(request.key().token()),
                _ => read.add(request.key().token()),
            }
        }
        self.expect_all(&[read, replaced]);
    }

    /// Prefetches the objects for each batch of keys into the CPU cache. A batch with a single key is skipped, because
    /// prefetching it gains nothing.
    pub(super) fn expect_all(&self, all: &[Expected]) {
        for Expected { purpose, tokens, count } in all.iter().filter(|expected| 1 < expected.count) {
            self.store.prefetch(&tokens[..*count], *purpose);
            if *purpose == Purpose::Write {
                self.core.prefetch(tokens[..*count].iter().copied());
            }
        }
    }

    /// Looks in memory for the key of a request, if it is a get. The get may come from another shard, from a batch, or
    /// need other replicas too.
    #[inline]
    pub(super) fn read_own_copy(&mut self, now: Now, request: &ClientRequest) -> FromMemory {
        let DataRequest::Get { key, options } = &request.request else { return FromMemory::Nothing };
        // Skip the fast path if the request has already timed out. The protocol core then refuses it.
        if request.arrived + REQUEST_TIMEOUT_DEFAULT <= now.instant {
            return FromMemory::Nothing;
        }
        match self.core.plan_own_read(now, request.principal, key.borrowed(), *options) {
            OwnRead::Suffices { receipt, is_linearizable } => self
                .answer_alone(now, key.borrowed(), receipt, is_linearizable)
                .map_or(FromMemory::Nothing, |answer| FromMemory::Reply(answer.reply)),
            OwnRead::Counts => match self.store.held(key.token(), key.routed()) {
                Some(MemoryHit { found: ReadResult::Object { object, lsn, is_doubtful: false }, checksums }) => {
                    let object = EncodedObject::from_checked(object);
                    FromMemory::Copy(OwnCopy { digest: digest_of(&object, checksums), object, lsn })
                }
                Some(_) | None => FromMemory::Nothing,
            },
            OwnRead::Unused => FromMemory::Nothing,
        }
    }

    /// Answers a get for which the local copy suffices, if that is in memory and can be served as it is stored.
    #[inline]
    fn answer_alone(
        &mut self,
        now: Now,
        key: KeyRef<'_>,
        receipt: Receipt,
        is_linearizable: bool,
    ) -> Option<OwnAnswer<'_>> {
        let (found, checksums) = copy_in_memory(&mut self.store, &self.core, key)?;
        self.core.count_own_read(now, key);
        let token_low = key.token().low32();
        let reply = match found {
            Some(object) => DataReply::Found { receipt, token_low, object },
            // An absent register has a version too, on which a change can depend.
            None => {
                let object = is_linearizable.then(|| RegisterRecord::default().encode());
                DataReply::NotFound { receipt, token_low, object }
            }
        };
        Some(OwnAnswer { reply, kept: checksums.map(|checksums| checksums.sum) })
    }

    /// Fast path that answers another node's read of `key` from memory. Returns `None` if the read must take the normal
    /// path through the protocol core. `cover` is then left set only if it covers the key, and the peer checks that.
    pub(super) fn answer_fetch(
        &mut self,
        now: Now,
        (from, stamp): (PeerShard, Stamp),
        (ticket, key): (Ticket, &ObjectKey),
        digest_only: bool,
        cover: &mut Option<CoverAsk>,
    ) -> Option<FetchAnswer> {
        let asked = cover.take();
        if !self.core.may_answer_fetch(stamp.epoch, key.borrowed()) {
            return None;
        }
        let committed = self.store.committed_lsn();
        let answer_of = |hit: MemoryHit<'_>, core: &ShardCore| {
            Some(match served(hit, core, committed)? {
                (Some(object), checksums) if digest_only => FetchAnswer::Digest(digest_of(&object, checksums)),
                (Some(object), _) => FetchAnswer::Object(object),
                (None, _) => FetchAnswer::Nothing,
            })
        };
        let answer = if let Some(hit) = self.store.held(key.token(), key.routed()) {
            answer_of(hit, &self.core)?
        } else {
            // The cursor comes before the filters of all runs, because it needs only those of the youngest ones.
            match asked.filter(|asked| self.is_covered(key, asked.cursor)) {
                Some(CoverAsk { is_checked: false, .. }) => {
                    self.shortcuts.note(|| Shortcut::Covered { peer: from, ticket, key: key.clone() });
                    FetchAnswer::Covered
                }
                checked => {
                    let Some(hit) = self.store.absent_from_runs(key.token()) else {
                        *cover = checked;
                        return None;
                    };
                    answer_of(hit, &self.core)?
                }
            }
        };
        self.core.on_clock(now, from, stamp);
        Some(answer)
    }

    /// True if the holder of `cursor` has merged this shard's object of `key`, which must not be in memory.
    fn is_covered(&self, key: &ObjectKey, cursor: RepairCursor) -> bool {
        let merged_upto =
            self.core.merged_by_peer(key.borrowed(), cursor).filter(|_| !self.store.has_unrecorded_loss());
        merged_upto.is_some_and(|lsn| self.store.has_nothing_after(key.token(), lsn))
    }
}

/// Returns the digest of an object. The digest is cached for as long as the object stays in memory.
fn digest_of(object: &EncodedObject, checksums: Option<CachedChecksums<'_>>) -> u64 {
    let known = checksums.map_or(0, |checksums| checksums.digest.load(Ordering::Relaxed));
    if known != 0 {
        return known;
    }
    let digest = object.digest();
    checksums.into_iter().for_each(|checksums| checksums.digest.store(digest, Ordering::Relaxed));
    digest
}

/// Looks `key` up in memory for the fast read path, and returns its object with the cached checksum and digest. The
/// object is `None` if the key is known to be absent. The whole result is `None` on a memory miss, or if the object
/// cannot be served unchanged.
#[inline]
fn copy_in_memory<'a>(
    store: &'a mut ShardStore,
    core: &ShardCore,
    key: KeyRef<'_>,
) -> Option<(Option<EncodedObject>, Option<CachedChecksums<'a>>)> {
    let committed = store.committed_lsn();
    served(store.in_memory_with_checksums(key.token(), key.routed())?, core, committed)
}

/// The part of [`copy_in_memory`] that follows the look-up. `committed` is the last durable record.
#[inline]
fn served<'a>(
    MemoryHit { found, checksums }: MemoryHit<'a>,
    core: &ShardCore,
    committed: Lsn,
) -> Option<(Option<EncodedObject>, Option<CachedChecksums<'a>>)> {
    match found {
        ReadResult::Object { object, lsn, is_doubtful: false } => {
            let object = EncodedObject::from_checked(object);
            if !core.is_served_as_stored(&object, lsn) {
                return None;
            }
            debug_assert!(
                lsn <= committed || is_any_planted(),
                "invariant 3 of the fast read: {lsn} is served, but the log is synced only up to {committed}"
            );
            debug_assert!(
                object.purge_at().is_none() && object.expires_at().is_none(),
                "invariant 5 of the fast read: a deleted or expiring object is served as stored"
            );
            Some((Some(object), checksums))
        }
        ReadResult::Absent { is_doubtful: false } => Some((None, None)),
        ReadResult::Object { .. } | ReadResult::Absent { .. } | ReadResult::Lost | ReadResult::Unreadable => None,
    }
}
