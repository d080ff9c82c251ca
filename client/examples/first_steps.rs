//! Put, get and delete; a value that expires; what an error means for a write.
//!
//! `cargo run -p rondo-client --example first_steps` against `rondo dev`; another address may follow `--`.

use std::time::Duration;

use rondo_client::{Changed, Client, Options};

#[tokio::main(flavor = "current_thread")]
pub async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let address = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1:7600".to_owned());
    let client = Client::connect(&[address]).await?;
    let options = Options::new();

    let line = String::from("user:1 ada");
    let (key, name) = line.split_once(' ').ok_or("a key and a name")?;
    // `put_slice` copies the borrowed value; `put` takes ownership of its value.
    client.put_slice(key, name, &options).await?;
    client.put("user:2", format!("{name}'s friend"), &options).await?;

    let found = client.get(key, &options).await?;
    println!("{key} is {:?}, said {} of {} replicas", found.value(), found.receipt.answered, found.receipt.replicas);

    let session = Options::new().ttl(Duration::from_secs(30));
    client.put("session:1", "token", &session).await?;
    println!("the session ends at {:?}", client.get("session:1", &options).await?.expires_at);

    client.delete(key, &options).await?;
    println!("{key} is there: {}", client.get(key, &options).await?.is_found());

    if let Err(error) = client.put("user:3", "eve", &Options::new().keyspace("nosuch")).await {
        let happened = match error.changed() {
            Changed::Nothing => "nothing was written",
            Changed::Perhaps => "it may have been written: read the key",
        };
        println!("{error}: {happened}");
    }
    Ok(())
}
