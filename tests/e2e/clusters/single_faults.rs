//! Counts the requests that the fault of one node fails, for each kind of client: the table in `docs/claims.md`.
//!
//! Each program only reads or only writes, one request at a time, and has a client of its own. So a writer cannot learn
//! of the fault from a get. Needs root for network namespaces and loop devices, nftables and libfaketime; without
//! them the tests print `SKIPPED`.

mod site;

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use rondo_client::Options;

use crate::artifacts::artifact;
use crate::support::http::Http;
use crate::support::python::python_with;
use crate::support::redis::Program;
use crate::support::{SOON, TestNode, eventually, skip};
use site::{Fault, Site};

const KEYS: usize = 24;
const TIMEOUT: Duration = Duration::from_secs(4);
/// A fault lasts until the other nodes have closed their links, which they do after three seconds.
const FAULT_TIME_MIN: Duration = Duration::from_millis(3500);
/// The pause between two requests of a program, which leaves the processors to the nodes.
const PAUSE: Duration = Duration::from_millis(10);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Front {
    Rust,
    Python,
    Rest,
    Redis,
}

/// Gets or puts a key. The error describes the failure.
type Request = Box<dyn FnMut(&str) -> Result<(), String> + Send>;

/// What a fault has cost one program.
#[derive(Debug, Default)]
struct Cost {
    failures: Vec<String>,
    slowest: Duration,
}

impl Site {
    /// Runs the programs through the fault, until each has asked for every key twice during it.
    fn measure(&mut self, fault: Fault, programs: Vec<Request>) -> Vec<Cost> {
        let (is_over, counts) = (&AtomicBool::new(false), Vec::from_iter(programs.iter().map(|_| AtomicUsize::new(0))));
        let run = |mut request: Request, count: &AtomicUsize| {
            let mut cost = Cost::default();
            for key in keys().cycle().take_while(|_| !is_over.load(Ordering::SeqCst)) {
                let began = Instant::now();
                cost.failures.extend(request(&key).err());
                cost.slowest = cost.slowest.max(began.elapsed());
                count.fetch_add(1, Ordering::SeqCst);
                std::thread::park_timeout(PAUSE);
            }
            cost
        };
        std::thread::scope(|scope| {
            let start = |(request, count)| scope.spawn(move || run(request, count));
            let threads: Vec<_> = programs.into_iter().zip(&counts).map(start).collect();
            self.set(fault, true);
            counts.iter().for_each(|count| count.store(0, Ordering::SeqCst));
            let began = Instant::now();
            let have_asked = || counts.iter().all(|count| 2 * KEYS <= count.load(Ordering::SeqCst));
            let is_done = eventually(|| FAULT_TIME_MIN < began.elapsed() && have_asked() && self.has_noticed(fault));
            is_over.store(true, Ordering::SeqCst);
            let costs = threads.into_iter().map(|thread| thread.join().expect("the program runs")).collect();
            self.set(fault, false);
            assert!(is_done, "{fault:?}: the programs make only {counts:?} requests: {costs:#?}");
            costs
        })
    }

    /// Starts a program that uses `front`. REST and Redis clients use the first node. `verb` is `get` or `put`.
    fn program(&self, front: Front, verb: &'static str, python_path: &Path) -> Request {
        let (node, is_put) = (&self.cluster.nodes()[0], verb == "put");
        match front {
            Front::Rust => {
                let (client, options) = (self.cluster.connect(), Options::new().timeout(TIMEOUT));
                Box::new(move |key| {
                    let done = match is_put {
                        true => client.put(key, "v", &options).map(|_| true),
                        false => client.get(key, &options).map(|get| get.values == ["v"]),
                    };
                    expect(matches!(done, Ok(true)), &done)
                })
            }
            Front::Python => {
                let mut python = python_with("zipfile").expect("it has unpacked the wheel");
                python.arg("-B").arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/e2e/python/one_by_one.py"));
                python.arg(TIMEOUT.as_secs().to_string()).args(self.cluster.addresses()).env("PYTHONPATH", python_path);
                let mut child = Program(python.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("Python"));
                let mut lines = BufReader::new(child.0.stdout.take().expect("a pipe"));
                Box::new(move |key| {
                    let child = &mut child;
                    writeln!(child.0.stdin.as_mut().expect("a pipe"), "{verb} {key}").expect("it reads");
                    let line = next_line(&mut lines);
                    expect(line == "ok", &line)
                })
            }
            Front::Rest => {
                let (mut http, body) = (Http::connect(node.http), if is_put { "v" } else { "" });
                Box::new(move |key| {
                    let request = format!("{} /v1/kv/default/{key}", verb.to_uppercase());
                    let answer = http.ask(&request, "", body.as_bytes());
                    let body = String::from_utf8_lossy(&answer.body);
                    expect(if is_put { answer.status == 201 } else { body == "v" }, &body)
                })
            }
            Front::Redis => {
                let mut stream = BufReader::new(TcpStream::connect(node.redis).expect("it listens"));
                stream.get_ref().set_read_timeout(Some(SOON)).expect("a socket");
                Box::new(move |key| {
                    let command = if is_put { format!("SET {key} v\r\n") } else { format!("GET {key}\r\n") };
                    stream.get_mut().write_all(command.as_bytes()).expect("it reads");
                    let line = next_line(&mut stream);
                    expect(line == "+OK" || line == "$1" && next_line(&mut stream) == "v", &line)
                })
            }
        }
    }
}

