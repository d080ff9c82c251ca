//! A batch of operations, each with its own result.
//!
//! `cargo run -p rondo-client --example batch` against `rondo dev`; another address may follow `--`.

use rondo_client::{Client, Error, Operation, Options, Outcome};

#[tokio::main(flavor = "current_thread")]
pub async fn main() -> Result<(), Error> {
    let address = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1:7600".to_owned());
    let client = Client::connect(&[address]).await?;
    let options = Options::new();
    let cities = [("rome", "Italy"), ("oslo", "Norway"), ("lima", "Peru")];

    let puts = cities.iter().map(|(city, country)| Operation::put(*city, *country)).collect();
    for ((city, _), result) in cities.iter().zip(client.batch(puts, &options).await) {
        if let Err(error) = result {
            println!("{city} was not written: {error}");
        }
    }

    // The `…_slice` constructors copy borrowed keys.
    let wanted = String::from("lima rome atlantis");
    let gets = wanted.split(' ').map(Operation::get_slice).collect();
    for (city, result) in wanted.split(' ').zip(client.batch(gets, &options).await) {
        if let Outcome::Get(found) = result? {
            println!("{city}: {:?}", found.value());
        }
    }
    Ok(())
}
