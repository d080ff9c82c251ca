//! Runs the commands of `standby.md` while a shop works, and accounts for each of its writes.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use rondo_client::blocking::Client;
use rondo_client::{Error, Login, Options};
use rustix::process::Signal;

use crate::support::shell::{Shell, first_word};
use crate::support::{REGISTERS, TestCluster, eventually};

const PAGE: &str = include_str!("../../../docs/standby.md");

/// One acknowledged purchase: an order, an item in the cart, a number from the counter, and a turn with the lock.
#[derive(Clone, Copy, Debug)]
struct Purchase {
    number: u64,
    ended_ms: u64,
    count: u64,
    fence: Option<u64>,
}

/// A program that turns to the other site when one fails.
struct Shop {
    purchases: Arc<Mutex<Vec<Purchase>>>,
    is_open: Arc<AtomicBool>,
    thread: std::thread::JoinHandle<()>,
}

fn now_ms() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().expect("it is after 1970").as_millis() as u64
}

fn options(keyspace: &str) -> Options {
    Options::new().keyspace(keyspace).timeout(Duration::from_secs(2))
}

fn numbers_in<T: AsRef<[u8]>>(values: &[T]) -> BTreeSet<u64> {
    let texts = values.iter().map(|value| str::from_utf8(value.as_ref()).expect("text"));
    texts.flat_map(str::split_whitespace).map(|number| number.parse().expect("a number")).collect()
}

fn purchase(client: &Client, number: u64) -> Result<Purchase, Error> {
    client.put(format!("order-{number}"), number.to_string(), &options("default"))?;
    let add_item = |carts: &[Bytes]| {
        Some(numbers_in(carts).iter().chain([&number]).map(|item| format!("{item} ")).collect::<String>())
    };
    client.update("cart", &options("carts"), add_item)?;
    let add_one = |values: &[Bytes]| Some((numbers_in(values).first().unwrap_or(&0) + 1).to_string());
    let count = client
        .update("counter", &options("registers"), add_one)?
        .map_or(0, |count| numbers_in(&[count]).into_iter().sum());
    let lock = client.try_lock("lock", Duration::from_secs(2), &options("registers"))?;
    let fence = lock.as_ref().map(|lock| lock.fence());
    lock.map(|lock| lock.release()).transpose()?;
    Ok(Purchase { number, ended_ms: now_ms(), count, fence })
}

impl Shop {
    fn open(clients: [Client; 2]) -> Shop {
        let (purchases, is_open) = (Arc::<Mutex<Vec<Purchase>>>::default(), Arc::new(AtomicBool::new(true)));
        let (made, goes_on) = (Arc::clone(&purchases), Arc::clone(&is_open));
        let thread = std::thread::spawn(move || {
            let mut site = 0;
            for number in (0..).take_while(|_| goes_on.load(Ordering::Relaxed)) {
                match purchase(&clients[site], number) {
                    Ok(purchase) => made.lock().expect("nobody has panicked").push(purchase),
                    Err(_) => site = 1 - site,
                }
                std::thread::sleep(Duration::from_millis(20));
            }
        });
        Shop { purchases, is_open, thread }
    }

    /// Waits for some more purchases that have had the lock.
    fn wait_for_more(&self) {
        let locked =
            || self.purchases.lock().expect("nobody has panicked").iter().filter(|made| made.fence.is_some()).count();
        let before = locked();
        assert!(eventually(|| before + 5 <= locked()), "the shop stands still");
    }

    fn close(self) -> Vec<Purchase> {
        self.is_open.store(false, Ordering::Relaxed);
        self.thread.join().expect("the shop has not panicked");
        std::mem::take(&mut self.purchases.lock().expect("nobody has panicked"))
    }
}

