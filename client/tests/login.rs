//! Tests of logins and TLS.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, mpsc};
use std::time::Duration;

use rondo_client::limits::CONNECT_TIMEOUT;
use rondo_client::{Changed, Client, Error, Login, Operation, Options, Outcome, blocking};
use rondo_fake_server::FakeServer;
use tokio::time::timeout;

use crate::late_nodes::{eventually, patient};

fn options() -> Options {
    Options::new()
}

fn login(server: &FakeServer) -> Login {
    Login::new("shop", "secret").trust_pem(server.ca_file()).expect("a certificate")
}

/// Asserts that connecting fails with a permanent error, and returns its message.
async fn refused(login: Login, address: &str) -> String {
    let error = Client::connect_as(login, &[address]).await.expect_err("it must not connect");
    assert!(matches!(error, Error::Rejected { .. }), "{error}");
    assert_eq!((error.changed(), error.is_retryable()), (Changed::Nothing, false));
    let said = error.to_string();
    assert!(said.starts_with(&format!("{address}: ")) && !said.contains("secret"), "{said}");
    said
}

#[test]
async fn a_user_reads_and_writes_over_tls() {
    let server = FakeServer::start_closed("shop", "secret");
    let client = Client::connect_as(login(&server), &[server.address()]).await.expect("let in");
    // Larger than all socket and TLS buffers.
    let long = "x".repeat(1 << 20);
    let puts = (0..20).map(|number| Operation::put(format!("k{number}"), long.clone())).collect();
    assert!(client.batch(puts, &options()).await.iter().all(Result::is_ok));
    let gets = (0..3).map(|number| Operation::get(format!("k{number}"))).collect();
    for answer in client.batch(gets, &options()).await {
        assert!(matches!(answer, Ok(Outcome::Get(get)) if get.values == [long.as_str()]));
    }
    let mut puts = tokio::task::JoinSet::new();
    for number in 0..500 {
        let client = client.clone();
        puts.spawn(async move { client.put(format!("k{number}"), "v", &options()).await });
    }
    assert!(puts.join_all().await.iter().all(Result::is_ok));
}

#[test]
async fn a_user_of_the_same_machine_needs_no_tls() {
    let server = FakeServer::start_closed("shop", "secret");
    let client = Client::connect_as(Login::new("shop", "secret"), &[server.address()]).await.expect("let in");
    client.put("k", "v", &options()).await.expect("stored");
}

#[test]
async fn a_refused_login_is_told_at_once() {
    let server = FakeServer::start_closed("shop", "secret");
    let wrong = Login::new("shop", "wrong").trust_pem(server.ca_file()).expect("a certificate");
    let said = refused(wrong, &server.address()).await;
    assert!(said.contains("invalid user name or password"), "{said}");
    let anonymous = Login::anonymous().trust_pem(server.ca_file()).expect("a certificate");
    assert!(refused(anonymous, &server.address()).await.contains("log in"));
    assert_eq!(server.wanted_shards().len(), 2, "each was tried once");
    let file = Login::new("shop", "line\n".repeat(20_000));
    assert!(refused(file, &server.address()).await.contains("name or password is too long"));
    let error = Client::connect(&[server.address()]).await.expect_err("nobody without a login");
    assert!(error.to_string().contains("log in"), "{error}");
}

#[test]
async fn a_node_that_cannot_prove_its_name_hears_no_password() {
    let server = FakeServer::start_closed("shop", "secret");
    let (other, plain) = (FakeServer::start_closed("shop", "secret"), FakeServer::start());
    let said = refused(login(&other), &server.address()).await;
    assert!(said.contains("not signed by the given CA file") && said.contains("rondo cluster ca"), "{said}");
    let said = refused(login(&server), &server.address().replace("127.0.0.1", "localhost")).await;
    assert!(said.contains("is not for localhost") && said.contains("http-hosts"), "{said}");
    assert!(refused(login(&server), &plain.address()).await.contains("does not support TLS"));
    assert!(server.wanted_shards().is_empty() && plain.wanted_shards().is_empty());
}

