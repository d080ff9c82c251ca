//! Plays seeded histories of scheduled backups, pruning and `latest`, with clocks that jump, members that are down, and
//! object storage that gives wrong answers.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use rondo_protocol::topology::BackupSchedule;
use rondo_storage::Keyring;
use rondo_storage::backup::{
    BackupError, BackupManifest, Bucket, Chain, ListedFile, Medium, MultipartUpload, Repository, ShardPart, backup_id,
    common_name,
};

use super::retention::{Retention, prune};
use super::schedule::is_turn_of;
use super::{BackupRecord, find_backup};
use crate::jobs::coverage::tests::backup;

const HOUR: u64 = 3_600_000;
const MEMBERS: [&str; 3] = ["a", "b", "c"];
const KEEP_HOURS: u64 = 6;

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

struct World {
    seed: u64,
    draws: u64,
    bucket: Arc<LyingBucket>,
    repository: Repository,
}

impl World {
    fn below(&mut self, bound: usize) -> usize {
        self.draws += 1;
        (xxhash_rust::xxh3::xxh3_64_with_seed(&self.draws.to_le_bytes(), self.seed) % bound as u64) as usize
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

fn play(seed: u64) {
    let bucket = Arc::new(LyingBucket::default());
    let repository = Repository::create(Medium::Bucket(bucket.clone()), &Keyring::PLAIN, 7).expect("it is empty");
    let mut world = World { seed, draws: 0, bucket, repository };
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
        let mut parts = Vec::new();
        for node in MEMBERS {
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
        // An interval counts as at most two hours, whatever the clock does.
        for id in made.iter().rev().take(KEEP_HOURS as usize / 2).flatten() {
            assert!(listing.find(id).is_some(), "{at}: {id} has not expired");
        }
        let latest = |place: &Repository| find_backup(place, "latest").ok().flatten().map(|chosen| chosen.common.name);
        assert_eq!(latest(&world.repository), last_good, "{at}");
        let chosen = world.with_lie(latest);
        assert!(chosen.is_none() || chosen == last_good, "{at}: {chosen:?} instead of {last_good:?}");
    }
    let left = world.repository.list().expect("no answer is wrong").backups.len();
    assert!(left < made.iter().flatten().count(), "seed {seed}: nothing has expired");
}

#[test]
fn latest_is_the_last_good_backup_whatever_clocks_and_answers_are_wrong() {
    (0..if std::env::var_os("RONDO_LONG").is_some() { 300 } else { 12 }).for_each(play);
}
