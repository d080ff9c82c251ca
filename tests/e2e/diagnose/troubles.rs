//! Makes six troubles on a cluster under load. `rondo slow` must name each, and blame nothing in a healthy cluster.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use rondo_client::{Operation, Options};
use serde_json::{Value, json};

use super::await_report;
use crate::disk_faults::{Throttle, Volume, made};
use crate::support::http::Http;
use crate::support::switch::Switch;
use crate::support::users::User;
use crate::support::{TestCluster, skip};

/// A cause counts when this many reports in a row name it.
const IN_A_ROW: u32 = 5;

/// Work that a thread repeats.
type Work<'a> = Box<dyn FnMut() + Send + 'a>;

/// Ends the threads of a load, also if the test panics.
struct StopOnDrop<'a>(&'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Gives this thread, and the threads and nodes that it starts, priority over other tests. Their use of the cores would
/// be a trouble of its own.
fn take_priority() -> bool {
    let is_raised = rustix::process::setpriority_process(None, -15).is_ok();
    if !is_raised {
        skip("troubles: this user cannot raise the priority of a process");
    }
    is_raised
}

/// Runs `trouble` beside a light load of another user, and returns the cause once `rondo slow` names this `kind`.
fn cause_under(cluster: &TestCluster, trouble: Vec<Work<'_>>, (kind, objective): (&str, &str)) -> Value {
    let client = User::create(cluster, "polite", &["--write", "*"]).connect(cluster);
    let (is_stopped, mut number, mut in_a_row) = (AtomicBool::new(false), 0, 0);
    let usual: Work<'_> = Box::new(move || {
        number += 1;
        let (key, options) = (format!("usual-{}", number % 1000), Options::new());
        drop((client.put(&key, "value", &options), client.get(&key, &options)));
        std::thread::sleep(Duration::from_millis(10));
    });
    std::thread::scope(|scope| {
        let _stop = StopOnDrop(&is_stopped);
        for mut work in trouble.into_iter().chain([usual]) {
            let is_stopped = &is_stopped;
            scope.spawn(move || {
                while !is_stopped.load(Ordering::Relaxed) {
                    work();
                }
            });
        }
        let cause = await_report(&cluster.nodes()[0], &["slow", "--last", "10s", "--objective", objective], |report| {
            let is_named = report["cause"]["kind"] == kind && report["requests"].as_u64() > Some(100);
            in_a_row = if is_named { in_a_row + 1 } else { 0 };
            (in_a_row == IN_A_ROW).then(|| report["cause"].clone())
        });
        println!("{}", cause["text"]);
        cause
    })
}

/// Six connections of `user` that send batches of gets for the keys that `key` makes of a counter.
fn flood<'a>(cluster: &TestCluster, user: &User, key: fn(u64) -> String) -> Vec<Work<'a>> {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    let connection = |_| {
        let client = user.connect(cluster);
        let gets = move || (0..500).map(|_| Operation::get(key(NEXT.fetch_add(1, Ordering::Relaxed)))).collect();
        Box::new(move || drop(client.batch(gets(), &Options::new()))) as Work<'a>
    };
    (0..6).map(connection).collect()
}

#[test]
#[ignore = "second tier: loads all cores"]
fn a_hot_key_a_flooding_user_and_a_huge_value_are_named_and_health_is_not_blamed() {
    if !take_priority() {
        return;
    }
    let with_user = || {
        let cluster = TestCluster::start(3, 1);
        let user = User::create(&cluster, "greedy", &["--write", "*"]);
        (cluster, user)
    };
    let (cluster, _) = with_user();
    assert!(cause_under(&cluster, Vec::new(), ("none", "200ms"))["text"].to_string().contains("Nothing is slow"));
    drop(cluster);

    let (cluster, user) = with_user();
    let cause = cause_under(&cluster, flood(&cluster, &user, |_| "celebrity".to_owned()), ("key", "2ms"));
    assert!(cause["text"].to_string().contains("the key celebrity"), "{cause}");
    drop(cluster);

    let (cluster, user) = with_user();
    let cause = cause_under(&cluster, flood(&cluster, &user, |number| format!("key-{number}")), ("user", "2ms"));
    assert_eq!(cause["user"], "greedy");
    drop(cluster);

    let (cluster, user) = with_user();
    let (mut http, film) = (Http::connect(cluster.nodes()[1].http), vec![7; 1_000_000]);
    let upload = Box::new(|| {
        user.http(&mut http, "PUT /v1/kv/default/film", &film);
        std::thread::sleep(Duration::from_millis(50));
    });
    let cause = cause_under(&cluster, vec![upload], ("value", "2ms"));
    assert!(cause["user"] == "greedy" && cause["text"].to_string().contains("the key film"), "{cause}");
}

#[test]
#[ignore = "second tier: loads all cores"]
fn a_core_that_several_users_saturate_is_named() {
    if !take_priority() {
        return;
    }
    let cluster = TestCluster::start(3, 1);
    let pipeline = |name| {
        let user = User::create(&cluster, name, &["--read", "*"]);
        let mut stream = TcpStream::connect(cluster.nodes()[1].redis).expect("it listens");
        stream.write_all(format!("AUTH {name} {}\r\n", user.password).as_bytes()).expect("it reads");
        stream.read_exact(&mut [0; 5]).expect("it answers");
        // All keys are missing, and all replies have five bytes.
        let (gets, mut replies) = ((0..1000).map(|key| format!("GET k{key}\r\n")).collect::<String>(), vec![0; 5000]);
        Box::new(move || drop(stream.write_all(gets.as_bytes()).and_then(|()| stream.read_exact(&mut replies))))
            as Work<'_>
    };
    let cause = cause_under(&cluster, ["a", "b", "c", "d"].map(pipeline).into(), ("core", "2ms"));
    assert!(cause["text"].to_string().contains("is saturated"), "{cause}");
}

#[test]
#[ignore = "second tier: needs root and loop devices"]
fn a_slow_disk_is_named() {
    let Some(volume) = made(|| Volume::create(1024, &[])).filter(|_| take_priority()) else { return };
    let mut cluster = TestCluster::lay_out(3, 1);
    cluster.node(2).set("--data", &volume.path().join("n2").display().to_string());
    cluster.found();
    let Some(_throttle) = Throttle::of(&volume, cluster.nodes()[2].pid(), ("write_iops_device", 10)) else { return };
    assert_eq!(cause_under(&cluster, Vec::new(), ("disk", "50ms"))["nodes"], json!(["n2"]));
}

#[test]
#[ignore = "second tier: needs root and ip"]
fn a_lossy_link_is_named() {
    let switch = match Switch::build(3) {
        Ok(switch) if take_priority() => switch,
        Ok(_) => return,
        Err(why) => return skip(&format!("a lossy link: {why}")),
    };
    let mut cluster = TestCluster::lay_out_at(&[0, 1, 2].map(Switch::address), 1);
    cluster.configure("insecure-no-auth = true\n");
    for place in 0..3 {
        let node = cluster.node(place);
        switch.at(place, || node.launch());
    }
    let lose_packets = Box::new(|| {
        for (is_on, millis) in [(true, 150), (false, 450)] {
            switch.drop_packets(1, 2, is_on);
            std::thread::sleep(Duration::from_millis(millis));
        }
    });
    let cause = switch.at(0, || {
        cluster.init();
        cause_under(&cluster, vec![lose_packets], ("link", "200ms"))
    });
    assert_eq!(cause["nodes"], json!(["n1", "n2"]));
}
