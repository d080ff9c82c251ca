//! The rights that each client message requires.

use std::net::SocketAddr;
use std::thread;

use bytes::Bytes;
use rondo_protocol::access::{KeyspaceRight, Rights};
use rondo_protocol::key_list::{KeyCursor, KeyQuery};
use rondo_protocol::standby::StandbyRequest;
use rondo_protocol::watch::{ChangesFilter, ChangesQuery};
use rondo_protocol::wire::client_message::{encode_data, encode_keys, encode_topology_request};
use rondo_protocol::wire::hello::HelloLogin;
use rondo_protocol::wire::reply::Refusal;
use rondo_protocol::wire::request::{Action, Change, Condition, DataRequest, RequestOptions};
use rondo_protocol::wire::{BatchKind, ClientHello, ClientReply, DataAnswer, ErrorCode, Opcode};
use rondo_test_common::raw::{RawClient, delete, get, key_of, put};

use crate::world::{LONG, close_to, start_alone};

const USERS: [&str; 5] = ["reader", "writer", "other", "monitor", "admin"];

fn rights(user: &str) -> Rights {
    let keyspaces = match user {
        "reader" => vec![("default", false)],
        "writer" => vec![("default", true)],
        "other" => vec![("prices", true)],
        _ => Vec::new(),
    };
    let right = |(keyspace, may_write): (&str, bool)| KeyspaceRight { keyspace: keyspace.to_owned(), may_write };
    let keyspaces = keyspaces.into_iter().map(right).collect();
    Rights { admin: user == "admin", monitor: user == "monitor", keyspaces, ..Rights::default() }
}

fn hello_of(user: &str, password: &str) -> ClientHello {
    let login = HelloLogin { user: user.to_owned(), password: password.to_owned() };
    ClientHello { login: Some(login), ..ClientHello::new("test", None) }
}

fn refusal_of(server: SocketAddr, hello: &ClientHello) -> Option<ErrorCode> {
    RawClient::open(server, hello).err().map(|error| error.code)
}

/// A change of a register.
fn change() -> DataRequest {
    let change = Change {
        client: 1,
        number: 1,
        since: 0,
        context: Bytes::new(),
        condition: Condition::Always,
        action: Action::Add(1),
    };
    DataRequest::Change { key: key_of("key"), options: RequestOptions::default(), change: Box::new(change) }
}

/// True if the node executes a message with this opcode.
fn is_obeyed(client: &mut RawClient, opcode: Opcode) -> bool {
    let is_allowed =
        |answer: &DataAnswer| !matches!(answer, DataAnswer::Refused { refusal: Refusal::UnknownKeyspace, .. });
    let batch = |client: &mut RawClient, kind, item| client.ask_batch(kind, &[item]).iter().all(is_allowed);
    match opcode {
        Opcode::Ping => client.is_alive(),
        Opcode::Topology => {
            let mut question = Vec::new();
            encode_topology_request(7, &mut question);
            client.send(&question);
            matches!(client.reply(), Some((7, ClientReply::Topology(_))))
        }
        Opcode::Get => is_allowed(&client.ask(&get("key"))),
        Opcode::Put => is_allowed(&client.ask(&put("key", b"value"))),
        Opcode::Delete => is_allowed(&client.ask(&delete("key"))),
        Opcode::Change => is_allowed(&client.ask(&change())),
        Opcode::Keys => {
            let (keyspace, options, prefix) = (Bytes::from_static(b"default"), RequestOptions::default(), Bytes::new());
            let query = KeyQuery { keyspace, options, cursor: KeyCursor::START, prefix, keys_max: 1 };
            let mut question = Vec::new();
            encode_keys(7, &options, &query, &mut question);
            client.send(&question);
            match client.reply() {
                Some((7, ClientReply::Keys(_))) => true,
                Some((7, ClientReply::Data(answer))) => is_allowed(&answer),
                other => panic!("{other:?} is no answer to a query for keys"),
            }
        }
        Opcode::KeyChanges => {
            let mut question = Vec::new();
            ChangesQuery {
                epoch: 0,
                wait: LONG,
                position: Bytes::new(),
                filter: ChangesFilter::Keys(vec![key_of("key")]),
            }
            .encode(7, &mut question);
            client.send(&question);
            is_watch_obeyed(client)
        }
        Opcode::WatchGet => {
            let (mut question, options) = (Vec::new(), RequestOptions::default());
            encode_data(7, &options, &DataRequest::WatchGet { key: key_of("key"), options }, &mut question)
                .expect("it fits");
            client.send(&question);
            is_watch_obeyed(client)
        }
        Opcode::BatchGet => batch(client, BatchKind::Get, get("key")),
        Opcode::BatchPut => batch(client, BatchKind::Put, put("key", b"value")),
        Opcode::BatchDelete => batch(client, BatchKind::Delete, delete("key")),
        Opcode::BatchChange => batch(client, BatchKind::Change, change()),
        Opcode::Standby => {
            let mut question = Vec::new();
            StandbyRequest::Describe(Box::default()).encode(7, &mut question);
            client.send(&question);
            client.frame().expect("the connection stays open").header.opcode == Opcode::StandbyReply as u8
        }
        other => panic!("say here what {other:?} does, and below who may send it"),
    }
}

