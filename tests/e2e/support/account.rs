//! Tracks acknowledged writes and checks later reads against them.
//!
//! Each key holds the number of its last write. A reader knows the last number that was acknowledged before its read. A
//! lower number is stale, a missing value is lost, and a number that was never written is made up.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use rondo_client::blocking::Client;
use rondo_client::{Error, Operation, Options, Outcome};
use rondo_protocol::wire::request::{DataRequest, Level, RequestOptions};
use rondo_protocol::wire::{ClientReply, DataAnswer};

use super::TestNode;
use super::raw::{RawClient, frame, key_of};

/// The maximum number of operations in flight. `BYTES_AT_ONCE` limits the total size of their values.
const AT_ONCE: usize = 500;
const BYTES_AT_ONCE: usize = 4 * 1024 * 1024;

/// The record of the attempted and acknowledged writes to a set of numbered keys.
pub struct Account {
    name: &'static str,
    value_bytes: usize,
    lines: Vec<Line>,
}

/// The write counters of one key. Only one thread writes the key at a time.
#[derive(Default)]
struct Line {
    /// The number in the key's name.
    number: usize,
    acknowledged: AtomicU64,
    tried: AtomicU64,
}

/// The ways in which the result of a read can be wrong.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Wrong {
    /// The value is older than the last acknowledged write.
    Old,
    /// The key is missing although a write was acknowledged.
    Absent,
    MadeUp,
}

impl Account {
    /// Creates a write tracker for `keys` keys, none of which has been written yet.
    pub fn open(name: &'static str, keys: usize, value_bytes: usize) -> Arc<Account> {
        Account::open_where(name, keys, value_bytes, |_| true)
    }

    /// Like [`Account::open`], with only such keys as `is_wanted` accepts.
    pub fn open_where(
        name: &'static str,
        keys: usize,
        value_bytes: usize,
        is_wanted: impl Fn(&str) -> bool,
    ) -> Arc<Account> {
        let numbers = (0..usize::MAX).filter(|number| is_wanted(&format!("{name}-{number}"))).take(keys);
        let lines = numbers.map(|number| Line { number, ..Line::default() }).collect();
        Arc::new(Account { name, value_bytes, lines })
    }

    /// How many keys there are.
    pub fn len(&self) -> usize {
        self.lines.len()
    }

    pub fn keys(&self) -> impl Iterator<Item = String> {
        (0..self.len()).map(|index| self.key(index))
    }

    fn key(&self, index: usize) -> String {
        format!("{}-{}", self.name, self.lines[index].number)
    }

    /// Writes each of these keys once and returns the errors.
    pub fn write(&self, client: &Client, keys: Range<usize>, options: &Options) -> Vec<Error> {
        let number = |index: usize| self.lines[index].tried.fetch_add(1, Ordering::Relaxed) + 1;
        let numbers: Vec<u64> = keys.clone().map(number).collect();
        let value = |number: &u64| format!("{number} {:.<1$}", "", self.value_bytes);
        let puts = keys.clone().zip(&numbers).map(|(index, number)| Operation::put(self.key(index), value(number)));
        let outcomes = client.batch(puts.collect(), options);
        let mut errors = Vec::new();
        for ((index, number), outcome) in keys.zip(numbers).zip(outcomes) {
            match outcome {
                Ok(_) => self.lines[index].acknowledged.store(number, Ordering::Relaxed),
                Err(error) => errors.push(error),
            }
        }
        errors
    }

    /// Writes all keys and asserts that all writes are acknowledged.
    pub fn write_all(&self, client: &Client, options: &Options) {
        for keys in self.portions() {
            let errors = self.write(client, keys, options);
            assert!(errors.is_empty(), "{} writes failed: {}", errors.len(), errors[0]);
        }
    }

    /// Reads these keys. Returns the wrong results and the errors of the failed reads.
    pub fn read(&self, client: &Client, keys: Range<usize>, options: &Options) -> (Vec<(String, Wrong)>, Vec<Error>) {
        let floors: Vec<u64> = keys.clone().map(|index| self.floor(index)).collect();
        let outcomes = client.batch(keys.clone().map(|index| Operation::get(self.key(index))).collect(), options);
        let (mut wrongs, mut errors) = (Vec::new(), Vec::new());
        for ((index, floor), outcome) in keys.zip(floors).zip(outcomes) {
            match outcome {
                Ok(Outcome::Get(get)) => {
                    let wrong = self.judge(index, floor, get.value().map(|value| &value[..]));
                    wrongs.extend(wrong.map(|wrong| (self.key(index), wrong)));
                }
                Ok(Outcome::Written(_) | Outcome::Change(_)) => panic!("a get is no write"),
                Err(error) => errors.push(error),
            }
        }
        (wrongs, errors)
    }

    /// Reads all keys and asserts that none is missing or stale.
    pub fn check_all(&self, client: &Client, options: &Options) {
        for keys in self.portions() {
            let (wrongs, errors) = self.read(client, keys, options);
            assert!(wrongs.is_empty(), "{} answers are wrong: {wrongs:?}", wrongs.len());
            assert!(errors.is_empty(), "{} reads failed: {}", errors.len(), errors[0]);
        }
    }

    /// Reads all keys repeatedly until no read fails. Asserts that no result is wrong in the meantime.
    pub fn check_until_answered(&self, client: &Client, options: &Options) {
        let is_answered = super::eventually(|| {
            let (wrongs, errors) = self.read(client, 0..self.len(), options);
            assert!(wrongs.is_empty(), "{} answers are wrong: {wrongs:?}", wrongs.len());
            errors.is_empty()
        });
        assert!(is_answered, "some reads are refused for ever");
    }

