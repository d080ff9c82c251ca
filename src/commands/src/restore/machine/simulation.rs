//! Runs the restore's state machines against a simulated cluster under seeded faults, and compares the result with a
//! model. `RONDO_SEEDS=FROM..TO` chooses other seeds.
//!
//! A history is a series of runs. The groups of a run interleave at random. Requests are refused, or lose their replies
//! with or without effect, and the run is killed at a random step. Between two runs keys are deleted and overwritten,
//! keyspaces are emptied, time passes, and the progress file is lost or damaged.
//!
//! The model knows only what clients have written. A run that reports success must leave each key with the client's
//! value if there is one and it is to be kept, and otherwise with exactly the live values of the backup.

use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use rondo_client::{Context, Error, Get, Operation, Outcome, Receipt, Refusal, Written};
use rondo_protocol::planted::plant;
use rondo_protocol::ring::ObjectKey;
use rondo_protocol::view::{ConflictPolicy, Keyspace};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::*;

const SEEDS: core::ops::Range<u64> = 0..150;
/// Small groups, so that a small backup has many.
const GROUP_KEYS: usize = 48;
const POLICIES: [ConflictPolicy; 3] = [ConflictPolicy::Siblings, ConflictPolicy::Lww, ConflictPolicy::Register];
/// Longer than the pauses of any run, so that values expire only between runs.
const DAY: Duration = Duration::from_secs(86_400);

type Values = Vec<(Bytes, Option<Hlc>)>;

struct Dice(u64, u64);

struct World {
    dice: Dice,
    now: Hlc,
    keyspaces: Keyspaces,
    /// In the order of tokens.
    backup: Vec<Restored>,
    /// The values in the cluster, each with the number of its write.
    stored: BTreeMap<ObjectKey, Vec<(Bytes, Option<Hlc>, u64)>>,
    writes: u64,
    /// The model: the keys whose last writer is a client.
    of_clients: BTreeMap<ObjectKey, Values>,
    file: Option<Vec<u8>>,
    /// True once the progress file was lost, or a resumed run has found none.
    has_lost_file: bool,
    /// One of this many operations fails; 0 for none.
    fault_rate: u64,
    batches: u64,
}

impl Dice {
    fn below(&mut self, count: u64) -> u64 {
        self.1 += 1;
        xxh3_64_with_seed(&self.1.to_le_bytes(), self.0) % count
    }

    fn one_in(&mut self, count: u64) -> bool {
        count != 0 && self.below(count) == 0
    }
}

impl World {
    fn new(seed: u64, keyspaces: u64, keys: u64) -> World {
        let (mut dice, now) = (Dice(seed, 0), Hlc::from_millis(1_800_000_000_000));
        let keyspace = |index: u64| Keyspace::new(&format!("s{index}"), 3, POLICIES[index as usize % 3]);
        let mut entry = |number: u64| {
            let Keyspace { name, policy, .. } = keyspace(number % keyspaces);
            let count = if dice.one_in(20) { 0 } else { 1 + dice.below(if policy == POLICIES[0] { 4 } else { 1 }) };
            let value = |_| {
                let expiry = dice.one_in(3).then(|| now.plus(DAY * (1 + 2 * dice.below(4) as u32)));
                (Bytes::from(format!("v{}", dice.below(6))), expiry)
            };
            let key = ObjectKey::new(name.as_bytes(), format!("k{number}").as_bytes()).expect("valid");
            Restored { key, values: (0..count).map(value).collect(), has_expired_value: false }
        };
        let mut backup: Vec<Restored> = (0..keys).map(&mut entry).collect();
        // Equal siblings of a key have one expiry time, because a get does not tell which of them it has found.
        for Restored { values, .. } in &mut backup {
            let first: BTreeMap<Bytes, Option<Hlc>> = values.iter().cloned().collect();
            values.iter_mut().for_each(|(value, expiry)| *expiry = first[&*value]);
        }
        backup.sort_by_key(|restored| restored.key.token());
        World {
            dice,
            now,
            keyspaces: (0..keyspaces).map(keyspace).map(|known| (known.name.clone().into_bytes(), known)).collect(),
            backup,
            stored: BTreeMap::new(),
            writes: 0,
            of_clients: BTreeMap::new(),
            file: None,
            has_lost_file: false,
            fault_rate: 0,
            batches: 0,
        }
    }

