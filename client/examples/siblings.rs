//! Siblings: two concurrent writes are both kept, and a third write merges them.
//!
//! `cargo run -p rondo-client --example siblings` against `rondo dev`; another address may follow `--`.

use rondo_client::{Client, Error, Options};

#[tokio::main(flavor = "current_thread")]
pub async fn main() -> Result<(), Error> {
    let address = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1:7600".to_owned());
    let client = Client::connect(&[address]).await?;
    let carts = Options::new().keyspace("carts");

    // A put without a context replaces nothing: it adds a sibling.
    client.put("cart:7", "apples", &carts).await?;
    client.put("cart:7", "pears", &carts).await?;

    let found = client.get("cart:7", &carts).await?;
    println!("{} versions: {:?}", found.values.len(), found.values);

    // An update replaces the versions that it has read, and no others.
    client.update("cart:7", &carts, |versions| Some(versions.join(&b", "[..]))).await?;
    let found = client.get("cart:7", &carts).await?;
    println!("{} version: {:?}", found.values.len(), found.values);

    client.delete("cart:7", &carts.clone().context(found.context)).await?;
    Ok(())
}
