//! The client without an async runtime, shared by threads.
//!
//! `cargo run -p rondo-client --example blocking` against `rondo dev`; another address may follow `--`.

use std::thread;

use rondo_client::blocking::Client;
use rondo_client::{Error, Options};

pub fn main() -> Result<(), Error> {
    let address = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1:7600".to_owned());
    let client = Client::connect(&[address])?;
    let options = Options::new();
    // The calls of all threads are pipelined on the same connections.
    thread::scope(|scope| {
        let writers = [1, 2, 3].map(|number| {
            let (client, options) = (&client, &options);
            scope.spawn(move || client.put(format!("thread:{number}"), format!("was here, {number}"), options))
        });
        writers.into_iter().try_for_each(|writer| writer.join().expect("a writer does not panic").map(|_| ()))
    })?;
    for number in 1..=3 {
        println!("{:?}", client.get(format!("thread:{number}"), &options)?.value());
    }
    Ok(())
}
