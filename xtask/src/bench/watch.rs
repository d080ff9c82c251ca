//! Measures watches and feeds on three nodes: the delay of events beside etcd, idle watches, and the rate of a feed.

use std::time::{Duration, Instant};

use bytes::{BufMut, Bytes, BytesMut};
use http::Request;
use rondo_client::{Client, FeedCursor, FeedEvent, FeedWanted, Options, WatchEvent};
use rondo_protocol::limits::WATCH_WAIT_MAX;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::harness::load_generator::{VALUE_BYTES, number};
use super::harness::statistics::percentile;
use super::harness::{Harness, say};
use super::registers::{connect, put, put_request};
use super::report::Report;
use crate::proc::{cpu_seconds, resident_bytes};
use crate::servers::{Cluster, Etcd, series};

type Measured<T> = Result<T, Box<dyn std::error::Error>>;

const KEY: &str = "watched";
const ROUNDS: usize = 5;
const IDLE_WATCHES: usize = 10_000;
/// The number of keys under load: enough that two puts of a key seldom become one event.
const KEYS: u64 = 200_000;
const RESUMED_KEYS: u64 = 1000;

/// For each put, the time from its start and from its acknowledgement until its event.
type Delays = Vec<(Duration, Duration)>;

pub fn measure(harness: &Harness, report: &mut Report) -> Result<(), String> {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(|error| error.to_string())?;
    let cluster = harness.cluster(3, "")?;
    let measured = runtime.block_on(async {
        let client = Client::connect(&cluster.addresses().split(',').collect::<Vec<_>>()).await?;
        measure_delays(&client, harness, report).await?;
        measure_idle(&cluster, &client, harness, report).await?;
        measure_feed(&cluster, &client, harness, report).await
    });
    measured.map_err(|error| error.to_string())
}

async fn measure_delays(client: &Client, harness: &Harness, report: &mut Report) -> Measured<()> {
    let (etcd, puts) = (Etcd::start()?, 40 * harness.seconds() as usize);
    let mut all = [("watch", Delays::new()), ("feed", Delays::new()), ("etcd", Delays::new())];
    for _ in 0..ROUNDS {
        say("the delay of events");
        all[0].1.extend(own_delays(client, false, puts).await?);
        all[1].1.extend(own_delays(client, true, puts).await?);
        if let Some(etcd) = &etcd {
            all[2].1.extend(etcd_delays(etcd, puts).await?);
        }
    }
    for (name, delays) in all.into_iter().filter(|(_, delays)| !delays.is_empty()) {
        let (from_start, from_reply): (Vec<_>, Vec<_>) = delays.into_iter().unzip();
        for (since, mut times) in [("acknowledgement", from_reply), ("start", from_start)] {
            times.sort_unstable();
            for (share, percent) in [("median", 50), ("P99", 99)] {
                let micros = percentile(&times, percent).expect("there are delays").as_secs_f64() * 1e6;
                report.add_amount(
                    format!("{name}: from the {since} of a put to its event, {share}"),
                    micros,
                    "us",
                    None,
                );
            }
        }
    }
    Ok(())
}

/// Times `puts` puts, each after the event of the previous one. The first put only shows that the watch is open.
async fn time_puts(
    puts: usize,
    mut events: mpsc::UnboundedReceiver<Instant>,
    mut put: impl AsyncFnMut() -> Measured<()>,
) -> Measured<Delays> {
    let mut delays = Delays::new();
    for _ in 0..puts {
        sleep(Duration::from_millis(2)).await;
        while events.try_recv().is_ok() {}
        let began = Instant::now();
        put().await?;
        let acknowledged = Instant::now();
        let event = timeout(Duration::from_secs(10), events.recv()).await?.ok_or("the watch has ended")?;
        delays.push((event - began, event.saturating_duration_since(acknowledged)));
    }
    Ok(delays.split_off(1))
}

async fn own_delays(client: &Client, is_feed: bool, puts: usize) -> Measured<Delays> {
    let ((sender, events), options, mut tasks) = (mpsc::unbounded_channel(), Options::new(), JoinSet::new());
    let (mut watch, mut feed) =
        (client.watch([KEY], &options), client.feed(&FeedWanted::new().from_now(true), &options));
    if is_feed {
        drop(feed.next().await?)
    } else {
        drop(watch.next().await?)
    }
    tasks.spawn(async move {
        loop {
            let is_key = match is_feed {
                true => matches!(feed.next().await, Ok(FeedEvent::Key { .. })),
                false => matches!(watch.next().await, Ok(WatchEvent::Key { .. })),
            };
            if is_key && sender.send(Instant::now()).is_err() {
                return;
            }
        }
    });
    time_puts(puts, events, async || Ok(client.put(KEY, vec![b'v'; VALUE_BYTES], &options).await.map(drop)?)).await
}

/// The writer and the watcher use different members, as rondo's watcher reads at whichever replica notifies first.
async fn etcd_delays(etcd: &Etcd, puts: usize) -> Measured<Delays> {
    let (mut writer, mut watcher) = (connect(etcd.nodes[0].address).await?, connect(etcd.nodes[1].address).await?);
    let request = Request::post("http://localhost/etcdserverpb.Watch/Watch").header("content-type", "application/grpc");
    let (answer, mut questions) = watcher.send_request(request.header("te", "trailers").body(())?, false)?;
    questions.send_data(watch_request(), false)?;
    let (mut body, (sender, events), mut tasks) =
        (answer.await?.into_body(), mpsc::unbounded_channel(), JoinSet::new());
    body.data().await.ok_or("etcd has not created the watch")??;
    tasks.spawn(async move {
        while let Some(Ok(piece)) = body.data().await {
            let _ = (sender.send(Instant::now()), body.flow_control().release_capacity(piece.len()));
        }
    });
    time_puts(puts, events, async || Ok(put(&mut writer, put_request(KEY.as_bytes())).await.map(drop)?)).await
}

