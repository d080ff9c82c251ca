//! Drives a single-shard node directory step by step, without a network or an executor.
//!
//! The directory, the log and the protocol core are the production code; only the sockets are missing.

use crate::content::{Found, Version};
use bytes::Bytes;
use core::sync::atomic::{AtomicBool, Ordering};
use core::time::Duration;
use rondo_driver::{Introduction, LogDone, Output, Outputs, Shard, ShardJob, ShardLog, ShardParts};
use rondo_protocol::ClientRequest;
use rondo_protocol::access::Principal;
use rondo_protocol::causality::{ActorId, Hlc, Incarnation};
use rondo_protocol::deadline::Deadline;
use rondo_protocol::node::{NodeId, ShardIndex};
use rondo_protocol::now::{Instant, Now};
use rondo_protocol::ring::{ObjectKey, Ring, RingNode, VNodeBits};
use rondo_protocol::ticket::Origin;
use rondo_protocol::topology::CompressedKeyspace;
use rondo_protocol::view::{ClusterView, ConflictPolicy, Keyspace};
use rondo_protocol::wire::reply::{DataReply, Refusal};
use rondo_protocol::wire::request::{DataRequest, RequestOptions};
use rondo_storage::node_dir::NodeDirOptions;
use rondo_storage::{
    Engine, Keyring, NodeDir, RecoverOptions, StdDisk, StoreConfig, StoreLimits, StoreThread, WalLimits, open_shard,
    run_ready,
};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

/// Longest wait for the store thread; a healthy one answers in milliseconds.
const ANSWER_WITHIN: Duration = Duration::from_secs(20);
/// The node's name.
const NAME: &str = "faults";
/// The ring has 2^8 virtual nodes.
const VNODE_BITS: u8 = 8;
/// The filter memory budget: enough for all fences and most filters.
const FILTER_BYTES: usize = 2048;

pub struct DrivenShard {
    directory: NodeDir,
    shard: Shard,
    log: ShardLog<StdDisk>,
    store_thread: StoreThread,
    began: std::time::Instant,
    outputs: Outputs,
    /// The number of requests so far. `replies` holds the uncollected replies by request number.
    requests: u64,
    replies: BTreeMap<u64, DataReply>,
}

fn text(error: impl core::fmt::Display) -> String {
    error.to_string()
}

fn unix_time() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

/// The view of a single-node cluster with one compressed last-write-wins keyspace.
fn view() -> Result<ClusterView, String> {
    let bits = VNodeBits::new(VNODE_BITS).ok_or("a ring of no size")?;
    let ring = Ring::lay_out(bits, vec![RingNode::new(NAME, "rack")]).map_err(text)?;
    let keyspaces = vec![Keyspace::new("default", 1, ConflictPolicy::Lww)];
    let compressed = vec![CompressedKeyspace { name: "default".to_owned(), since: 1 }];
    Ok(ClusterView { compressed, ..ClusterView::new(1, 1, NodeId::of_name(NAME), ring, keyspaces) })
}

impl DrivenShard {
    /// Opens the directory as a starting node does, with log segments of this size.
    pub fn open(path: &Path, keyring: &Keyring, engine: Engine, segment_bytes: u64) -> Result<DrivenShard, String> {
        let since = unix_time();
        let options = NodeDirOptions {
            cluster_id: 0xFA017,
            node_name: NAME.to_owned(),
            engine,
            vnode_bits: VNODE_BITS,
            shards: 1,
            keyring: keyring.clone(),
            unix_seconds: since.as_secs(),
        };
        let mut directory = NodeDir::open(path, &options).map_err(text)?;
        let options = RecoverOptions {
            shard: 0,
            salt: since.as_nanos() as u64,
            vnode_bits: VNODE_BITS,
            unix_seconds: since.as_secs(),
            lacks_nothing: true,
            store: StoreLimits {
                memtable_bytes_max: 1 << 20,
                // Reads must hit the disk, so the cache is tiny.
                cache_bytes_max: 16 << 10,
                ..StoreLimits::default()
            },
            wal: WalLimits { segment_bytes, reserve_bytes: segment_bytes },
        };
        let path = directory.shard_path(0).to_path_buf();
        let store = StoreConfig { engine, cache_bytes: 1 << 20, filter_bytes: FILTER_BYTES, keyring: keyring.clone() };
        let opened = open_shard(&path, &store, options).map_err(text)?;
        let recovered = opened.recovered;
        if recovered.report.has_lost() {
            eprintln!("{:?}", recovered.report);
            directory.renew_incarnation(since.as_secs()).map_err(text)?;
        }
        let log = ShardLog::resume(StdDisk::open(&*path, keyring).map_err(text)?, &recovered, options.wal);
        let store_thread =
            StoreThread::spawn("store thread".to_owned(), opened.sorted, rondo_storage::ShardThrottle::of(&path));
        let incarnation = Incarnation(directory.identity().incarnation);
        let shard = Shard::new(ShardParts {
            index: ShardIndex(0),
            introduction: Introduction { life: since.as_nanos() as u64, ..Introduction::new("faults") },
            actor: ActorId { node: NodeId::of_name(NAME), incarnation },
            view: Arc::new(view()?),
            durable_state: None,
            recovered,
            directory: path,
            repair: Default::default(),
            now: Instant::default(),
        });
        let (store_thread, began) = (store_thread.map_err(text)?, std::time::Instant::now());
        let (outputs, requests, replies) = Default::default();
        Ok(DrivenShard { directory, shard, log, store_thread, began, outputs, requests, replies })
    }

    /// The number of the last log record.
    pub fn last_record(&self) -> u64 {
        self.shard.store().last_lsn().0
    }