    /// Runs a restore for at most `steps` steps of its groups. Returns `None` if it is killed.
    fn run(&mut self, existing: Existing, resumes: bool, mut steps: u64) -> Option<Result<Tally, Failure>> {
        let earlier =
            self.file.as_ref().map(|text| serde_json::from_slice(text).map_or(EarlierRun::Unusable, EarlierRun::Same));
        let progress = RestoreProgress::after(earlier.unwrap_or(EarlierRun::None), resumes, true);
        let mut machine =
            RestoreMachine::new(self.keyspaces.clone(), existing, TokenRange::new(0, u128::MAX), progress);
        machine.group_keys = GROUP_KEYS;
        let (mut unread, mut groups) = (VecDeque::<Restored>::new(), Vec::<(Box<GroupMachine>, GroupStep)>::new());
        loop {
            while groups.len() < RESTORE_GROUPS_AT_ONCE {
                match machine.next_step() {
                    RestoreStep::Open(tokens) => {
                        unread = self.backup.iter().filter(|it| tokens.contains(it.key.token())).cloned().collect();
                    }
                    RestoreStep::Read if self.dice.one_in(self.fault_rate * 500) => {
                        machine.on_failure(crate::transfer::bad_input("the backup is unreachable"));
                    }
                    RestoreStep::Read => {
                        let read = unread.pop_front().map(Ok);
                        machine.on_read(read, unread.front().map(|next| next.key.token()));
                    }
                    RestoreStep::Write(mut group) => {
                        let step = group.proceed();
                        groups.push((group, step));
                    }
                    RestoreStep::Done => break,
                }
            }
            if groups.is_empty() {
                let (result, progress) = machine.finish();
                self.file = progress.as_ref().map(encode);
                return Some(result);
            }
            let (mut group, step) = groups.swap_remove(self.dice.below(groups.len() as u64) as usize);
            let Some(left) = steps.checked_sub(1) else {
                // A part of the batch in flight takes effect.
                if let GroupStep::Send(mut operations) = step {
                    operations.retain(|_| self.dice.one_in(2));
                    self.send(group.keyspace(), operations);
                }
                return None;
            };
            steps = left;
            let next = match step {
                GroupStep::Send(operations) => {
                    let answers = self.send(group.keyspace(), operations);
                    group.on_answers(answers, self.now)
                }
                GroupStep::Announce(keys) => {
                    self.file = Some(encode(machine.on_announced(&keys)));
                    group.proceed()
                }
                GroupStep::Pause(pause) => {
                    self.now = self.now.plus(pause);
                    group.proceed()
                }
                GroupStep::RaiseCounter(_) => unreachable!("the backup has no locks"),
                GroupStep::End(end) => {
                    self.file = machine.on_group_end(end, self.now).map(encode).or(self.file.take());
                    continue;
                }
            };
            groups.push((group, next));
        }
    }

    fn send(&mut self, keyspace: &Keyspace, operations: Vec<Operation>) -> Vec<Result<Outcome, Error>> {
        self.batches += 1;
        let refused = |refusal| Err(Error::Refused { refusal, retry_after: None });
        let unknown = || Err(Error::NoAnswer { address: "n1".into(), waited: Duration::ZERO });
        let answer = |operation| match self.dice.one_in(self.fault_rate).then(|| self.dice.below(40)) {
            None => Ok(self.apply(keyspace, operation)),
            Some(0) => refused(Refusal::TooManySiblings),
            Some(1..10) => refused(Refusal::Busy),
            Some(10..20) => unknown(),
            Some(_) => {
                self.apply(keyspace, operation);
                unknown()
            }
        };
        operations.into_iter().map(answer).collect()
    }

