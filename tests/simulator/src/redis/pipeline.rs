//! Generates the command pipelines of Redis clients.

use core::ops::Range;

use rondo_protocol::now::Instant;

use super::{FLAG, RedisAction, RedisHistory, RedisOperation, RedisOutcome, SHARED_KEYS};
use crate::random::{Permille, Random};
use crate::registers::KEYSPACE;

const APPEND_SCRIPT: &str = "return redis.call('APPEND', KEYS[1], ARGV[1])";

/// The expected reply to a command. Numbers are indexes of operations in the history.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Expectation {
    Any,
    Status(&'static str),
    One(usize),
    /// One reply for all these operations.
    All(Range<usize>),
    /// An array with a reply for each operation.
    Exec(Range<usize>),
}

/// A pipeline under construction. Its operations are added to the history immediately.
#[derive(Debug)]
pub struct Pipeline<'a> {
    history: &'a mut RedisHistory,
    connection: u64,
    now: Instant,
    pub bytes: Vec<u8>,
    pub expectations: Vec<Expectation>,
}

impl<'a> Pipeline<'a> {
    pub fn new(history: &'a mut RedisHistory, connection: u64, now: Instant) -> Pipeline<'a> {
        Pipeline { history, connection, now, bytes: Vec::new(), expectations: Vec::new() }
    }

    pub fn select(&mut self, keyspace: &str) {
        self.push(&["SELECT", keyspace], Expectation::Status("OK"));
    }

    /// Adds a random command, or a group of related commands.
    pub fn draw(&mut self, random: &mut Random) {
        let key = random.index(SHARED_KEYS);
        match random.below(16) {
            0..=4 => self.append(key, None, false),
            5 => self.append(key, None, true),
            6..=8 => _ = self.read(key, None),
            9 | 10 => self.transaction(|pipeline, sequence| {
                for _ in 0..random.between(2, 4) {
                    match (random.index(SHARED_KEYS), random.below(8)) {
                        (key, 0..=2) => _ = pipeline.read(key, sequence),
                        (key, kind) => pipeline.append(key, sequence, kind == 3),
                    }
                }
            }),
            11 => self.append_if_unchanged(key),
            12 => self.mset(),
            // Reads the keys of the last `MSET` in reverse order.
            13 => self.transaction(|pipeline, sequence| {
                let keys = pipeline.history.keys();
                [keys - 1, keys - 2].into_iter().for_each(|key| _ = pipeline.read(key, sequence));
            }),
            14 => {
                let touch = self.add(FLAG, RedisAction::Touch, None);
                self.push(&["SET", &name(FLAG), "1"], Expectation::One(touch));
                self.push(&["DEL", &name(FLAG)], Expectation::Any);
            }
            // Uses the same key name in another database.
            _ => {
                self.select("lww");
                if random.happens(Permille(500)) {
                    self.push(&["SET", &name(key), "elsewhere"], Expectation::Any);
                }
                self.push(&["DEL", &name(key)], Expectation::Any);
                self.push(&["GET", &name(key)], Expectation::Any);
                self.select(KEYSPACE);
            }
        }
    }

    pub fn append(&mut self, key: usize, sequence: Option<usize>, is_script: bool) {
        let index = self.add(key, RedisAction::Append, sequence);
        let command: &[&str] = if is_script { &["EVAL", APPEND_SCRIPT, "1"] } else { &["APPEND"] };
        self.push(&[command, &[&name(key), &format!("{index},")]].concat(), expectation(index, sequence));
    }

    pub fn read(&mut self, key: usize, sequence: Option<usize>) -> usize {
        let index = self.add(key, RedisAction::Read, sequence);
        self.push(&["GET", &name(key)], expectation(index, sequence));
        index
    }

    /// Wraps the commands that `add` adds in `MULTI` and `EXEC`. `add` receives the `sequence` for its operations.
    pub fn transaction(&mut self, add: impl FnOnce(&mut Pipeline<'a>, Option<usize>)) {
        let first = self.history.operations.len();
        self.push(&["MULTI"], Expectation::Status("OK"));
        add(self, Some(first));
        self.push(&["EXEC"], Expectation::Exec(first..self.history.operations.len()));
    }

    /// Watches the flag. [`Pipeline::confirm`] must be the next command.
    pub fn watch(&mut self) -> usize {
        let index = self.add(FLAG, RedisAction::Watch, None);
        self.push(&["WATCH", &name(FLAG)], Expectation::One(index));
        index
    }

    pub fn confirm(&mut self, watch: usize) {
        self.transaction(|pipeline, sequence| {
            let index = pipeline.add(FLAG, RedisAction::Confirm { watch }, sequence);
            pipeline.push(&["EXISTS", &name(FLAG)], expectation(index, sequence));
        });
    }

    fn append_if_unchanged(&mut self, key: usize) {
        self.push(&["WATCH", &name(key)], Expectation::Any);
        let read = self.read(key, None);
        self.transaction(|pipeline, sequence| pipeline.append(key, sequence, false));
        self.history.operations[read + 1].action = RedisAction::AppendIfUnchanged { read };
    }

    /// Sets two new keys, which is the same as appending to them.
    fn mset(&mut self) {
        let (first, key) = (self.history.operations.len(), self.history.keys());
        self.history.fresh_keys += 2;
        let [one, two] = [key, key + 1].map(|key| format!("{},", self.add(key, RedisAction::Append, Some(first))));
        self.push(&["MSET", &name(key), &one, &name(key + 1), &two], Expectation::All(first..first + 2));
    }

    fn add(&mut self, key: usize, action: RedisAction, sequence: Option<usize>) -> usize {
        let (connection, sent, outcome) = (self.connection, self.now, RedisOutcome::Unknown);
        self.history.operations.push(RedisOperation { connection, key, action, sequence, sent, outcome });
        self.history.operations.len() - 1
    }

    fn push(&mut self, words: &[&str], expectation: Expectation) {
        self.bytes.extend(format!("*{}\r\n", words.len()).bytes());
        words.iter().for_each(|word| self.bytes.extend(format!("${}\r\n{word}\r\n", word.len()).bytes()));
        self.expectations.push(expectation);
    }
}

fn expectation(index: usize, sequence: Option<usize>) -> Expectation {
    if sequence.is_some() { Expectation::Status("QUEUED") } else { Expectation::One(index) }
}

fn name(key: usize) -> String {
    if key == FLAG { "redis-flag".to_owned() } else { format!("redis-{key}") }
}
