//! The Rust client's `update` and `lock` against real nodes.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::time::Duration;

use rondo_client::blocking::Client;
use rondo_client::lock::FENCE_KEY;
use rondo_client::{Action, Bytes, Changed, Condition, KeysWanted, Options};

use crate::support::backup::{create, name_of, restore};
use crate::support::shell::Shell;
use crate::support::{REGISTERS, TestCluster, eventually};

const WRITERS: usize = 6;
const LEASE: Duration = Duration::from_secs(30);

fn within(keyspace: &str) -> Options {
    Options::new().keyspace(keyspace).timeout(Duration::from_secs(60))
}

fn items_of(values: &[Bytes]) -> BTreeSet<Vec<u8>> {
    values.iter().flat_map(|cart| cart.split(|byte| *byte == b',')).map(<[u8]>::to_vec).collect()
}

fn add_item(client: &Client, keyspace: &str, item: &str) {
    let add =
        |values: &[Bytes]| Some(items_of(values).into_iter().chain([item.into()]).collect::<Vec<_>>().join(&b','));
    client.update("cart", &within(keyspace), add).expect("two of three nodes answer");
}

#[test]
fn concurrent_updates_lose_no_item_while_a_node_is_killed() {
    let mut cluster = TestCluster::start_with(3, 1, REGISTERS);
    let client = &cluster.connect();
    let count = |keyspace| items_of(&client.get("cart", &within(keyspace)).expect("a quorum").values).len();
    std::thread::scope(|scope| {
        for (writer, keyspace) in (0..WRITERS).flat_map(|writer| [(writer, "carts"), (writer, "registers")]) {
            scope.spawn(move || (0..15).for_each(|item| add_item(client, keyspace, &format!("{writer}-{item}"))));
        }
        assert!(eventually(|| 10 < count("carts")));
        cluster.node(1).kill();
    });
    assert_eq!([count("carts"), count("registers")], [15 * WRITERS; 2]);
    for keyspace in ["carts", "registers"] {
        assert_eq!(client.update("cart", &within(keyspace), |_| None::<Bytes>).expect("it is deleted"), None);
        assert_eq!(count(keyspace), 0);
    }
    let refused = client.update("cart", &within("default"), |_| Some("a")).expect_err("the last write wins");
    assert!(refused.changed() == Changed::Nothing && refused.to_string().contains("siblings"), "{refused}");
}

#[test]
fn an_update_or_a_change_keeps_the_expiry_time_if_asked() {
    let cluster = TestCluster::start_with(3, 1, REGISTERS);
    let (client, hour) = (cluster.connect(), Duration::from_secs(3600));
    let state = |key: &str, keyspace| {
        let found = client.get(key, &within(keyspace)).expect("a quorum");
        (found.value().cloned().unwrap_or_default(), found.expires_at)
    };
    for keyspace in ["carts", "registers"] {
        let keeping = |ttl| within(keyspace).ttl(ttl).keep_expiry(true);
        for (key, ttl) in [("brief", hour), ("lasting", Duration::MAX)] {
            client.update(key, &keeping(ttl), |_| Some("first")).expect("updated");
            let (_, expiry) = state(key, keyspace);
            client.update(key, &keeping(2 * hour), |_| Some("second")).expect("updated");
            assert_eq!((state(key, keyspace), expiry.is_some()), (("second".into(), expiry), ttl == hour), "{key}");
        }
    }
    let (keeping, (_, expiry)) = (within("registers").keep_expiry(true), state("brief", "registers"));
    let put = |condition, value: &'static str, options: &Options| {
        client.change("brief", condition, Action::Put(value.into()), options).expect("an answer")
    };
    let refused = put(Condition::Value("first".into()), "never", &keeping);
    assert_eq!((refused.is_made, refused.value), (false, Some("second".into())));
    let seen = keeping.clone().context(refused.context);
    assert!(put(Condition::Unchanged, "third", &seen).is_made && !put(Condition::Unchanged, "never", &seen).is_made);
    assert!(put(Condition::Value("third".into()), "fourth", &keeping).is_made);
    assert!(put(Condition::Always, "fifth", &keeping).is_made);
    assert_eq!(state("brief", "registers"), ("fifth".into(), expiry));
    assert!(put(Condition::Always, "sixth", &within("registers")).is_made);
    assert_eq!(state("brief", "registers"), ("sixth".into(), None));
}