fn is_watch_obeyed(client: &mut RawClient) -> bool {
    match client.reply() {
        Some((7, ClientReply::Changes(_) | ClientReply::Watched(_))) => true,
        Some((7, ClientReply::Data(DataAnswer::Refused { refusal: Refusal::UnknownKeyspace, .. }))) => false,
        other => panic!("{other:?} is no answer to a request of a watch"),
    }
}

/// Which of [`USERS`] may send a message with this opcode.
fn allowed(opcode: Opcode) -> [bool; 5] {
    match opcode {
        Opcode::Ping | Opcode::Topology => [true; 5],
        Opcode::Get | Opcode::BatchGet | Opcode::Keys | Opcode::KeyChanges | Opcode::WatchGet => {
            [true, true, false, false, true]
        }
        Opcode::Put | Opcode::Delete | Opcode::Change => [false, true, false, false, true],
        Opcode::BatchPut | Opcode::BatchDelete | Opcode::BatchChange => [false, true, false, false, true],
        Opcode::Standby => [false, false, false, false, true],
        other => panic!("nobody has decided who may send {other:?}"),
    }
}

#[test]
fn each_message_of_a_client_is_for_those_with_the_right_to_it() {
    let (_data, node) = start_alone(1);
    let server = node.status().listen;
    close_to(&node, &USERS.map(|user| (user, rights(user))));
    for hello in [ClientHello::new("test", None), hello_of("admin", "reader"), hello_of("nobody", "nobody")] {
        assert_eq!(refusal_of(server, &hello), Some(ErrorCode::Authentication), "{hello:?}");
    }
    // The client opcodes, except the login itself.
    for opcode in Opcode::ALL.into_iter().filter(|opcode| (*opcode as u8) < 0x40 && *opcode != Opcode::Hello) {
        let obeyed = USERS.map(|user| is_obeyed(&mut RawClient::user(server, user), opcode));
        assert_eq!(obeyed, allowed(opcode), "{opcode:?} of {USERS:?}");
    }
    node.stop(LONG);
}

#[test]
fn the_connections_of_a_removed_user_end_and_others_lose_no_request() {
    let (_data, node) = start_alone(2);
    let server = node.status().listen;
    close_to(&node, &[("reader", rights("reader")), ("writer", rights("writer"))]);
    let mut gone: Vec<RawClient> = (0..4).map(|_| RawClient::user(server, "reader")).collect();
    let (stop, is_over) = flume::bounded::<()>(0);
    let writes = thread::scope(|scope| {
        let work = || {
            let (mut client, mut writes) = (RawClient::user(server, "writer"), 0);
            while !is_over.is_disconnected() || writes < 100 {
                assert!(matches!(client.ask(&put("key", b"value")), DataAnswer::Stored { .. }));
                writes += 1;
            }
            writes
        };
        let others = scope.spawn(work);
        close_to(&node, &[("writer", rights("writer"))]);
        for client in &mut gone {
            let Some((_, ClientReply::Error(error))) = client.reply() else { panic!("it is told nothing") };
            assert_eq!((error.code, error.ends_connection), (ErrorCode::Authentication, true));
            client.stream.shutdown(std::net::Shutdown::Write).expect("it is open");
            assert_eq!(client.reply(), None);
        }
        drop(stop);
        others.join().expect("no request fails")
    });
    assert!(100 <= writes);
    assert_eq!(refusal_of(server, &hello_of("reader", "reader")), Some(ErrorCode::Authentication));
    node.stop(LONG);
}