fn keys() -> impl Iterator<Item = String> + Clone {
    (0..KEYS).map(|number| format!("key-{number}"))
}

fn next_line(reader: &mut impl BufRead) -> String {
    reader.lines().next().expect("a reply").expect("text")
}

fn expect(is_right: bool, reply: &impl std::fmt::Debug) -> Result<(), String> {
    if is_right { Ok(()) } else { Err(format!("{reply:?}")) }
}

/// Unpacks the Python package into `directory`. Returns false, and reports the skipped part, if there is none.
fn unpack_wheel(directory: &Path) -> bool {
    let (Some(wheel), Some(mut python)) = (artifact(".whl"), python_with("zipfile")) else { return false };
    assert!(python.args(["-m", "zipfile", "-e"]).arg(wheel).arg(directory).status().expect("Python").success());
    true
}

#[test]
#[ignore = "second tier: needs root, ip, nft, libfaketime and the wheel"]
fn the_fault_of_one_of_three_nodes_fails_no_get_and_only_the_write_that_was_sent_to_it() {
    count_failures(3);
}

/// With more nodes than replicas, a node forwards some writes.
#[test]
#[ignore = "second tier: needs root, ip, nft, libfaketime and the wheel"]
fn the_fault_of_one_of_five_nodes_fails_no_get_and_only_the_write_that_was_sent_to_it() {
    count_failures(5);
}

fn count_failures(nodes: usize) {
    let mut site = match Site::start(nodes) {
        Ok(site) => site,
        Err(why) => return skip(&format!("the cost of single faults: {why}")),
    };
    let python_path = site.cluster.directory.path().join("python");
    let has_python = unpack_wheel(&python_path);
    let fronts = [Front::Rust, Front::Python, Front::Rest, Front::Redis];
    let fronts = fronts.into_iter().filter(|front| has_python || *front != Front::Python);
    let kinds: Vec<(Front, &str)> = fronts.flat_map(|front| [(front, "put"), (front, "get")]).collect();
    let (mut excesses, outside) = (Vec::new(), site.switch.place(site.outside()));
    for (fault, loses_write) in Fault::ALL {
        let costs = outside.run(|| {
            site.cluster.nodes().iter().for_each(TestNode::wait_until_ready);
            site.cluster.wait_until_in_sync();
            let start = |(front, verb): &(Front, &'static str)| {
                let mut request = site.program(*front, verb, &python_path);
                keys().for_each(|key| assert!(eventually(|| request(&key).is_ok()), "{front:?} cannot {verb} {key}"));
                request
            };
            let programs = kinds.iter().map(start).collect();
            site.measure(fault, programs)
        });
        for ((front, verb), Cost { failures, slowest }) in kinds.iter().zip(costs) {
            let said = format!("{fault:?}, {front:?}, {verb}: the slowest took {slowest:.0?}; failed: {failures:?}");
            println!("{said}");
            let allowed = usize::from(loses_write && *verb == "put" && *front != Front::Redis);
            excesses.extend((allowed < failures.len()).then_some(said));
        }
    }
    assert!(excesses.is_empty(), "{excesses:#?}");
}