#[test]
fn holders_of_a_lock_take_turns_with_growing_fencing_numbers() {
    let cluster = TestCluster::start_with(3, 1, REGISTERS);
    let (client, fences) = (cluster.connect(), Mutex::new(Vec::new()));
    let work = || {
        let lock = client.lock("job", LEASE, &within("registers")).expect("it is acquired");
        let mut fences = fences.try_lock().expect("no other holder is here");
        assert!(client.try_lock("job", LEASE, &within("registers")).expect("an answer").is_none());
        fences.push(lock.fence());
        drop(fences);
        assert!(lock.release().expect("it is released"));
    };
    std::thread::scope(|scope| (0..WRITERS).for_each(|_| drop(scope.spawn(|| (0..3).for_each(|_| work())))));
    let fences = fences.into_inner().expect("no holder has panicked");
    assert!(fences.len() == 3 * WRITERS && fences.is_sorted_by(|one, next| one < next), "{fences:?}");
    for (keyspace, lease) in [("carts", LEASE), ("registers", Duration::from_secs(1)), ("none", LEASE)] {
        assert_eq!(client.lock("job", lease, &within(keyspace)).expect_err(keyspace).changed(), Changed::Nothing);
    }
}

#[test]
fn a_lease_is_renewed_until_the_lock_is_taken_away_or_the_cluster_is_gone() {
    let mut cluster = TestCluster::start_with(1, 1, REGISTERS);
    let (client, registers) = (cluster.connect(), within("registers"));
    let acquire = || client.lock("job", Duration::from_secs(6), &registers).expect("it is acquired");
    let expires_at = || client.get("job", &registers).expect("an answer").expires_at;
    let (lock, first_end) = (acquire(), expires_at());
    assert!(eventually(|| first_end < expires_at()) && lock.is_held());

    client.put("job", "another holder", &registers).expect("stored");
    assert!(eventually(|| !lock.is_held()));
    assert!(!lock.release().expect("an answer"));
    assert_eq!(client.get("job", &registers).expect("an answer").values, ["another holder"]);

    client.delete("job", &registers).expect("deleted");
    let (lock, holder) = (acquire(), client.get("job", &registers).expect("an answer").values.remove(0));
    client.put("job", "another holder", &registers).expect("stored");
    assert!(eventually(|| !lock.is_held()));
    client.put("job", holder.clone(), &registers).expect("stored");
    assert_eq!(client.get("job", &registers).expect("an answer").values, [holder]);
    assert!(!lock.release().expect("an answer"));
    assert!(
        !client.get("job", &registers).expect("an answer").is_found(),
        "the release frees a lost lock, not the loss"
    );

    drop(acquire());
    assert_eq!(expires_at(), None, "a dropped lock is released");
    let lock = acquire();
    cluster.node(0).kill();
    assert!(eventually(|| !lock.is_held()));
    cluster.node(0).restart();
}

/// The keys of the keyspace `registers` that begin with `prefix`.
fn count_keys(client: &Client, prefix: &str) -> usize {
    let (mut wanted, mut count) = (Some(KeysWanted::new().prefix(prefix)), 0);
    while let Some(page) = wanted.take() {
        let found = client.keys(&page, &within("registers")).expect("a page");
        (count, wanted) = (count + found.keys.len(), found.next.map(|next| page.cursor(next)));
    }
    count
}

fn last_waiter(client: &Client) -> Option<Bytes> {
    client.get("rondo:queue:job", &within("registers")).expect("an answer").value().cloned()
}

#[test]
fn fencing_numbers_rise_whatever_happens_to_their_counter() {
    let cluster = TestCluster::start_with(1, 1, REGISTERS);
    let (client, shell, registers) = (cluster.connect(), Shell::beside(&cluster), within("registers"));
    let draw = || client.lock("job", LEASE, &registers).expect("it is acquired").fence();
    let counter = || shell.run("rondo get rondo:fence --keyspace registers").parse::<u64>().expect("a number");
    let mut fences = vec![draw()];
    shell.run("rondo export registers --to saved");
    fences.push(draw());
    shell.run("rondo import saved --keyspace registers");
    assert!(fences[1] <= counter(), "the import has set the counter back");
    for change in ["put rondo:fence 1", "delete rondo:fence"] {
        shell.run(&format!("rondo {change} --keyspace registers"));
        fences.push(draw());
    }
    assert!(fences.is_sorted_by(|one, next| one < next) && fences[3] < 1 << 53, "{fences:?}");
    client.put(FENCE_KEY, (2 * fences[3]).to_string(), &registers).expect("stored");
    assert_eq!(draw(), 2 * fences[3] + 1, "a counter that is ahead of the clock counts on");
}

#[test]
fn a_restore_or_an_import_leaves_the_counter_above_all_fencing_numbers() {
    let [old, restored, imported] = [(); 3].map(|()| TestCluster::start_with(1, 1, REGISTERS));
    let (client, registers, backups) = (old.connect(), within("registers"), old.directory.path().join("backups"));
    let draw = || client.lock("job", LEASE, &registers).expect("it is acquired").fence();
    draw();
    let (backup, file) = ([name_of(&create(&old, 0, &backups, &[]))], old.directory.path().join("saved"));
    let file = file.to_str().expect("text");
    assert!(old.rondo(&["export", "registers", "--to", file]).status.success());
    let latest = draw();
    assert_eq!(restore(&old, &backups, &backup, &["--existing", "overwrite"]).0, 0);
    assert_eq!(restore(&restored, &backups, &backup, &[]).0, 0);
    assert!(imported.rondo(&["import", file, "--keyspace", "registers"]).status.success());
    for cluster in [&old, &restored, &imported] {
        let counter = cluster.connect().get(FENCE_KEY, &registers).expect("an answer").values.remove(0);
        assert!(latest <= String::from_utf8_lossy(&counter).parse().expect("a number"), "{latest} {counter:?}");
    }
}

