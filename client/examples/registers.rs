//! Registers (linearizable keys): a counter, a lock, and an update.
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

    // Waits while another client holds the lock. The lease is renewed in the background, and ends if this process dies.
    let lock = client.lock("lock", Duration::from_secs(10), &registers).await?;
    println!("the lock is mine, with the fencing number {}", lock.fence());
    println!("released: {}", lock.release().await?);

    // The closure runs again if another client changes the key between the read and the write.
    let motto = client.update("motto", &registers, |values| Some([&values.concat()[..], b"!"].concat())).await?;
    println!("the motto has one mark more: {motto:?}");
    Ok(())
}
