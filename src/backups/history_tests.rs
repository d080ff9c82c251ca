//! Plays seeded histories of scheduled backups, pruning and `latest`, with clocks that jump, members that are down, and
//! object storage that gives wrong answers.
//!
//! The backups have manifests and no data. The test keeps the keys that each one would hold, and checks that every
//! cluster backup that counts as good restores all keys that were acknowledged before it.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::panic::catch_unwind;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use rondo_common::backups::retention::{Retention, prune};
use rondo_common::backups::samples::backup;
use rondo_common::backups::{CommonBackup, find_backup};
use rondo_protocol::node::NodeId;
use rondo_protocol::ring::{Ring, RingNode, VNode, VNodeBits};
use rondo_protocol::topology::BackupSchedule;
use rondo_storage::Keyring;
use rondo_storage::backup::{
    BackupError, BackupManifest, Bucket, Chain, ListedFile, Medium, MultipartUpload, Repository, ShardPart, backup_id,
    common_name,
};
use rondo_storage::planted::{StorageBug, plant};

use super::BackupRecord;
use super::turns::is_turn_of;

const HOUR: u64 = 3_600_000;
const MEMBERS: [&str; 3] = ["a", "b", "c"];
const KEEP_HOURS: u64 = 6;
/// The ring of [`backup`] has 2^4 virtual nodes.
const VNODE_BITS: u8 = 4;

/// The ways in which one answer about an object or prefix is wrong.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Lie {
    /// A listing omits it.
    Unlisted,
    /// A read or listing reports it as absent.
    NotFound,
    Refused,
    /// A read or listing returns nothing.
    Empty,
}

#[derive(Debug, Default)]
struct LyingBucket {
    objects: Mutex<BTreeMap<String, Bytes>>,
    /// The next wrong answer, and the name that it concerns.
    lie: Mutex<Option<(Lie, String)>>,
}

impl LyingBucket {
    fn takes(&self, lie: Lie, name: &str) -> bool {
        self.lie.lock().expect("no panic").take_if(|next| (next.0, &*next.1) == (lie, name)).is_some()
    }

    /// Fails if that is the next lie about `name`. Returns true if the answer is to be empty.
    fn is_empty(&self, name: &str) -> io::Result<bool> {
        match () {
            () if self.takes(Lie::NotFound, name) => Err(io::ErrorKind::NotFound.into()),
            () if self.takes(Lie::Refused, name) => Err(io::ErrorKind::PermissionDenied.into()),
            () => Ok(self.takes(Lie::Empty, name)),
        }
    }
}

impl Bucket for LyingBucket {
    fn url(&self) -> &str {
        "test://bucket"
    }

    fn list(&self, prefix: &str) -> io::Result<Vec<ListedFile>> {
        if self.is_empty(prefix)? {
            return Ok(Vec::new());
        }
        let prefix = if prefix.is_empty() { String::new() } else { format!("{prefix}/") };
        let entry = |(name, bytes): (&String, &Bytes)| {
            let rest = name.strip_prefix(&prefix)?;
            let (name, bytes) = rest.split_once('/').map_or((rest, Some(bytes.len() as u64)), |(name, _)| (name, None));
            Some(ListedFile { name: name.to_owned(), bytes })
        };
        let files: BTreeSet<ListedFile> = self.objects.lock().expect("no panic").iter().filter_map(entry).collect();
        Ok(files.into_iter().filter(|file| !self.takes(Lie::Unlisted, &format!("{prefix}{}", file.name))).collect())
    }

    fn read(&self, name: &str, range: Range<u64>) -> io::Result<(Bytes, u64)> {
        if self.is_empty(name)? {
            return Ok((Bytes::new(), 0));
        }
        let object = self.objects.lock().expect("no panic").get(name).cloned().ok_or(io::ErrorKind::NotFound)?;
        Ok((object.slice(range.start as usize..object.len().min(range.end as usize)), object.len() as u64))
    }

    fn write(&self, name: &str, bytes: Bytes) -> io::Result<()> {
        self.objects.lock().expect("no panic").insert(name.to_owned(), bytes);
        Ok(())
    }

    fn begin_upload(self: Arc<Self>, _: &str) -> io::Result<Box<dyn MultipartUpload>> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.is_empty(name)?;
        self.objects.lock().expect("no panic").remove(name);
        Ok(())
    }
}