/// `WatchRequest { create_request = 1: { key = 1 } }` as Protocol Buffers, in gRPC's frame.
fn watch_request() -> Bytes {
    let (mut framed, length) = (BytesMut::new(), KEY.len() as u8);
    framed.put_slice(&[0, 0, 0, 0, length + 4, 0x0a, length + 2, 0x0a, length]);
    framed.put_slice(KEY.as_bytes());
    framed.freeze()
}

async fn measure_idle(cluster: &Cluster, client: &Client, harness: &Harness, report: &mut Report) -> Measured<()> {
    say("idle watches");
    let pid = cluster.nodes[0].pid();
    let share_of_core = async |span: Duration| {
        let before = cpu_seconds(pid)?;
        sleep(span).await;
        Ok::<_, String>(100.0 * (cpu_seconds(pid)? - before) / span.as_secs_f64())
    };
    let without = share_of_core(Duration::from_secs(harness.seconds())).await?;
    let (memory, mut tasks) = (resident_bytes(pid)?, JoinSet::new());
    for number in 0..IDLE_WATCHES {
        let mut watch = client.watch([format!("idle-{number}")], &Options::new());
        watch.next().await?;
        tasks.spawn(async move { while watch.next().await.is_ok() {} });
    }
    // Each watch renews its requests once a wait.
    let share = share_of_core(2 * WATCH_WAIT_MAX).await?;
    if tasks.try_join_next().is_some() {
        return Err("an idle watch has failed".into());
    }
    report.add_amount("an idle node: share of a core", without, "%", None);
    report.add_amount("10,000 idle watches add", share - without, "%", Some(2.0));
    let grown = resident_bytes(pid)?.saturating_sub(memory) as f64 / f64::from(1 << 20);
    report.add_amount("the same: added memory", grown, "MiB", None);
    Ok(())
}

async fn measure_feed(cluster: &Cluster, client: &Client, harness: &Harness, report: &mut Report) -> Measured<()> {
    say("the highest rate of puts");
    let (generator, seconds) = (harness.load_generator(cluster, KEYS), harness.seconds());
    generator.fill("")?;
    let puts = move |more: &str| generator.measure(seconds, &format!("--reads 0 --connections 16 {more}"));
    let rate_of = |result: &serde_json::Value| number(&result["put"], "done") / harness.seconds() as f64;
    let highest = rate_of(&puts("--depth 16")?);
    report.add_amount("the highest rate of puts", highest, "a second", None);

    say("a feed at half of that");
    // The slowest replica has missed writes, and would notify them when it is repaired.
    cluster.wait_until_in_sync()?;
    sleep(Duration::from_secs(5)).await;
    let mut feed = client.feed(&FeedWanted::new().from_now(true), &Options::new());
    feed.next().await?;
    let load = std::thread::spawn(move || puts(&format!("--rate {:.0}", highest / 2.0)));
    let (mut events, mut lag, began) = (0.0, Duration::ZERO, Instant::now());
    while !load.is_finished() {
        match timeout(Duration::from_millis(100), feed.next()).await.ok().transpose()? {
            Some(FeedEvent::Key { .. }) => events += 1.0,
            Some(FeedEvent::Progress { current: Some(current), .. }) => lag = lag.max(current.max(began).elapsed()),
            _ => {}
        }
    }
    let (seconds, result) = (began.elapsed().as_secs_f64(), load.join().map_err(|_| "the load has panicked")??);
    report.add_amount("puts beside a feed", rate_of(&result), "a second", None);
    report.add_amount("events of that feed", events / seconds, "a second", None);
    report.add_amount("its greatest lag", lag.as_secs_f64() * 1e3, "ms", None);

    say("a resume");
    sleep(Duration::from_secs(5)).await;
    let (cursor, _) = catch_up(client, None).await?;
    harness.load_generator(cluster, RESUMED_KEYS).fill("")?;
    sleep(Duration::from_secs(6 * harness.seconds())).await;
    let scanned = || series(cluster.admin(), "rondo_feed_scanned_keys_total").into_iter().sum::<f64>();
    let (before, began) = (scanned(), Instant::now());
    let (_, events) = catch_up(client, Some(cursor)).await?;
    report.add_amount(
        "a resume after 1,000 puts among 200,000 keys: time",
        began.elapsed().as_secs_f64() * 1e3,
        "ms",
        None,
    );
    report.add_amount("the same: events", events, "", None);
    report.add_amount("the same: keys that a node reads", scanned() - before, "", None);
    Ok(())
}

/// Follows a feed until it is current. Returns its cursor, and the number of its events.
async fn catch_up(client: &Client, cursor: Option<FeedCursor>) -> Measured<(FeedCursor, f64)> {
    let (mut feed, mut events) = (client.feed(&FeedWanted::new().from_now(true).cursor(cursor), &Options::new()), 0.0);
    loop {
        match feed.next().await? {
            FeedEvent::Progress { cursor, current: Some(_) } => return Ok((cursor, events)),
            FeedEvent::Key { .. } => events += 1.0,
            _ => {}
        }
    }
}
