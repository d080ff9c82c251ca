//! Registers (linearizable keys): a counter, a lock, and compare-and-set.
//!
//! `cargo run -p rondo-client --example registers` against `rondo dev`; another address may follow `--`.

use std::time::Duration;

use rondo_client::{Action, Client, Condition, Error, Options};

#[tokio::main(flavor = "current_thread")]
pub async fn main() -> Result<(), Error> {
    let address = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1:7600".to_owned());
    let client = Client::connect(&[address]).await?;
    let registers = Options::new().keyspace("registers");

    // Applied exactly once, even if the request is retried.
    let sum = client.change("visits", Condition::Always, Action::Add(1), &registers).await?;
    println!("visits: {:?}", sum.value);

    // The first writer gets the lock. The lock expires if its holder dies, so the holder stops working a second before
    // that.
    let lease = registers.clone().ttl(Duration::from_secs(10));
    let lock = client.change("lock", Condition::Absent, Action::Put("me".into()), &lease).await?;
    if lock.is_made {
        println!("the lock is mine");
        let released = client.change("lock", Condition::Value("me".into()), Action::Delete, &registers).await?;
        println!("released: {}", released.is_made);
    } else {
        println!("the lock is held by {:?}", lock.value);
    }

    // Compare-and-set: the write succeeds only if the key has not changed since the read.
    loop {
        let seen = client.get("motto", &registers).await?;
        let motto = seen.value().map_or_else(String::new, |motto| String::from_utf8_lossy(motto).into_owned());
        let longer = Action::Put(format!("{motto}!").into());
        let unchanged = registers.clone().context(seen.context);
        if client.change("motto", Condition::Unchanged, longer, &unchanged).await?.is_made {
            println!("the motto was {motto:?}, and has one mark more");
            return Ok(());
        }
    }
}