/// The keys of the members and of their backups. A key is the number of its write.
#[derive(Default)]
struct Keys {
    written: usize,
    of_members: BTreeMap<NodeId, BTreeSet<usize>>,
    /// By the ID of a backup: the keys that its member had. An increment holds those that its parent lacks.
    at_backups: BTreeMap<String, BTreeSet<usize>>,
    /// By the name of a cluster backup: the number of keys that were acknowledged before it.
    acknowledged: BTreeMap<String, usize>,
}

impl Keys {
    /// The keys in the chains of the usable parts of a cluster backup.
    fn restored(&self, repository: &Repository, common: &CommonBackup) -> BTreeSet<usize> {
        let mut keys = BTreeSet::new();
        for chain in common.ids.iter().filter_map(|id| Chain::resolve(repository, id).ok()) {
            for link in chain.links() {
                let known = link.parent.as_ref().map(|parent| &self.at_backups[parent]);
                let is_new = |key: &&usize| known.is_none_or(|known| !known.contains(*key));
                keys.extend(self.at_backups[&link.id].iter().filter(is_new));
            }
        }
        keys
    }
}

struct World {
    seed: u64,
    draws: u64,
    bucket: Arc<LyingBucket>,
    repository: Repository,
    keys: Keys,
}

impl World {
    fn below(&mut self, bound: usize) -> usize {
        self.draws += 1;
        (xxhash_rust::xxh3::xxh3_64_with_seed(&self.draws.to_le_bytes(), self.seed) % bound as u64) as usize
    }

    /// Writes a new key to each virtual node. It reaches a write quorum of the replicas, and no others.
    fn write_keys(&mut self, copies: u8) {
        let nodes = MEMBERS.map(|name| RingNode::new(name, name)).into();
        let ring = Ring::lay_out(VNodeBits::new(VNODE_BITS).expect("a number of bits"), nodes).expect("a ring");
        for vnode in (0..1 << VNODE_BITS).map(VNode) {
            let (replicas, first) = (&ring.preference_list(vnode)[..copies.into()], self.below(copies.into()));
            for replica in replicas.iter().cycle().skip(first).take(replicas.len() / 2 + 1) {
                self.keys.of_members.entry(*replica).or_default().insert(self.keys.written);
            }
            self.keys.written += 1;
        }
    }

    /// Runs `work` with one wrong answer about a random object or prefix.
    fn with_lie<T>(&mut self, work: impl FnOnce(&Repository) -> T) -> T {
        let names: Vec<String> = self.bucket.objects.lock().expect("no panic").keys().cloned().collect();
        let name = &names[self.below(names.len())];
        let name = [name, name, name.split('/').next().unwrap_or(name), ""][self.below(4)].to_owned();
        let lie = [Lie::Unlisted, Lie::NotFound, Lie::Refused, Lie::Empty][self.below(4)];
        *self.bucket.lie.lock().expect("no panic") = Some((lie, name));
        let outcome = work(&self.repository);
        *self.bucket.lie.lock().expect("no panic") = None;
        outcome
    }

    /// Runs `work` while every answer omits the backup `id`.
    fn without<T>(&self, id: &str, work: impl FnOnce(&Repository) -> T) -> T {
        let objects = || self.bucket.objects.lock().expect("no panic");
        let (all, prefix) = (objects().clone(), format!("{id}/"));
        objects().retain(|name, _| !name.starts_with(&prefix));
        let outcome = work(&self.repository);
        *objects() = all;
        outcome
    }
}

/// Makes the part of `node` in the cluster backup of `now`, in the steps of a backup job.
fn back_up(repository: &Repository, node: &str, copies: u8, now: u64, is_full: bool) -> Result<String, BackupError> {
    let id = backup_id(now, node);
    let newest = repository.newest(node, None, &id)?.map(|listed| listed.id);
    let parent = newest.filter(|parent| !is_full && Chain::resolve(repository, parent).is_ok());
    let head = repository.next_head(node, 1, now)?;
    let shards = vec![ShardPart::default()];
    let mut manifest = BackupManifest { id: id.clone(), parent, shards, ..backup(node, 1, &MEMBERS.join(" "), copies) };
    let cover = manifest.cover.as_mut().expect("it has one");
    (cover.common, cover.order) = (Some(common_name(now)), Some(head.order));
    repository.begin(&id, node)?.finish(&manifest)?;
    repository.write_head(head, &manifest).map(|()| id)
}

