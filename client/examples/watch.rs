//! Configuration, leader election and cache invalidation, as `docs/watch.md` shows them.
//!
//! `cargo run -p rondo-client --example watch` against `rondo dev`; another address may follow `--`.

use std::collections::HashMap;
use std::sync::Mutex;
use std::time::Duration;

use rondo_client::{Bytes, Client, Error, FeedEvent, FeedWanted, Options, WatchEvent};
use tokio::sync::watch;

async fn follow_config(client: &Client, apply: impl Fn(Option<&Bytes>)) -> Error {
    let mut watch = client.watch(["config"], &Options::new());
    loop {
        match watch.next().await {
            Ok(WatchEvent::Key { get, .. }) => apply(get.value()),
            Err(error) if !error.is_retryable() => return error,
            Ok(_) | Err(_) => {}
        }
    }
}

async fn lead(client: &Client, work: impl AsyncFnOnce(u64)) -> Result<(), Error> {
    let lock = client.lock("leader-lock", Duration::from_secs(10), &Options::new().keyspace("registers")).await?;
    tokio::select! {
        () = work(lock.fence()) => {}
        () = lock.lost() => eprintln!("another process may lead now"),
    }
    lock.release().await.map(drop)
}

async fn invalidate(client: &Client, cache: &Mutex<HashMap<Bytes, String>>, ready: impl Fn()) -> Error {
    let mut feed = client.feed(&FeedWanted::new().prefix("user:").from_now(true), &Options::new());
    loop {
        match feed.next().await {
            Ok(FeedEvent::Key { key, .. }) => drop(cache.lock().expect("no panic").remove(&key)),
            Ok(FeedEvent::Reset) => cache.lock().expect("no panic").clear(),
            Ok(FeedEvent::Progress { .. }) => ready(),
            Err(error) if !error.is_retryable() => return error,
            Ok(_) | Err(_) => {}
        }
    }
}

#[tokio::main(flavor = "current_thread")]
pub async fn main() -> Result<(), Error> {
    let address = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1:7600".to_owned());
    let client = Client::connect(&[address]).await?;
    let (config, is_ready) = (watch::Sender::new(None), watch::Sender::new(false));
    let cache = Mutex::new(HashMap::new());

    let changes = async {
        lead(&client, async |fence| println!("leading with the fencing number {fence}")).await?;

        let wanted = format!("pid {}", std::process::id());
        client.put("config", wanted.clone(), &Options::new()).await?;
        let _ = config.subscribe().wait_for(|value| *value == Some(Bytes::from(wanted.clone()))).await;
        println!("the new configuration is applied");

        let _ = is_ready.subscribe().wait_for(|is_ready| *is_ready).await;
        cache.lock().expect("no panic").insert("user:1".into(), "a rendered page".to_owned());
        client.put("user:1", wanted, &Options::new()).await?;
        while !cache.lock().expect("no panic").is_empty() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        println!("the cached page is gone");
        Ok(())
    };
    tokio::select! {
        done = changes => done,
        error = follow_config(&client, |value| drop(config.send_replace(value.cloned()))) => Err(error),
        error = invalidate(&client, &cache, || is_ready.send_modify(|is_ready| *is_ready = true)) => Err(error),
    }
}