#[test]
fn waiters_get_the_lock_in_their_order_although_some_give_up() {
    let cluster = TestCluster::start_with(1, 1, REGISTERS);
    let (client, order, registers) = (&cluster.connect(), &Mutex::new(Vec::new()), &within("registers"));
    let holder = client.lock("job", LEASE, registers).expect("it is acquired");
    let (patience, until_impatient) = flume::bounded::<()>(0);
    std::thread::scope(|scope| {
        let mut impatient = Vec::new();
        for waiter in 0..9 {
            let (last, until_impatient) = (last_waiter(client), until_impatient.clone());
            let stop = async move {
                let _ = until_impatient.recv_async().await;
                if waiter % 3 != 1 {
                    core::future::pending().await
                }
            };
            let thread = scope.spawn(move || {
                let lock = client.lock_until("job", LEASE, stop, registers).expect("an answer");
                order.lock().expect("no panic").extend(lock.as_ref().map(|_| waiter));
            });
            impatient.extend((waiter % 3 == 1).then_some(thread));
            assert!(eventually(|| last_waiter(client) != last));
        }
        drop(patience);
        impatient.into_iter().for_each(|thread| thread.join().expect("no panic"));
        assert!(eventually(|| count_keys(client, "rondo:waiter:") == 6), "a waiter leaves in the background");
        drop(holder);
        let _again = client.lock("job", LEASE, registers).expect("it is acquired");
        order.lock().expect("no panic").push(9);
    });
    assert_eq!(*order.lock().expect("no panic"), [0, 2, 3, 5, 6, 8, 9]);
    assert!(eventually(|| count_keys(client, "") == 1), "only the counter remains");
}

#[test]
fn the_cost_of_a_turn_does_not_grow_with_the_number_of_waiters() {
    const WAITERS: usize = 100;
    let cluster = TestCluster::start_with(1, 1, REGISTERS);
    let (client, turns) = (cluster.connect(), Mutex::new(0));
    let (began, holder) = (std::time::Instant::now(), client.lock("job", LEASE, &within("registers")));
    let work = || {
        let _lock = client.lock("job", LEASE, &within("registers")).expect("no waiter gets an error");
        *turns.try_lock().expect("no other holder is here") += 1;
    };
    std::thread::scope(|scope| {
        (0..WAITERS).for_each(|_| drop(scope.spawn(work)));
        assert!(eventually(|| count_keys(&client, "rondo:waiter:") == WAITERS));
        drop(holder);
    });
    // Each renewal of a waiter's key costs its successor a read. If each release woke all waiters, there were 5,000.
    let reads = crate::support::metric(cluster.nodes()[0].admin, "rondo_watch_gets_total");
    assert!(reads < WAITERS as f64 * (8.0 + began.elapsed().as_secs_f64()), "{reads}");
    assert_eq!(turns.into_inner().expect("no panic"), WAITERS);
}

#[test]
fn a_cancelled_waiter_holds_nothing() {
    let cluster = TestCluster::start_with(1, 1, REGISTERS);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let registers = within("registers");
    runtime.block_on(async {
        let client = rondo_client::Client::connect(&cluster.addresses()).await.expect("connected");
        // The lease outlasts the test, so a lock that is left behind blocks the next round.
        let acquire = || client.lock("job", Duration::from_secs(86_400), &registers);
        for millis in 0..20 {
            let holder = if millis % 2 == 0 { Some(acquire().await.expect("it is acquired")) } else { None };
            drop((tokio::time::timeout(Duration::from_millis(millis), acquire()).await, holder));
        }
        assert!(acquire().await.expect("it is acquired").release().await.expect("an answer"));
    });
}

#[test]
fn a_waiter_outlasts_a_restart_of_the_cluster() {
    let mut cluster = TestCluster::start_with(1, 1, REGISTERS);
    let (client, hasty) = (cluster.connect(), within("registers").timeout(Duration::from_millis(500)));
    let holder = client.lock("job", 20 * LEASE, &within("registers")).expect("it is acquired");
    std::thread::scope(|scope| {
        let waiter = scope.spawn(|| client.lock("job", LEASE, &hasty));
        assert!(eventually(|| last_waiter(&client).is_some()));
        cluster.node(0).kill();
        (0..4).for_each(|_| assert!(client.get("job", &hasty).is_err()));
        cluster.node(0).restart();
        assert!(eventually(|| client.get("job", &hasty).is_ok()) && holder.release().expect("an answer"));
        assert!(waiter.join().expect("no panic").expect("it has kept waiting").is_held());
    });
}