/// Plays one history. Returns true if a backup has expired.
fn play(seed: u64) -> bool {
    let bucket = Arc::new(LyingBucket::default());
    let repository = Repository::create(Medium::Bucket(bucket.clone()), &Keyring::PLAIN, 7).expect("it is empty");
    let mut world = World { seed, draws: 0, bucket, repository, keys: Keys::default() };
    let clocks = [500_000, 500_000, 500_720, 499_280, 590_000, 1].map(|hours| hours * HOUR);
    let (copies, mut clock) = ([1, 3][world.below(2)], clocks[world.below(clocks.len())]);
    let (to, keep_seconds, since_millis) = (String::new(), KEEP_HOURS * 3600, clock);
    let schedule = BackupSchedule {
        to,
        every_seconds: 3600,
        offset_seconds: 0,
        full_every_seconds: 0,
        keep_seconds,
        since_millis,
    };
    let (mut record, mut last_good, mut made) = (BackupRecord::default(), None, Vec::new());
    for hour in 0..30 {
        if world.below(6) == 0 {
            clock = clocks[world.below(clocks.len())];
        }
        let (now, at) = (clock + hour * HOUR, format!("seed {seed}, hour {hour}"));
        assert!(is_turn_of("a", &[], &schedule, &record, now), "{at}: the backup is not due");
        world.write_keys(copies);
        world.keys.acknowledged.insert(common_name(now), world.keys.written);
        let mut parts = Vec::new();
        for node in MEMBERS {
            let held = world.keys.of_members.get(&NodeId::of_name(node)).cloned().unwrap_or_default();
            world.keys.at_backups.insert(backup_id(now, node), held);
            let (is_up, is_full) = (world.below(10) != 0, world.below(3) == 0);
            parts.extend(
                is_up.then(|| world.with_lie(|place| back_up(place, node, copies, now, is_full)).ok()).flatten(),
            );
        }
        let is_good = parts.len() == 3 || (parts.len(), copies) == (2, 3);
        made.push(parts);
        if is_good {
            last_good = Some(common_name(now));
            record.merge(&BackupRecord { scheduled_at: now, ..BackupRecord::default() }, now);
            // Pruning may fail after a wrong answer, but must not do harm.
            let _ = world.with_lie(|place| prune(place, Retention::of_schedule(&schedule, now), false));
        }
        let listing = world.repository.list().expect("no answer is wrong");
        assert!(listing.backups.iter().all(|listed| listed.usable().is_some()), "{at}: a chain is broken: {listing:?}");
        for good in CommonBackup::among(&listing.backups).iter().filter(|common| common.holds_all_keys()) {
            let restored = world.keys.restored(&world.repository, good).len();
            assert_eq!(restored, world.keys.acknowledged[&good.name], "{at}: {} is good and lacks keys", good.name);
        }
        // An interval counts as at most two hours, whatever the clock does.
        for id in made.iter().rev().take(KEEP_HOURS as usize / 2).flatten() {
            assert!(listing.find(id).is_some(), "{at}: {id} has not expired");
        }
        let latest = |place: &Repository| find_backup(place, "latest").ok().flatten().map(|chosen| chosen.common.name);
        assert_eq!(latest(&world.repository), last_good, "{at}");
        let newest = made.last().and_then(|parts| parts.last()).filter(|_| hour % 5 == 4);
        let without_newest = newest.and_then(|id| world.without(id, latest));
        for chosen in [world.with_lie(latest), without_newest] {
            assert!(chosen.is_none() || chosen == last_good, "{at}: {chosen:?} instead of {last_good:?}");
        }
    }
    let left = world.repository.list().expect("no answer is wrong").backups.len();
    left < made.iter().flatten().count()
}

#[test]
fn latest_is_the_last_good_backup_whatever_clocks_and_answers_are_wrong() {
    let seeds = if std::env::var_os("RONDO_LONG").is_some() { 300 } else { 12 };
    // A clock that is set back every few hours keeps all backups, because such an interval counts as zero.
    let unpruned: Vec<u64> = (0..seeds).filter(|seed| !play(*seed)).collect();
    assert!(unpruned.len() as u64 <= seeds / 10, "nothing has expired in the seeds {unpruned:?}");
}

#[test]
fn a_wrong_choice_of_the_latest_backup_is_caught() {
    plant(Some(StorageBug::LatestTrustsListing));
    let failure = (0..12).find_map(|seed| catch_unwind(|| play(seed)).err());
    plant(None);
    let message = failure.as_ref().and_then(|panic| panic.downcast_ref::<String>());
    assert!(message.is_some_and(|message| message.contains("instead of")), "{message:?}");
}
