//! Seeded pipelines, with transactions and bad arguments, get the same replies from rondo as from a Redis.
//!
//! `RONDO_SEEDS=FROM..TO` chooses other seeds. Nothing is drawn that `docs/redis.md` names as a difference, or that depends on the time.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::support::redis::start_redis;
use crate::support::{SOON, TestCluster};

const SEEDS: core::ops::Range<u64> = 0..60;
const GROUPS: usize = 60;

/// In the templates `K` is a key, `V` a value, `N` a number, `F` a field and `T` a time in seconds.
const ONE_KEY: &[&str] = &[
    "GET K",
    "SET K V",
    "SET K N",
    "SET K V NX",
    "SET K V XX GET",
    "SET K V EXAT T",
    "SET K V KEEPTTL",
    "SETNX K V",
    "GETSET K V",
    "GETDEL K",
    "GETEX K PERSIST",
    "GETEX K EXAT T",
    "APPEND K V",
    "STRLEN K",
    "GETRANGE K N N",
    "SETRANGE K N V",
    "INCR K",
    "DECR K",
    "INCRBY K N",
    "DECRBY K N",
    "TYPE K",
    "EXPIREAT K T",
    "EXPIREAT K T GT",
    "EXPIREAT K T NX",
    "EXPIRETIME K",
    "PERSIST K",
    "HSET K F V",
    "HSET K F N F V",
    "HSETNX K F V",
    "HGET K F",
    "HMGET K F F",
    "HGETALL K",
    "HDEL K F F",
    "HINCRBY K F N",
    "HLEN K",
    "HEXISTS K F",
    "HSTRLEN K F",
    "HKEYS K",
];
const OTHERS: &[&str] = &[
    "DEL K K",
    "EXISTS K K K",
    "MGET K K",
    "MSET K V K N",
    "TOUCH K K",
    "RENAME K K",
    "RENAMENX K K",
    "PING",
    "ECHO V",
    "SELECT D",
    "DBSIZE",
];
const SCRIPTS: &[&str] =
    &["return(redis.call('EXISTS',KEYS[1]))", "redis.call('DEL',KEYS[1]);return(redis.call('APPEND',KEYS[1],'s'))"];
const BAD_WORDS: &[&str] =
    &["x", "-1", "0", "1.5", "+1", "01", "NX", "XX", "GET", "99999999999999999999", "-9223372036854775808"];

type Command = Vec<String>;

/// Generates random commands.
struct Dice(SmallRng);

impl Dice {
    fn below(&mut self, bound: usize) -> usize {
        self.0.random_range(..bound)
    }

    fn pick<'a>(&mut self, words: &[&'a str]) -> &'a str {
        words[self.below(words.len())]
    }

    fn fill(&mut self, template: &str, keys: &[&str]) -> Command {
        let word = |word| match word {
            "K" => self.pick(keys),
            "V" => self.pick(&["", "plum", "7", "a b\r\n"]),
            "N" => self.pick(&["0", "1", "3", "-2", "40"]),
            "F" => self.pick(&["f", "g", "h"]),
            "T" => self.pick(&["4102444800", "4102444900"]),
            "D" => self.pick(&["0", "1"]),
            word => word,
        };
        template.split(' ').map(word).map(str::to_owned).collect()
    }

    /// A command on one of `keys`. Every fifth one has a word too few, one too many, or a bad one behind its key.
    fn on_one_key(&mut self, keys: &[&str]) -> Command {
        if self.below(20) == 0 {
            let script = self.pick(SCRIPTS);
            return self.fill(&format!("EVAL {script} 1 K"), keys);
        }
        let template = self.pick(ONE_KEY);
        let mut command = self.fill(template, keys);
        let (word, length) = (self.pick(BAD_WORDS).to_owned(), command.len());
        match self.below(15) {
            0 => drop(command.pop()),
            1 => command.push(word),
            // Redis checks the time of `GETEX` only if the key exists.
            2 if 2 < length && command[0] != "GETEX" => command[2 + self.below(length - 2)] = word,
            _ => {}
        }
        command
    }

    fn any(&mut self, keys: &[&str]) -> Command {
        let template = self.pick(OTHERS);
        if self.below(4) == 0 { self.fill(template, keys) } else { self.on_one_key(keys) }
    }

    /// One command, a transaction, or a transaction behind `WATCH`.
    fn group(&mut self, commands: &mut Vec<Command>) {
        let (all, kind) = (["a", "b", "c"], self.below(10));
        let one = [self.pick(&all)];
        if 2 < kind {
            return commands.push(self.any(&all));
        }
        if kind == 0 {
            commands.push(self.fill("WATCH K", &one));
            (0..self.below(3)).for_each(|_| commands.push(self.on_one_key(&[one[0], "c"])));
        }
        commands.push(vec!["MULTI".to_owned()]);
        (0..self.below(5)).for_each(|_| commands.push(if kind == 2 { self.any(&all) } else { self.on_one_key(&one) }));
        commands.push(vec![self.pick(&["EXEC", "EXEC", "EXEC", "EXEC", "DISCARD"]).to_owned()]);
    }
}

/// Sends all commands at once, and returns their replies.
fn ask(server: SocketAddr, commands: &[Command]) -> Vec<String> {
    let mut stream = TcpStream::connect(server).expect("it listens");
    stream.set_read_timeout(Some(SOON)).expect("a socket");
    let bulk = |word: &String| format!("${}\r\n{word}\r\n", word.len());
    let array = |command: &Command| format!("*{}\r\n{}", command.len(), command.iter().map(bulk).collect::<String>());
    stream.write_all(commands.iter().map(array).collect::<String>().as_bytes()).expect("it reads");
    let mut reader = BufReader::new(stream);
    commands.iter().map(|_| read_reply(&mut reader)).collect()
}

fn read_reply(reader: &mut BufReader<TcpStream>) -> String {
    let mut line = String::new();
    reader.read_line(&mut line).expect("it answers");
    match (line.as_bytes()[0], line[1..].trim_end().parse::<usize>()) {
        (b'$', Ok(length)) => drop(reader.take(length as u64 + 2).read_to_string(&mut line).expect("text")),
        (b'*', Ok(count)) => (0..count).for_each(|_| line += &read_reply(reader)),
        _ => {}
    }
    line
}

#[test]
#[ignore = "second tier: needs Redis"]
fn seeded_pipelines_get_the_replies_of_a_redis() {
    let cluster = TestCluster::start_with(1, 2, "redis-flush = true\nredis-multi = \"in-order\"\nvnode-bits = 4\n");
    let Some((_redis, server)) = start_redis(&cluster) else { return };
    let chosen = std::env::var("RONDO_SEEDS").ok().map(|seeds| {
        let (from, to) = seeds.split_once("..").expect("RONDO_SEEDS is FROM..TO");
        from.parse().expect("a number")..to.parse().expect("a number")
    });
    let mut differences = Vec::new();
    for seed in chosen.unwrap_or(SEEDS) {
        let (mut dice, mut commands) = (Dice(SmallRng::seed_from_u64(seed)), vec![vec!["FLUSHALL".to_owned()]]);
        (0..GROUPS).for_each(|_| dice.group(&mut commands));
        let [ours, theirs] = [cluster.nodes()[0].redis, server].map(|server| ask(server, &commands));
        if let Some(index) = (0..commands.len()).find(|index| ours[*index] != theirs[*index]) {
            let last: Vec<String> =
                commands[index.saturating_sub(8)..=index].iter().map(|command| command.join(" ")).collect();
            differences.push(format!("seed {seed}: {last:?}: rondo {:?}, Redis {:?}", ours[index], theirs[index]));
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}
