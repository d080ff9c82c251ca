//! Tests the verdict with seeds. Each draws a workload, flags and parts, and runs `load`, `run`, `verify` and `report`
//! against a fake server that is correct or has one planted fault. The verdict is "met" if and only if it is correct.
//!
//! `RONDO_SEEDS=FROM..TO` replaces the seeds of both tests.

use core::ops::Range;
use std::sync::Mutex;
use std::time::UNIX_EPOCH;

use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};
use rondo_client::Refusal;
use rondo_fake_server::Behaviour;

use crate::support::Lab;

/// The behaviour of the server, and the commands during which it applies.
type Fault = (Behaviour, &'static [&'static str]);

/// The seeds take these in turn. `None` is a correct server.
const FAULTS: [Option<Fault>; 16] = [
    None,
    Some((Behaviour::Hiding, &["run"])),
    Some((Behaviour::Cutting(0), &["load", "run"])),
    None,
    Some((Behaviour::Forgetting, &["run"])),
    Some((Behaviour::Mixing, &["run"])),
    None,
    Some((Behaviour::Corrupting, &["load", "run"])),
    Some((Behaviour::Hiding, &["verify"])),
    None,
    Some((Behaviour::Cutting(3), &["load", "run"])),
    Some((Behaviour::Refusing(Refusal::BadQuorum), &["run"])),
    None,
    Some((Behaviour::Forgetting, &["load", "run"])),
    Some((Behaviour::Mixing, &["verify"])),
    None,
];
/// The seeds wait most of the time, for `--start-at` and `--duration`.
const THREADS: usize = 4;

#[derive(Debug)]
struct Scenario {
    fault: Option<Fault>,
    workload: String,
    /// The lines of the key file for `load`, and for the later commands.
    key_files: [String; 2],
    parts: u32,
    is_recorded: bool,
    /// True if keys are deleted or expire, so that only a record can verify them.
    may_vanish: bool,
    /// The flags of all commands, and those of `run`.
    flags: String,
    run_flags: String,
}

