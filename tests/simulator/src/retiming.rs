//! Runs in which all clocks are ahead for a while, and an operator then retimes the keys.
//!
//! A seed gives the text of a scenario. Its requests follow one another, so a map of the values says what each must
//! return. A member may miss any part of the scenario, and return before or after real time has reached the wrong times.

use std::collections::{BTreeMap, BTreeSet};

use crate::random::{Permille, Random};
use crate::scenario::Scenario;
use crate::simulation::Report;

const KEYS: u64 = 3;
/// Longer than a clock is ahead after a start, so that blind writes keep their order.
const REQUEST_MILLIS: u64 = 700;
/// 100 s, a day, and a year.
const JUMP_MILLIS: [u64; 3] = [100_000, 86_400_000, 31_536_000_000];

/// Plays the scenario of a seed.
pub fn run(seed: u64, readable: bool) -> Report {
    let script = ScriptWriter::new(seed).script();
    let scenario = Scenario::parse(&script.join("\n")).expect("the script has only known steps");
    Report { script, ..scenario.play(seed, readable) }
}

struct ScriptWriter {
    random: Random,
    lines: Vec<String>,
    millis: u64,
    nodes: u64,
    down: Option<u64>,
    values: BTreeMap<String, BTreeSet<String>>,
    sums: BTreeMap<u64, u64>,
}

impl ScriptWriter {
    fn new(seed: u64) -> ScriptWriter {
        let mut random = Random::from_seed(seed ^ 0x7e71_3e00);
        let nodes = random.between(3, 4);
        ScriptWriter {
            random,
            lines: Vec::new(),
            millis: 500,
            nodes,
            down: None,
            values: BTreeMap::new(),
            sums: BTreeMap::new(),
        }
    }

    fn script(mut self) -> Vec<String> {
        let jump = *self.random.pick(&JUMP_MILLIS);
        let (shards, sweeps) = (self.random.between(1, 2), *self.random.pick(&[3, 3, 40]));
        let settings = format!("nodes {}\nshards {shards}\nsweeps {sweeps}s\nclock-jump {jump}ms", self.nodes);
        self.lines.extend(settings.lines().chain(["rewind-clock", "retimes", "retries"]).map(str::to_owned));
        self.requests(8);
        self.step_clocks('+', jump);
        self.requests(10);
        self.wait_for(&[0, 20]);
        self.requests(6);
        self.maybe_crash();
        self.requests(10);
        let held = self.read("c2", format!("siblings/k{}", KEYS - 1));
        self.step_clocks('-', jump);
        self.restart_running();
        self.add(0, "retime".into());
        self.millis += 4000;
        // A context from before the correction is valid until the next sweep, which a member that is down delays.
        if self.down.is_some() {
            self.write("c2", format!("siblings/k{}", KEYS - 1), Some(&held), "seen");
        }
        self.requests(10);
        self.maybe_crash();
        self.wait_for(&[0, 0, 120]);
        self.requests(4);
        if let Some(node) = self.down.take() {
            self.add(6000, format!("start n{node}"));
        }
        self.requests(10);
        self.millis += 150_000;
        self.add(0, "retimed".into());
        for key in self.values.keys().cloned().collect::<Vec<_>>() {
            let (via, values) = (self.via(), self.expected(&key));
            self.add(REQUEST_MILLIS, format!("c1 get {key} via n{via} r=all -> {values}"));
        }
        self.lines
    }

    /// Adds a step, after which the scenario waits for `millis`.
    fn add(&mut self, millis: u64, step: String) {
        self.lines.push(format!("at {}ms {step}", self.millis));
        self.millis += millis;
    }

    fn wait_for(&mut self, seconds: &[u64]) {
        self.millis += 1000 * self.random.pick(seconds);
    }

    fn step_clocks(&mut self, sign: char, millis: u64) {
        (1..=self.nodes).for_each(|node| self.add(0, format!("clock n{node} {sign}{millis}ms")));
        self.millis += 4000;
    }

    fn maybe_crash(&mut self) {
        if self.down.is_none() && self.random.happens(Permille(600)) {
            let node = self.via();
            self.add(5000, format!("crash n{node}"));
            self.down = Some(node);
        }
    }

    fn restart_running(&mut self) {
        let down = self.down;
        for node in (1..=self.nodes).filter(|node| Some(*node) != down) {
            self.add(500, format!("crash n{node}"));
            self.add(3000, format!("start n{node}"));
        }
        self.millis += 3000;
    }

    fn via(&mut self) -> u64 {
        let running: Vec<u64> = (1..=self.nodes).filter(|node| Some(*node) != self.down).collect();
        *self.random.pick(&running)
    }

    fn requests(&mut self, count: usize) {
        for _ in 0..count {
            let number = self.random.between(0, KEYS - 1);
            let (lww, siblings) = (format!("lww/k{number}"), format!("siblings/k{number}"));
            match self.random.between(0, 8) {
                0..=2 => self.write("c1", lww, None, ""),
                3 => self.delete(lww),
                4 => self.write("c1", siblings, Some(&BTreeSet::new()), ""),
                5 => {
                    let seen = self.read("c1", siblings.clone());
                    self.write("c1", siblings, Some(&seen), "seen");
                }
                6 => self.delete(siblings),
                7 => drop(self.read("c1", lww)),
                _ => self.add_to_register(number),
            }
        }
    }

    fn read(&mut self, client: &str, key: String) -> BTreeSet<String> {
        let (via, values) = (self.via(), self.expected(&key));
        self.add(REQUEST_MILLIS, format!("{client} get {key} via n{via} -> {values}"));
        self.values.entry(key).or_default().clone()
    }

    /// Puts a new value, which replaces those in `replaced`, or else all.
    fn write(&mut self, client: &str, key: String, replaced: Option<&BTreeSet<String>>, flag: &str) {
        let (via, name) = (self.via(), format!("v{}", self.lines.len()));
        self.add(REQUEST_MILLIS, format!("{client} put {key} {name} via n{via} {flag} -> done"));
        let values = self.values.entry(key).or_default();
        values.retain(|value| replaced.is_some_and(|replaced| !replaced.contains(value)));
        values.insert(name);
    }

    fn delete(&mut self, key: String) {
        self.read("c1", key.clone());
        let via = self.via();
        self.add(REQUEST_MILLIS, format!("c1 delete {key} via n{via} seen -> done"));
        self.values.insert(key, BTreeSet::new());
    }

    fn add_to_register(&mut self, number: u64) {
        let (via, sum) = (self.via(), self.sums.get(&number).map_or(1, |sum| sum + 1));
        self.sums.insert(number, sum);
        self.add(REQUEST_MILLIS, format!("c3 add registers/r{number} 1 via n{via} -> {sum}"));
    }

    fn expected(&self, key: &str) -> String {
        let values = self.values.get(key).filter(|values| !values.is_empty());
        values.map_or("nothing".into(), |values| values.iter().cloned().collect::<Vec<_>>().join(" "))
    }
}