/// The numbers in the former primary's values of a saved file, which may be absent.
fn saved(shell: &Shell, file: &str) -> BTreeSet<u64> {
    let own = format!(r#"grep -sho '.*"primary":' unsent/{file}.jsonl"#);
    let values = shell.try_run(&format!(r#"{own} | grep -o '"value":"[0-9 ]*"' | cut -d'"' -f4"#)).1;
    numbers_in(&[values])
}

/// The commands of the page. Each one runs at the site that the comment before it names, and after the `export`s of its
/// block.
fn commands() -> Vec<String> {
    let mut commands = Vec::new();
    for block in PAGE.split("```").filter_map(|part| part.strip_prefix("sh\n")) {
        let mut before = String::new();
        for line in block.lines() {
            match line.strip_prefix("# At ") {
                Some(site) => before = format!("SOCKET=$SOCKET_{}\n", &site[..1]),
                None if line.starts_with("export ") => before += &format!("{line}\n"),
                None => commands.push(format!("{before}{line}")),
            }
        }
    }
    commands
}

/// A cluster that is founded as `secure.md` says: with a cluster key, and so closed from the start.
fn closed_cluster(shards: usize, settings: &str) -> TestCluster {
    let mut cluster = TestCluster::lay_out(3, shards);
    let shell = Shell::beside(&cluster);
    let secret = format!("{shards:02x}c0ffee").repeat(8);
    shell.run(&format!("umask 077; echo {secret} > cluster.key"));
    let key = cluster.directory.path().join("cluster.key");
    cluster.configure(&format!("cluster-key-file = {key:?}\n{settings}"));
    (0..3).for_each(|index| cluster.node(index).launch());
    shell.wait_for("sudo rondo cluster init", 0, "");
    shell.wait_for("sudo rondo status", 0, "All is well");
    cluster
}

#[test]
fn a_shop_survives_a_drill_a_switch_the_loss_of_a_site_and_the_way_back() {
    let commands = commands();
    let (set_up, rest) = commands.split_at(5);
    let [verify, allow, switch, forget, detach, end_drill, promote, rejoin, chown, import, import_file, limit] = rest
    else {
        panic!("each command of the page must be run: {rest:#?}")
    };
    let (mut a, mut b) = (closed_cluster(1, REGISTERS), closed_cluster(2, ""));
    let (mut shell, status) = (Shell::beside(&a), &set_up[3]);
    for (name, cluster, placeholder) in [("A", &a, "10.0.0.1"), ("B", &b, "10.1.0.1")] {
        shell.define(placeholder, cluster.nodes()[0].client.ip());
        shell.environment.push(format!("SOCKET_{name}={}/n0/admin.sock", cluster.directory.path().display()));
    }
    let password = first_word(&shell.run("sudo rondo user create shop --write default,carts,registers"));
    let operator = first_word(
        &shell.run("sudo rondo user create operator --all-rights > operator.password; cat operator.password"),
    );
    let mut printed: String = set_up.iter().map(|command| shell.run(command)).collect();
    shell.define("@rondo ", format!("RONDO_USER=operator RONDO_PASSWORD={operator} RONDO_CACERT=ca.pem rondo "));
    let login = Login::new("shop", password).trust_pem(shell.run("cat ca.pem")).expect("a CA file");
    let connect = |cluster: &TestCluster| Client::connect_as(login.clone(), &cluster.addresses()).expect("it logs in");

    let shop = Shop::open([connect(&a), connect(&b)]);
    shop.wait_for_more();
    printed += &shell.expect(verify, 0, "The clusters agree");

    printed += &shell.expect(detach, 0, "separate copy");
    shell.run("@rondo put rehearsed 1 --addr 10.1.0.1");
    shell.wait_for("sudo rondo standby status", 0, "has no standby");
    shop.wait_for_more();
    [end_drill, status].into_iter().for_each(|command| drop(shell.run(command)));
    shell.expect("@rondo get rehearsed --addr 10.1.0.1", 1, "");

    printed += &shell.run(allow);
    printed += &shell.expect(switch, 0, "has every write");
    shop.wait_for_more();
    shell.run("@rondo put stale x --addr 10.1.0.1");
    shell.wait_for("@rondo get stale", 0, "x");

    // The last writes of B do not reach A.
    a.nodes().iter().for_each(|node| node.signal(Signal::STOP));
    shop.wait_for_more();
    shop.wait_for_more();
    shell.run("@rondo delete stale --addr 10.1.0.1 && SOCKET=$SOCKET_B sudo rondo keyspace create late");
    shell.run("@rondo put only 1 --keyspace late --addr 10.1.0.1");
    (0..3).for_each(|index| b.node(index).kill());
    let killed_ms = now_ms();
    a.nodes().iter().for_each(|node| node.signal(Signal::CONT));
    a.node(2).kill();
    printed += &shell.wait_for(promote, 0, "may be missing");
    let site: serde_json::Value = serde_json::from_str(&shell.run("sudo rondo standby status --json")).expect("JSON");
    let missing_from = site["missing_from_unix_ms"].as_u64().expect("a time");
    a.node(2).launch();
    shop.wait_for_more();
    let purchases = shop.close();

    (0..3).for_each(|index| b.node(index).launch());
    printed += &shell.wait_for("SOCKET=$SOCKET_B sudo rondo standby status", 6, "and is the primary");
    shell.wait_for("@rondo put unaware 2 --addr 10.1.0.1", 3, "takes no writes");
    b.nodes().iter().for_each(|node| node.wait_until_ready());
    printed += &shell.expect(rejoin, 0, "unsent/missing/default.jsonl");
    shell.run(chown);
    check_shown_output(&printed);
    let is_lost = |made: &Purchase| (missing_from..=killed_ms).contains(&made.ended_ms);
    check_purchases(&shell, &connect(&a), &purchases, is_lost);
    assert_eq!(saved(&shell, "missing/late"), BTreeSet::from([1]));
    shell.expect(import, 0, "created the keyspace late");
    shell.expect("@rondo get only --keyspace late && @rondo get stale", 1, "1");
    shell.expect(import_file, 0, "had been applied already");

    [limit, status, verify, allow, switch].into_iter().for_each(|command| drop(shell.run(command)));
    let client = connect(&b);
    for Purchase { number, .. } in &purchases {
        assert!(
            client.get(format!("order-{number}"), &options("default")).expect("it is read").is_found(),
            "order {number}"
        );
    }
    let last_fence = purchases.iter().filter_map(|made| made.fence).max();
    assert!(
        last_fence
            < Some(client.lock("lock", Duration::from_secs(2), &options("registers")).expect("it is free").fence())
    );
    (0..3).for_each(|index| a.node(index).kill());
    shell.expect(forget, 0, "has no standby");
}

/// The commands have printed each line of output that the page shows, apart from times, addresses and counts.
fn check_shown_output(printed: &str) {
    let letters = |text: &str| text.replace(|character: char| !character.is_alphabetic(), "");
    let shown: Vec<_> = PAGE.split("```").filter_map(|part| part.strip_prefix("text\n")).flat_map(str::lines).collect();
    assert!(!shown.is_empty(), "the page shows no output");
    for line in shown {
        assert!(letters(printed).contains(&letters(line)), "no command has printed {line:?}:\n{printed}");
    }
}

/// Each purchase is at the new primary. One that may be lost is there or in the saved files.
fn check_purchases(shell: &Shell, client: &Client, purchases: &[Purchase], is_lost: impl Fn(&Purchase) -> bool) {
    let cart = numbers_in(&client.get("cart", &options("carts")).expect("it is read").values);
    let (saved_orders, saved_cart) = (saved(shell, "missing/default"), saved(shell, "conflicts/carts"));
    for made @ Purchase { number, .. } in purchases {
        let has_order = client.get(format!("order-{number}"), &options("default")).expect("it is read").is_found();
        assert!(has_order || is_lost(made) && saved_orders.contains(number), "the order of {made:?}");
        assert!(cart.contains(number) || is_lost(made) && saved_cart.contains(number), "the item of {made:?}");
    }
    let (lost, kept): (Vec<&Purchase>, Vec<_>) = purchases.iter().partition(|made| is_lost(made));
    assert!(kept.is_sorted_by(|one, other| one.count < other.count), "{kept:?}");
    let last_lost = lost.last().expect("the standby was stopped").count;
    assert!(
        saved(shell, "*/registers").iter().any(|count| last_lost <= *count),
        "the counter {last_lost} is not saved"
    );
    assert!(purchases.iter().filter_map(|made| made.fence).is_sorted_by(|one, other| one < other), "{purchases:?}");
}