fn pick(random: &mut SmallRng, choices: &[&'static str]) -> &'static str {
    choices.choose(random).expect("a choice")
}

impl Scenario {
    fn draw(seed: u64) -> Scenario {
        let (fault, random) = (FAULTS[seed as usize % FAULTS.len()], &mut SmallRng::seed_from_u64(seed));
        let behaviour = fault.map(|(behaviour, _)| behaviour);
        // No reader can tell an absent key from one that is deleted, and only a record shows every forgotten write.
        let must_stay = behaviour == Some(Behaviour::Hiding);
        let is_recorded = behaviour == Some(Behaviour::Forgetting) || random.random();
        let keyspace = pick(random, &["default", "default", "registers", "siblings"]);
        let may_delete = !must_stay && (is_recorded || fault.is_none());
        let operations = match keyspace {
            // Blind puts would pile up siblings.
            "siblings" => pick(random, &["get = 0.5, modify = 0.5", "get = 0.6, insert = 0.4"]),
            _ if may_delete && random.random_ratio(1, 3) => "get = 0.4, put = 0.4, delete = 0.2",
            "registers" => pick(random, &["get = 0.5, put = 0.5", "get = 0.3, modify = 0.4, insert = 0.3"]),
            _ => pick(
                random,
                &["get = 0.7, put = 0.3", "get = 0.3, modify = 0.4, insert = 0.3", "batch-get = 0.5, batch-put = 0.5"],
            ),
        };
        let ttl = if is_recorded || fault.is_some() { "none" } else { pick(random, &["none", "1h", "20ms@1,none@1"]) };
        // A register refuses a `modify` whose value has expired since its get.
        let ttl = if keyspace == "registers" && operations.contains("modify") && ttl != "none" { "1h" } else { ttl };
        let sizes = if is_recorded { &["24", "30-300"][..] } else { &["24", "30-300", "8", "4-40@1,100:900@1"] };
        let distribution = pick(random, &["uniform", "zipfian", "latest", "ycsb-zipfian", "ycsb-latest", "hot-set"]);
        let mut keys = Vec::from_iter((0..random.random_range(12..60)).map(|number| format!("user:{number}\n")));
        let source = if random.random_ratio(1, 3) {
            "keys-file = 'keys.txt'".to_owned()
        } else {
            format!("keys = {}", keys.len())
        };
        let (sizes, values) = (pick(random, sizes), pick(random, &["random", "json"]));
        let workload = format!(
            "{source}\ndistribution = '{distribution}'\nvalue-size = '{sizes}'\nvalues = '{values}'\nttl = '{ttl}'\n\
             operations = {{ {operations} }}"
        );
        let loaded_keys = keys.concat();
        if !is_recorded {
            keys.shuffle(random);
        }
        let may_vanish = operations.contains("delete") || ttl != "none";
        let (threads, client) = (random.random_range(1..=3), pick(random, &["", " --client"]));
        let repeated = if random.random_ratio(1, 3) { format!(" --seed {seed}") } else { String::new() };
        let pace = pick(
            random,
            &["-d 4 --slo rate=1", "--rate 300 --slo rate=5%", "--rate 300 --arrivals poisson --slo rate=9"],
        );
        let misses = if may_vanish { "" } else { pick(random, &["", ",misses=0%"]) };
        Scenario {
            fault,
            workload,
            key_files: [loaded_keys, keys.concat()],
            parts: [1, 1, 2, 3][random.random_range(..4_usize)],
            is_recorded,
            may_vanish,
            flags: format!("--workload w.toml --keyspace {keyspace} -t {threads} --timeout 60s -q{client}{repeated}"),
            run_flags: format!(
                "{pace},errors=0%,p99=1m{misses} --duration 500ms --warmup {}",
                pick(random, &["0s", "100ms"])
            ),
        }
    }

    /// Runs all parts of a command at once, and returns the names of their results. `#` stands for the part.
    fn perform(&self, lab: &Lab, name: &str, command: &str) -> String {
        let applies = |(_, verbs): &Fault| verbs.iter().any(|verb| command.starts_with(verb));
        lab.server.behave(self.fault.filter(applies).map_or(Behaviour::Proper, |(behaviour, _)| behaviour));
        let command = format!("{command} {} --part #/{} --json {name}-#.json", self.flags, self.parts);
        let parts = Vec::from_iter((1..=self.parts).map(|part| lab.start(&command.replace('#', &part.to_string()))));
        for part in parts {
            let output = part.wait_with_output().expect("it ends");
            assert!(!output.stdout.is_empty(), "{command}\n{}\n{self:#?}", String::from_utf8_lossy(&output.stderr));
        }
        (1..=self.parts).map(|part| format!(" {name}-{part}.json")).collect()
    }

    fn check(&self, seed: u64) {
        let (lab, record) = (Lab::new(), if self.is_recorded { " --record #.log" } else { "" });
        lab.write("w.toml", &self.workload);
        lab.write("keys.txt", &self.key_files[0]);
        let mut results = self.perform(&lab, "load", &format!("load{record}"));
        lab.write("keys.txt", &self.key_files[1]);
        let start = UNIX_EPOCH.elapsed().expect("it is after 1970").as_secs() + 4;
        let start = if self.parts == 1 { String::new() } else { format!(" --start-at {start}") };
        results += &self.perform(&lab, "run", &format!("run {}{start}{record}", self.run_flags));
        if self.is_recorded {
            results += &self.perform(&lab, "acks", &format!("verify{record}"));
        }
        if !self.may_vanish {
            results += &self.perform(&lab, "keys", "verify");
        }
        let report = lab.start(&format!("report{results}")).wait_with_output().expect("it ends");
        let text = String::from_utf8_lossy(&[report.stdout, report.stderr].concat()).into_owned();
        assert_eq!(report.status.code(), Some(self.fault.is_some().into()), "seed {seed}: {self:#?}\n{text}");
    }
}

fn check_seeds(usual: Range<u64>) {
    let given = std::env::var("RONDO_SEEDS").ok().map(|range| {
        let (from, to) = range.split_once("..").expect("FROM..TO");
        from.parse().expect("a seed")..to.parse().expect("a seed")
    });
    let seeds = Mutex::new(given.unwrap_or(usual));
    let next = || seeds.lock().expect("no thread panics with the lock").next();
    std::thread::scope(|scope| {
        for _ in 0..THREADS {
            scope.spawn(|| core::iter::from_fn(next).for_each(|seed| Scenario::draw(seed).check(seed)));
        }
    });
}

#[test]
fn a_correct_server_is_met_and_a_faulty_one_is_missed() {
    check_seeds(0..8);
}

#[test]
#[ignore = "second tier: slow"]
fn the_verdict_holds_for_more_seeds() {
    check_seeds(8..64);
}
