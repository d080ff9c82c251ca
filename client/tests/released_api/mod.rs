//! API compatibility test: uses the public items of the first release as applications do. Never adapt it: if it stops
//! compiling, users' code breaks too. Later additions are tested elsewhere.
//!
//! `values.rs` constructs and destructures every public type; this file calls the clients.

mod values;

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use rondo_client::retry::RetryPolicy;
use rondo_client::routing::Routing;
use rondo_client::{
    Action, CacheBounds, Change, Client, Condition, Context, Error, Get, Level, Operation, Options, Outcome,
    QuorumKind, Written, blocking,
};
use rondo_fake_server::FakeServer;

/// An application's own type that converts into `Bytes`.
struct Name(&'static str);

impl From<Name> for Bytes {
    fn from(name: Name) -> Bytes {
        Bytes::from_static(name.0.as_bytes())
    }
}

/// An application's generic wrapper with the same bounds as `put`.
async fn store<K: AsRef<[u8]>, V: Into<Bytes>>(client: &Client, key: K, value: V) -> Result<Written, Error> {
    client.put(key, value, &Options::new()).await
}

fn store_blocking(client: &blocking::Client, key: impl AsRef<[u8]>, value: impl Into<Bytes>) -> Result<Written, Error> {
    client.put(key, value, &Options::new())
}

fn needs_send<T: Send>(value: T) -> T {
    value
}

#[test]
async fn values_are_whatever_becomes_bytes_and_keys_whatever_has_them() -> Result<(), Box<dyn std::error::Error>> {
    let server = FakeServer::start();
    let client = Client::connect::<&str>(&[server.address().as_str()]).await?;
    let options = &Options::new();
    let text = String::from("v");
    client.put("k", "v", options).await?;
    client.put(&text, text.clone(), options).await?;
    client.put(String::from("k"), b"v".as_slice(), options).await?;
    client.put(b"k", vec![118, 50], options).await?;
    client.put([107u8], Box::<[u8]>::from([118]), options).await?;
    client.put(vec![107u8], Bytes::from("v"), options).await?;
    client.put(Bytes::from("k"), BytesMut::from("v"), options).await?;
    client.put(text.as_bytes(), Name("v"), options).await?;
    client.put("k", Vec::new(), options).await?;
    store(&client, "k", "v").await?;
    store(&client, &text, Name("v")).await?;
    store::<_, Vec<u8>>(&client, "k", "v".into()).await?;
    let got: Get = client.get("k", options).await?;
    assert_eq!(got.value().map(|value| value.to_vec()), Some(b"v".to_vec()));
    Ok(())
}

#[test]
async fn calls_are_futures_that_closures_tasks_and_combinators_take() -> Result<(), Error> {
    let server = FakeServer::start();
    let client = Client::connect_with::<String>(RetryPolicy::never(), &[server.address()]).await?;
    let options = Options::new();
    let put = |key, value| client.put(key, value, &options);
    put("one", "1").await?;
    put("two", "2").await?;
    let read = async |key: &str| client.get(key, &options).await.map(|got| got.values.len());
    assert_eq!((read("one").await?, read("three").await?), (1, 0));
    needs_send(client.get("one", &options)).await?;
    needs_send(client.delete("one", &options)).await?;
    assert!(needs_send(client.batch(Vec::new(), &options)).await.is_empty());
    let spawned = tokio::spawn({
        let client = client.clone();
        async move { client.get("two", &Options::new()).await }
    });
    assert!(spawned.await.expect("no panic")?.is_found());

    let keys = ["one", "two"];
    let gets: Vec<Operation> = keys.into_iter().map(Operation::get).collect();
    let puts = keys.iter().map(|key| Operation::put(*key, format!("of {key}")).ttl(Duration::from_secs(9)));
    let deletes = keys.map(String::from).map(Operation::delete);
    let answers: Vec<Result<Outcome, Error>> = client.batch(puts.chain(gets).chain(deletes).collect(), &options).await;
    let answers: Vec<Outcome> = answers.into_iter().collect::<Result<_, _>>()?;
    assert!(
        matches!(&answers[..], [Outcome::Written(_), _, _, _, _, Outcome::Written(Written { versions, .. })] if *versions < 2)
    );
    Ok(())
}

#[test]
async fn registers_change_and_contexts_travel() -> Result<(), Error> {
    let server = FakeServer::start();
    let client = Client::connect(&[server.address()]).await?;
    let registers = Options::new().keyspace("registers").level(Level::Default).quorum(QuorumKind::Default);
    let Change { is_made, value, context, .. } =
        client.change("seats", Condition::Always, Action::Add(5), &registers).await?;
    assert!(is_made && value.as_deref() == Some(b"5"));
    let unchanged = registers.clone().context(context);
    assert!(client.change("seats", Condition::Unchanged, Action::Put("9".into()), &unchanged).await?.is_made);
    let absent = client.change("seats", Condition::Absent, Action::Delete, &registers).await?;
    assert_eq!((absent.is_made, absent.value), (false, Some("9".into())));
    assert!(client.change("seats", Condition::Value("9".into()), Action::Delete, &registers).await?.is_made);

    let siblings = Options::new().keyspace(b"siblings");
    client.put("cart", "apples", &siblings).await?;
    client.put("cart", "pears", &siblings).await?;
    let Get { values, context, expires_at, receipt } = client.get("cart", &siblings).await?;
    assert_eq!((values.len(), expires_at, receipt.strict), (2, None, receipt.strict));
    let kept: Vec<u8> = context.as_bytes().to_vec();
    let seen = siblings.clone().context(Context::from_bytes(kept)).repeatable(true);
    client.put("cart", values.concat(), &seen).await?;
    assert_eq!(client.get("cart", &siblings).await?.values.len(), 1);
    Ok(())
}

#[test]
#[expect(unused_must_use, reason = "it compiles, with a warning")]
async fn a_change_that_nobody_looks_at_is_warned_of() -> Result<(), Error> {
    let server = FakeServer::start();
    let client = Client::connect(&[server.address()]).await?;
    let registers = Options::new().keyspace("registers");
    client.change("seats", Condition::Always, Action::Add(5), &registers).await?;
    Ok(())
}

#[test]
#[expect(unused_must_use, reason = "it compiles, with a warning")]
async fn a_batch_that_nobody_looks_at_is_warned_of() -> Result<(), Error> {
    let server = FakeServer::start();
    let client = Client::connect(&[server.address()]).await?;
    client.batch(vec![Operation::put("k", "v")], &Options::new()).await;
    Ok(())
}

#[test]
async fn a_client_tells_of_its_cluster() -> Result<(), Error> {
    let server = FakeServer::start();
    let client: rondo_client::client::Client = Client::connect(&[server.address()]).await?;
    let routing: Arc<Routing> = client.routing();
    let beside = Client::connect_beside(routing.nodes()[0].id, &server.address()).await?;
    let _: Duration = beside.ping(None).await?;
    client.ping(Some(&server.address())).await?;
    client.bound_cache(CacheBounds { entries: 10, ..CacheBounds::default() });
    client.get("k", &Options::new().max_staleness(Duration::from_secs(1))).await?;
    let (left, refused): (u64, u64) = client.retry_budget();
    assert!(left > 0 && refused == 0);
    assert_eq!(client.refresh().await?.epoch(), routing.epoch());
    Ok(())
}

#[test]
fn the_blocking_client_takes_the_same() -> Result<(), Error> {
    let server = FakeServer::start();
    blocking::Client::connect::<String>(&[server.address()])?;
    let client = blocking::Client::connect_with(RetryPolicy::default(), &[server.address()])?;
    let options = Options::new().timeout(Duration::from_secs(5)).ttl(None);
    store_blocking(&client, "k", Name("v"))?;
    std::thread::scope(|scope| {
        let put = |key: &'static str| client.put(key, String::from(key), &options);
        let threads = ["a", "b"].map(|key| scope.spawn(move || put(key)));
        threads.into_iter().try_for_each(|thread| thread.join().expect("no panic").map(drop))
    })?;
    assert_eq!(client.get("k", &options)?.value().map(|value| &value[..]), Some(&b"v"[..]));
    client.delete("k", &options)?;
    let registers = Options::new().keyspace("registers");
    assert!(client.change("n", Condition::Always, Action::Add(-1), &registers)?.is_made);
    assert!(client.batch(vec![Operation::get("k")], &options).iter().all(Result::is_ok));
    client.bound_cache(CacheBounds { entries: 0, bytes: 0 });
    client.ping(None)?;
    assert_eq!(client.routing().epoch(), client.refresh()?.epoch());
    Ok(())
}