#[test]
async fn a_removed_user_is_told_at_once_and_nothing_more_is_sent() {
    let server = FakeServer::start_closed("shop", "secret");
    let client = Client::connect_as(login(&server), &[server.address()]).await.expect("let in");
    client.put("k", "v", &options()).await.expect("stored");
    server.remove_user("shop");
    let patient = options().timeout(Duration::from_secs(60));
    let error = client.put("k", "w", &patient).await.expect_err("the user is gone");
    assert!(error.to_string().contains("the user of this connection was removed"), "{error}");
    let connections = server.wanted_shards().len();
    for _ in 0..1000 {
        let put = client.put("k", "w", &patient);
        let error = timeout(Duration::from_secs(10), put).await.expect("no retries").expect_err("the user is gone");
        assert!(error.to_string().contains("login refused"), "{error}");
        assert_eq!((error.changed(), error.is_retryable()), (Changed::Nothing, false));
    }
    assert!(server.wanted_shards().len() - connections < 1000, "the node is asked once a second");
}

#[test]
fn the_blocking_front_logs_in_too() {
    let server = FakeServer::start_closed("shop", "secret");
    let client = blocking::Client::connect_as(login(&server), &[server.address()]).expect("let in");
    client.put("k", "v", &options()).expect("stored");
    let error = blocking::Client::connect_as(Login::new("shop", "wrong"), &[server.address()]).expect_err("refused");
    assert_eq!(error.changed(), Changed::Nothing);
}

#[test]
async fn each_connection_reads_the_password_file_and_the_ca_file() {
    let (server, other) = (FakeServer::start_closed("shop", "secret"), FakeServer::start_closed("shop", "secret"));
    let files = ["password", "ca"].map(|name| format!("{}/{name}-{}", env!("CARGO_TARGET_TMPDIR"), std::process::id()));
    let save =
        |texts: [&str; 2]| files.iter().zip(texts).for_each(|(file, text)| std::fs::write(file, text).expect("saved"));
    save(["secret\r\n", server.ca_file()]);
    let login = Login::with_password_file("shop", &files[0]).trust_pem(other.ca_file()).expect("a certificate");
    let client = Client::connect_as(login.follow_ca_file(&files[1]), &[server.address()]).await.expect("let in");
    for (texts, expected) in [
        (["wrong", server.ca_file()], "login refused"),
        (["secret", other.ca_file()], "not signed by"),
        (["", server.ca_file()], "it is empty"),
        (["secret", server.ca_file()], "Ok("),
    ] {
        save(texts);
        server.disconnect_all();
        eventually(async || format!("{:?}", client.ping(None).await).contains(expected)).await;
    }
    files.iter().for_each(|file| std::fs::remove_file(file).expect("it was saved"));
}

#[test]
async fn a_password_callback_that_panics_fails_only_its_connection() {
    let (server, calls) = (FakeServer::start_closed("shop", "secret"), AtomicUsize::new(0));
    let login = Login::with_password_from("shop", move || {
        assert!(!(1..=2).contains(&calls.fetch_add(1, Ordering::SeqCst)), "this panic is part of the test");
        Ok("secret".to_owned())
    });
    let client = Client::connect_as(login, &[server.address()]).await.expect("let in");
    server.disconnect_all();
    client.get("k", &patient()).await.expect("a later connection is opened");
}

/// The name is resolved by the same thread as the callback runs on.
#[test]
async fn a_slow_look_up_blocks_no_other_task_and_leaves_time_to_connect() {
    let (server, (answer, answered)) = (FakeServer::start_closed("shop", "secret"), mpsc::channel());
    let answered = Mutex::new(answered);
    let login = Login::with_password_from("shop", move || {
        answered.lock().expect("no panic").recv().map_err(std::io::Error::other)
    });
    let answer_late = async {
        tokio::time::sleep(CONNECT_TIMEOUT + CONNECT_TIMEOUT / 10).await;
        answer.send("secret".to_owned()).expect("the callback waits");
    };
    let addresses = [server.address()];
    tokio::join!(Client::connect_as(login, &addresses), answer_late).0.expect("let in");
}

#[test]
async fn a_password_in_an_address_is_not_shown() {
    let server = FakeServer::start();
    for address in ["rondo://shop:secret@127.0.0.1:7600", "shop:secret@localhost", "localhost:7600?password=secret"] {
        let error = Client::connect(&[address]).await.expect_err("it is not an address");
        let client = Client::connect(&[address, &server.address()]).await.expect("the second address answers");
        let shown = format!("{error} {error:?} {client:?} {:?}", client.ping(Some(address)).await);
        assert!(shown.contains("HOST:PORT") && !shown.contains("secret"), "{shown}");
    }
}
