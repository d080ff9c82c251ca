//! Tests that the context of a key that was read as absent differs from no context.

use rondo_client::{Client, Context, Error, Operation, Options, Outcome, Refusal};
use rondo_fake_server::FakeServer;

/// Reads `k` as absent, and then writes it. Returns the read's context after a round trip through bytes.
async fn overtaken_read(client: &Client, options: &Options) -> Context {
    let Ok(Outcome::Get(read)) = client.batch(vec![Operation::get("k"); 2], options).await.remove(0) else {
        panic!("the server answers")
    };
    client.put("k", "apples", options).await.expect("stored");
    Context::from_bytes(read.context.as_bytes().to_vec())
}

#[test]
async fn the_context_of_an_absent_key_deletes_and_replaces_no_sibling() {
    let (server, options) = (FakeServer::start(), Options::new().keyspace("siblings"));
    let client = Client::connect(&[server.address()]).await.expect("it answers");
    let absent = overtaken_read(&client, &options).await;
    assert!(absent.is_empty() && absent != Context::default());
    let seen = options.clone().context(absent.clone());
    client.delete("k", &seen).await.expect("there is nothing to delete");
    let batch = vec![Operation::delete("k").seen(absent), Operation::put("other", "v")];
    assert!(client.batch(batch, &options).await.iter().all(Result::is_ok));
    assert_eq!(client.get("k", &options).await.expect("an answer").values, ["apples"]);
    client.put("k", "pears", &seen).await.expect("stored");
    assert_eq!(client.get("k", &options).await.expect("an answer").values.len(), 2);
    client.delete("k", &options).await.expect("without a context it deletes all values");
    assert!(!client.get("k", &options).await.expect("an answer").is_found());
}

#[test]
async fn the_context_of_an_absent_register_is_a_condition() {
    let (server, options) = (FakeServer::start(), Options::new().keyspace("registers"));
    let client = Client::connect(&[server.address()]).await.expect("it answers");
    let seen = options.clone().context(overtaken_read(&client, &options).await);
    for result in [client.delete("k", &seen).await, client.put("k", "pears", &seen).await] {
        assert!(matches!(result, Err(Error::Refused { refusal: Refusal::BadContext, .. })), "{result:?}");
    }
    let seen = options.clone().context(client.get("free", &options).await.expect("an answer").context);
    client.put("free", "pears", &seen).await.expect("it is still absent");
}