    fn apply(&mut self, keyspace: &Keyspace, operation: Operation) -> Outcome {
        let (now, receipt) = (self.now, Receipt::default());
        let key = ObjectKey::new(keyspace.name.as_bytes(), operation.key()).expect("valid");
        let values = self.stored.entry(key).or_default();
        values.retain(|(_, expiry, _)| expiry.is_none_or(|expiry| now < expiry));
        let Operation::Put { value, context, ttl, .. } = operation else {
            let context = values.last().map_or(0, |(.., write)| *write).to_le_bytes().to_vec();
            let expiry = values.iter().filter_map(|(_, expiry, _)| *expiry).min();
            return Outcome::Get(Get {
                values: values.iter().map(|(value, ..)| value.clone()).collect(),
                context: Context::from_bytes(context),
                expires_at: expiry.map(|expiry| UNIX_EPOCH + Duration::from_millis(expiry.millis())),
                receipt,
            });
        };
        let seen = context.as_bytes().try_into().map_or(0, u64::from_le_bytes);
        values.retain(|(.., write)| keyspace.policy == ConflictPolicy::Siblings && seen < *write);
        self.writes += 1;
        values.push((value, ttl.filter(|ttl| *ttl != Duration::MAX).map(|ttl| now.plus(ttl)), self.writes));
        Outcome::Written(Written { context, receipt, versions: 1 })
    }

    /// Replaces all values of a random key. `may_resolve` lets the client choose one of the backup's siblings.
    fn write_as_client(&mut self, may_resolve: bool) {
        let Restored { key, values, .. } = &self.backup[self.dice.below(self.backup.len() as u64) as usize];
        let chosen = values.first().filter(|(_, expiry)| may_resolve && 1 < values.len() && expiry.is_none());
        let value = chosen.map_or(Bytes::from("of a client"), |(value, _)| value.clone());
        self.writes += 1;
        self.stored.insert(key.clone(), vec![(value.clone(), None, self.writes)]);
        self.of_clients.insert(key.clone(), vec![(value, None)]);
    }

    fn change(&mut self) {
        let Restored { key, .. } = self.backup[self.dice.below(self.backup.len() as u64) as usize].clone();
        let mut delete = |is_gone: &dyn Fn(&ObjectKey) -> bool| {
            self.stored.retain(|key, _| !is_gone(key));
            self.of_clients.retain(|key, _| !is_gone(key));
        };
        match self.dice.below(12) {
            0 => delete(&|other| other.keyspace() == key.keyspace()),
            1..5 => delete(&|other| *other == key),
            5..9 => self.write_as_client(false),
            9 => self.now = self.now.plus(2 * DAY),
            10 => (self.file, self.has_lost_file) = (None, true),
            _ => (self.file, self.has_lost_file) = (Some(b"{".to_vec()), true),
        }
    }

    /// Compares the cluster with the model, after a run that has refused no key.
    fn check(&self, existing: Existing, tally: &Tally) -> Result<(), String> {
        let alive = |values: &mut dyn Iterator<Item = (Bytes, Option<Hlc>)>| {
            // The pauses of a run delay its puts, so expiry times are compared by the day.
            let day = |expiry: Option<Hlc>| expiry.map(|expiry| (expiry.millis() + 3_600_000) / DAY.as_millis() as u64);
            let alive = values.filter(|(_, expiry)| expiry.is_none_or(|expiry| self.now < expiry));
            let mut values: Vec<_> = alive.map(|(value, expiry)| (value, day(expiry))).collect();
            values.sort();
            values
        };
        let (mut wrong, mut live_keys) = (Vec::new(), 0);
        for Restored { key, values, .. } in &self.backup {
            let of_backup = alive(&mut values.iter().cloned());
            live_keys += u64::from(!of_backup.is_empty());
            let found =
                alive(&mut self.stored.get(key).into_iter().flatten().map(|(value, end, _)| (value.clone(), *end)));
            let of_client = self.of_clients.get(key).map(|values| alive(&mut values.iter().cloned()));
            let is_right = match (of_client, existing) {
                (Some(of_client), Existing::Skip) => found == of_client,
                // An interrupted run may have overwritten the key before its values expired.
                (Some(of_client), Existing::Overwrite) if of_backup.is_empty() => {
                    found.is_empty() || found == of_client
                }
                (Some(_) | None, Existing::Skip | Existing::Overwrite) => found == of_backup,
            };
            wrong.extend((!is_right).then(|| format!("{key:?} has {found:?}, and the backup {of_backup:?}")));
        }
        let Tally { restored, already, left_alone, deleted, partial, .. } = *tally;
        match wrong.first() {
            _ if 0 < partial && !self.has_lost_file => Err(format!("{partial} keys are reported without a reason")),
            Some(first) if partial < wrong.len() as u64 => Err(format!("{} keys are wrong: {first}", wrong.len())),
            _ if (restored + already + left_alone, deleted) != (live_keys, self.backup.len() as u64 - live_keys) => {
                Err(format!("{live_keys} keys are alive: {tally:?}"))
            }
            Some(_) | None => Ok(()),
        }
    }
}

