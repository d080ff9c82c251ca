//! The report of the largest keys, and of those with most siblings.
//!
//! The shards know their keys with most siblings. The largest keys need a search: each shard writes a checkpoint, and its
//! store thread then reads the sizes of all keys, a page at a time and without the values. The search is background
//! work within the CPU budget, and ends early if no report is requested for [`SEARCH_FOLLOWED_WITHIN`].

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Instant;

use rondo_common::admin_api::insight::{BigKeys, KeySize, ShownKey, rounded};
use rondo_common::clock::unix_millis;
use rondo_protocol::node::ShardIndex;
use rondo_protocol::ring::{ObjectKey, Token, TokenRange};
use rondo_shards::{Node, ShardJob};
use rondo_storage::sorted_store::{PageLimits, ScanPage};
use rondo_storage::{ShardThrottle, StoreJob};

use super::questions::{Answers, SILENT_SHARD};
use super::shown_key::listed;
use super::{Insight, MayRead, locked};
use crate::calls::Question;
use crate::limits::{KEYS_LISTED_MAX, SEARCH_FOLLOWED_WITHIN, SEARCH_PAGE_BYTES, SEARCH_PAGE_KEYS};
use crate::supervisor::Lifecycle;

/// A running or ended search of this node.
pub(super) struct Search {
    began_unix_ms: u64,
    is_stopped: Arc<AtomicBool>,
    state: Mutex<SearchState>,
}

struct SearchState {
    followed_at: Instant,
    /// The next token of each shard; `None` once it is searched.
    next: Vec<Option<Token>>,
    unreadable: u64,
    /// The sizes and keys, the largest last.
    largest: BTreeSet<(u32, ObjectKey)>,
}

/// `starts` begins a search on each member on which none runs.
pub(crate) fn report(insight: &Insight, node: &Node, starts: bool, may_read: MayRead<'_>) -> BigKeys {
    let Answers { of, unanswered } = insight.ask_all::<BigKeys>(node, &Question::BigKeys { starts });
    let all = || of.iter().map(|(_, answer)| answer);
    let list = |list: fn(&BigKeys) -> &Vec<KeySize>| {
        let mut keys = biggest(all().flat_map(list).cloned().collect());
        keys.iter_mut().for_each(|known| known.key.hide_unless(may_read));
        keys
    };
    BigKeys {
        is_running: all().any(|answer| answer.is_running),
        share_done: all().map(|answer| answer.share_done).min_by(f64::total_cmp).unwrap_or(0.0),
        searched_unix_ms: all().filter_map(|answer| answer.searched_unix_ms).min(),
        unreadable: all().map(|answer| answer.unreadable).sum(),
        by_size: list(|answer| &answer.by_size),
        by_siblings: list(|answer| &answer.by_siblings),
        unanswered,
    }
}

/// Sorts the keys by siblings and size, and keeps the first entry of each.
fn biggest(mut keys: Vec<KeySize>) -> Vec<KeySize> {
    keys.sort_by_key(|known| Reverse((known.siblings, known.bytes)));
    let mut seen = BTreeSet::new();
    listed(keys.into_iter().filter(|known| seen.insert(known.key.clone())))
}

pub(super) fn of_node(insight: &Insight, node: &Node, starts: bool) -> Result<BigKeys, String> {
    let siblings = node.sibling_keys().ok_or(SILENT_SHARD)?;
    let shards = siblings.len();
    let sized =
        |key: &ObjectKey, bytes: u32, siblings| KeySize { key: ShownKey::of(key), bytes: bytes.into(), siblings };
    let by_siblings = siblings.iter().flatten().map(|known| sized(&known.key, known.bytes, Some(known.siblings)));
    let mut answer = BigKeys { by_siblings: biggest(by_siblings.collect()), ..BigKeys::default() };
    let mut search = locked(&insight.search);
    if starts && search.as_ref().is_none_or(|search| search.is_stopped.load(Ordering::Acquire)) {
        let begun = Search::begin(insight.jobs.lifecycle(), shards);
        *search = Some(begun.map_err(|error| format!("cannot start a thread for the search: {error}"))?);
    }
    if let Some(search) = &*search {
        answer.is_running = !search.is_stopped.load(Ordering::Acquire);
        let (mut state, view) = (locked(&search.state), node.view());
        state.followed_at = Instant::now();
        let done =
            |next: &Option<Token>| next.map_or(1.0, |token| rounded(token.0 as f64 / u128::MAX as f64).min(0.999));
        answer.share_done = state.next.iter().map(done).sum::<f64>() / shards as f64;
        (answer.searched_unix_ms, answer.unreadable) = (Some(search.began_unix_ms), state.unreadable);
        let existing = state.largest.iter().filter(|(_, key)| view.keyspace(key.keyspace()).is_some());
        answer.by_size = listed(existing.rev().map(|(bytes, key)| sized(key, *bytes, None)));
    }
    Ok(answer)
}