    /// Writes versions, in one batch if they fit, and waits until all are acknowledged.
    pub fn write(&mut self, versions: &[Version]) -> Result<(), String> {
        self.run_until(|this| !this.shard.store().is_overloaded())?;
        let first = self.requests + 1;
        for version in versions {
            self.request(version.key, |key, options| match version.is_deletion() {
                true => DataRequest::Delete { key, options, context: Bytes::new() },
                false => DataRequest::Put { key, options, context: Bytes::new(), value: version.value() },
            })?;
        }
        self.run_until(|this| this.replies.len() == versions.len())?;
        for number in first..=self.requests {
            match self.replies.remove(&number) {
                Some(DataReply::Stored { .. }) => {}
                other => return Err(format!("a write was answered {other:?}")),
            }
        }
        Ok(())
    }

    pub fn read(&mut self, key: u32) -> Result<Found, String> {
        self.request(key, |key, options| DataRequest::Get { key, options })?;
        self.run_until(|this| !this.replies.is_empty())?;
        match self.replies.pop_first() {
            Some((_, DataReply::Found { object, .. })) => {
                Ok(Found::of(key, object.siblings().find_map(|sibling| sibling.kind.value())))
            }
            Some((_, DataReply::NotFound { .. })) => Ok(Found::Absent),
            Some((_, DataReply::Refused { refusal: Refusal::Unreadable, .. })) => Ok(Found::Unreadable),
            other => Err(format!("a read was answered {other:?}")),
        }
    }

    /// Runs a full checkpoint of all writes.
    pub fn checkpoint(&mut self) -> Result<(), String> {
        // This job starts only after the checkpoint, so its start signals completion.
        let begun = Arc::new(AtomicBool::new(false));
        let begins = Arc::clone(&begun);
        let job = ShardJob::new(Arc::default(), move |_| begins.store(true, Ordering::Relaxed));
        self.shard.run(job.after_checkpoint());
        self.run_until(|_| begun.load(Ordering::Relaxed))
    }

    /// Shuts down like a node: makes all data durable, ends the store thread and marks the directory as clean.
    pub fn close(mut self) -> Result<(), String> {
        self.shard.stop();
        self.run_until(|this| this.shard.ended().is_some())?;
        // The store is closed once its thread has exited, which disconnects this channel.
        while self.store_thread.answers().recv_timeout(ANSWER_WITHIN).is_ok() {}
        self.directory.close_clean().map_err(text)
    }

    fn now(&self) -> Now {
        Now { instant: Instant::default() + self.began.elapsed(), wall: Hlc::from_unix(unix_time()) }
    }

    fn request(&mut self, key: u32, ask: impl Fn(ObjectKey, RequestOptions) -> DataRequest) -> Result<(), String> {
        self.requests += 1;
        let (now, origin) = (self.now(), Origin(self.requests, 0));
        let key = ObjectKey::new(b"default", format!("key-{key}").as_bytes()).ok_or("no good key")?;
        let deadline = Deadline::at(now.instant + ANSWER_WITHIN);
        let request = ask(key, RequestOptions { deadline, ..RequestOptions::default() });
        let request = ClientRequest { origin, principal: Principal::Anonymous, arrived: now.instant, request };
        self.shard.handle_request(now, request, &mut self.outputs);
        Ok(())
    }

    /// Runs turns, performs their outputs and handles the replies of the store thread, until `is_done`.
    fn run_until(&mut self, is_done: impl Fn(&DrivenShard) -> bool) -> Result<(), String> {
        loop {
            self.shard.end_turn(self.now(), &mut self.outputs);
            if !self.outputs.is_empty() {
                core::mem::take(&mut self.outputs).into_iter().try_for_each(|output| self.perform(output))?;
                continue;
            }
            let answer = match self.store_thread.answers().try_recv() {
                Err(_) if is_done(self) => return Ok(()),
                Err(_) => self.store_thread.answers().recv_timeout(ANSWER_WITHIN),
                Ok(answer) => Ok(answer),
            };
            let answer = answer.map_err(|_| format!("the store thread said nothing for {ANSWER_WITHIN:?}"))?;
            self.shard.store_answered(self.now(), answer, &mut self.outputs);
        }
    }

    fn perform(&mut self, output: Output) -> Result<(), String> {
        match output {
            Output::Reply { origin, reply, .. } => drop(self.replies.insert(origin.0, reply)),
            Output::Standby { .. } => return Err("there is no standby".into()),
            Output::Changes { .. } => return Err("no key is watched".into()),
            Output::KeyInspected { .. } => return Err("nobody has called the roll".into()),
            Output::Link(_) => return Err("a word to a peer, and there is none".into()),
            Output::Call { .. } | Output::CallEnded { .. } => return Err("a call that nobody made".into()),
            Output::Log(task) => {
                let done = run_ready(self.log.perform(task));
                if let LogDone::Refused(failure, _) = &done {
                    return Err(text(failure));
                }
                self.shard.log_done(self.now(), done, &mut self.outputs);
            }
            Output::Read { id, pages } => match pages.perform() {
                Ok(mut bytes) => self.shard.read_done(self.now(), id, Ok(&mut bytes), &mut self.outputs),
                Err(error) => self.shard.read_done(self.now(), id, Err(error), &mut self.outputs),
            },
            Output::Store(request) => {
                self.store_thread.ask(request).map_err(|_| "the store thread does not listen".to_owned())?;
            }
            // These arise only from ticks and topology agreement, and there is neither here.
            Output::Measure | Output::Keep(_) | Output::Adopt(_) | Output::Decided { .. } => {}
        }
        Ok(())
    }
}