fn encode(progress: &RestoreProgress) -> Vec<u8> {
    serde_json::to_vec(progress).expect("plain data")
}

fn play(seed: u64) -> Result<(), String> {
    let mut dice = Dice(!seed, 0);
    let mut world = World::new(seed, 1 + dice.below(4), 1 + dice.below(900));
    let existing = if dice.one_in(4) { Existing::Overwrite } else { Existing::Skip };
    (0..dice.below(30)).for_each(|_| world.write_as_client(true));
    let interruptions = dice.below(5);
    for run in 0.. {
        let is_last = interruptions <= run;
        world.fault_rate = if is_last { 0 } else { [0, 4, 50][dice.below(3) as usize] };
        // A command without `--resume` in the backup's own cluster cannot know of a file that is gone.
        let resumes = world.has_lost_file || 0 < run && !dice.one_in(4);
        world.has_lost_file |= resumes && world.file.is_none();
        match world.run(existing, resumes, if is_last { u64::MAX } else { dice.below(60) }) {
            Some(Ok(tally)) if tally.refused == 0 => return world.check(existing, &tally),
            ended if is_last => return Err(format!("a run without faults has ended with {ended:?}")),
            Some(_) | None => (0..dice.below(4)).for_each(|_| world.change()),
        }
    }
    unreachable!("the last run returns")
}

#[test]
fn an_interrupted_restore_ends_like_an_uninterrupted_one_or_reports_the_difference() {
    let given = std::env::var("RONDO_SEEDS").ok().map(|range| {
        let (from, to) = range.split_once("..").expect("RONDO_SEEDS is FROM..TO");
        from.parse().expect("a number")..to.parse().expect("a number")
    });
    for seed in given.unwrap_or(SEEDS) {
        assert_eq!(play(seed), Ok(()), "seed {seed}");
    }
}

#[test]
fn the_model_finds_the_planted_bug() {
    plant(Some(Planted::RestoreTrustsPosition));
    assert!(SEEDS.into_iter().any(|seed| play(seed).is_err_and(|why| why.contains("keys are wrong"))));
}

#[test]
fn ten_keyspaces_take_about_as_many_batches_as_one() {
    let [one, ten] = [1, 10].map(|keyspaces| {
        let mut world = World::new(1, keyspaces, 12_000);
        world.backup.iter_mut().for_each(|restored| restored.values.truncate(1));
        world.run(Existing::Skip, false, u64::MAX).expect("it ends").expect("no faults");
        world.batches
    });
    assert!(10 * ten <= 11 * one, "{ten} and {one} batches");
}

#[test]
fn a_resumed_restore_begins_with_the_keys_that_it_has_not_reached() {
    let mut world = World::new(1, 1, 6000);
    world.backup.iter_mut().for_each(|restored| restored.values.truncate(1));
    let mut writes = Vec::new();
    for _ in 0..3 {
        assert!(world.run(Existing::Skip, true, 25).is_none());
        writes.push(world.writes);
    }
    assert!(writes[0] + 200 < writes[1] && writes[1] + 200 < writes[2], "{writes:?}");
}