impl Search {
    fn begin(lifecycle: Arc<Lifecycle>, shards: usize) -> std::io::Result<Arc<Search>> {
        let next = vec![Some(Token::MIN); shards];
        let state = SearchState { followed_at: Instant::now(), next, unreadable: 0, largest: BTreeSet::new() };
        let search = Arc::new(Search { began_unix_ms: unix_millis(), is_stopped: Arc::default(), state: state.into() });
        let running = Arc::clone(&search);
        std::thread::Builder::new().name("big-keys".to_owned()).spawn(move || {
            running.run(&lifecycle);
            running.is_stopped.store(true, Ordering::Release);
        })?;
        Ok(search)
    }

    fn run(&self, lifecycle: &Lifecycle) {
        let (sender, checkpoints) = flume::unbounded();
        lifecycle.with_node(|node| {
            node.run_on_shards(|_| {
                let sender = sender.clone();
                ShardJob::new(Arc::clone(&self.is_stopped), move |start| sender.send(start.directory).unwrap_or(()))
                    .after_checkpoint()
            });
        });
        drop(sender);
        let throttles: Vec<_> = checkpoints.iter().map(|directory| ShardThrottle::of(&directory)).collect();
        if throttles.len() != locked(&self.state).next.len() {
            return;
        }
        while locked(&self.state).followed_at.elapsed() < SEARCH_FOLLOWED_WITHIN && self.search_pages(lifecycle) {
            std::thread::sleep(throttles.iter().map(ShardThrottle::cpu_debt).max().unwrap_or_default());
        }
    }

    /// Searches the next page of each shard. Returns false if the search cannot go on.
    fn search_pages(&self, lifecycle: &Lifecycle) -> bool {
        let (sender, pages) = flume::unbounded();
        let next = locked(&self.state).next.clone();
        for (shard, first) in (0..).zip(next).filter_map(|(shard, first)| Some((shard, first?))) {
            let (sender, limits) =
                (sender.clone(), PageLimits { entries_max: SEARCH_PAGE_KEYS, bytes_max: SEARCH_PAGE_BYTES });
            let job = StoreJob::new(move |store| {
                drop(sender.send((shard, store.scan(TokenRange { first, last: Token::MAX }, limits, false))))
            });
            lifecycle.with_node(|node| node.run_on_store(ShardIndex(shard), job));
        }
        drop(sender);
        let mut has_advanced = false;
        for (shard, page) in pages {
            match page {
                Ok(page) => locked(&self.state).add(shard, page),
                Err(error) => {
                    tracing::warn!(shard, %error, "the search for large keys has failed");
                    return false;
                }
            }
            has_advanced = true;
        }
        has_advanced
    }
}

impl SearchState {
    fn add(&mut self, shard: u16, page: ScanPage) {
        self.next[usize::from(shard)] = page.next;
        self.unreadable += (page.unreadable.len() + page.gaps.len()) as u64;
        for entry in page.entries.into_iter().filter(|entry| entry.digest.is_some()) {
            let is_full = KEYS_LISTED_MAX <= self.largest.len();
            if is_full && self.largest.first().is_some_and(|(least, _)| entry.object_bytes <= *least) {
                continue;
            }
            // Copy the key, because a slice would keep the whole page in memory.
            let Some(key) = ObjectKey::from_routed(entry.routed.to_vec().into()) else { continue };
            if self.largest.insert((entry.object_bytes, key)) && is_full {
                self.largest.pop_first();
            }
        }
    }
}