    /// Reads all keys through this node with R = 1, so that it answers from its own copy if it can. Returns the wrong
    /// results and the number of refusals.
    pub fn ask_one(&self, node: &TestNode) -> (Vec<(String, Wrong)>, usize) {
        let mut client = RawClient::greeted(node.client);
        let options = RequestOptions { level: Level::One, ..RequestOptions::default() };
        let (mut wrongs, mut refused) = (Vec::new(), 0);
        for asked in self.portions() {
            let first = asked.start;
            let floors: Vec<u64> = asked.clone().map(|index| self.floor(index)).collect();
            let mut frames = Vec::new();
            for index in asked.clone() {
                let get = DataRequest::Get { key: key_of(&self.key(index)), options };
                frames.extend(frame(index as u32, &get));
            }
            client.send(&frames);
            for _ in asked.clone() {
                let Some((index, ClientReply::Data(answer))) = client.reply() else { panic!("the node hangs up") };
                let index = index as usize;
                let floor = floors[index - first];
                let wrong = match answer {
                    DataAnswer::Found { values, .. } => {
                        self.judge(index, floor, values.first().map(|value| &value[..]))
                    }
                    DataAnswer::NotFound { .. } => self.judge(index, floor, None),
                    _ => {
                        refused += 1;
                        None
                    }
                };
                wrongs.extend(wrong.map(|wrong| (self.key(index), wrong)));
            }
        }
        (wrongs, refused)
    }

    fn portions(&self) -> impl Iterator<Item = Range<usize>> {
        let keys = (BYTES_AT_ONCE / self.value_bytes).clamp(1, AT_ONCE);
        (0..self.len()).step_by(keys).map(move |first| first..(first + keys).min(self.len()))
    }

    fn floor(&self, index: usize) -> u64 {
        self.lines[index].acknowledged.load(Ordering::Relaxed)
    }

    fn judge(&self, index: usize, floor: u64, found: Option<&[u8]>) -> Option<Wrong> {
        let Some(found) = found else { return (floor > 0).then_some(Wrong::Absent) };
        let number = std::str::from_utf8(found).ok().and_then(|text| text.split(' ').next()?.parse::<u64>().ok());
        match number {
            Some(number) if number < floor => Some(Wrong::Old),
            Some(number) if number <= self.lines[index].tried.load(Ordering::Relaxed) => None,
            Some(_) | None => Some(Wrong::MadeUp),
        }
    }
}

/// A background workload: threads that write and read the keys of an `Account` at quorum level until stopped.
pub struct Load {
    written: Arc<AtomicU64>,
    stop: Arc<AtomicBool>,
    threads: Vec<JoinHandle<Vec<Error>>>,
}

impl Load {
    /// Starts a writer and a reader thread, which cycle through the keys. The reader panics on a wrong result.
    pub fn start(account: &Arc<Account>, connect: impl Fn() -> Client, options: &Options) -> Load {
        Load::paced(account, connect, options, Duration::ZERO)
    }

    /// Like [`Load::start`], but the writer pauses after each put, so a fast machine writes no more than the test allows.
    pub fn paced(account: &Arc<Account>, connect: impl Fn() -> Client, options: &Options, pause: Duration) -> Load {
        let (written, stop) = (Arc::new(AtomicU64::new(0)), Arc::new(AtomicBool::new(false)));
        let threads = [true, false].map(|writes| {
            let (account, client, options) = (Arc::clone(account), connect(), options.clone());
            let (written, stop) = (Arc::clone(&written), Arc::clone(&stop));
            std::thread::spawn(move || {
                let mut failed = Vec::new();
                for index in (0..account.len()).cycle().take_while(|_| !stop.load(Ordering::Relaxed)) {
                    if writes {
                        let errors = account.write(&client, index..index + 1, &options);
                        written.fetch_add(u64::from(errors.is_empty()), Ordering::Relaxed);
                        failed.extend(errors);
                        std::thread::sleep(pause);
                    } else {
                        let (wrongs, errors) = account.read(&client, index..index + 1, &options);
                        assert!(wrongs.is_empty(), "an answer is wrong: {wrongs:?}");
                        failed.extend(errors);
                    }
                }
                failed
            })
        });
        Load { written, stop, threads: threads.into() }
    }

    /// Waits until `more` further writes are acknowledged.
    pub fn wait_for_more(&self, more: u64) {
        let target = self.written.load(Ordering::Relaxed) + more;
        let is_reached = super::eventually(|| target <= self.written.load(Ordering::Relaxed));
        assert!(is_reached, "writes are not acknowledged any more");
    }

    /// Stops the load and returns the errors of the operations that failed after all retries.
    pub fn finish(mut self) -> Vec<Error> {
        self.stop.store(true, Ordering::Relaxed);
        std::mem::take(&mut self.threads)
            .into_iter()
            .flat_map(|thread| thread.join().expect("no answer was wrong"))
            .collect()
    }

    /// Stops the load and asserts that no operation failed.
    pub fn finish_well(self) {
        let errors = self.finish();
        assert!(errors.is_empty(), "{} requests failed: {}", errors.len(), errors[0]);
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
    }
}

/// Options that allow retrying writes. This is safe because each key has one writer.
pub fn patient() -> Options {
    Options::new().repeatable(true).timeout(Duration::from_secs(10))
}
