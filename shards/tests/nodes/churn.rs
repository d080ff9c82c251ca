//! Connections that come and go in all ways. Each request is answered, however the others behave.
//!
//! With `RONDO_LONG=1` this goes on for two minutes.

use core::time::Duration;
use std::net::{Shutdown, SocketAddr};
use std::thread;
use std::time::Instant;

use rondo_protocol::wire::{ClientReply, DataAnswer};
use rondo_test_common::raw::{RawClient, frame, get, put};

use crate::world::{LONG, start_alone};

const THREADS: usize = 8;
const CONNECTIONS_PER_THREAD: usize = 40;
const LONG_RUN: Duration = Duration::from_secs(120);

#[test]
fn every_client_is_answered_while_others_come_and_go() {
    let (_data, node) = start_alone(2);
    let address = node.status().listen;
    let until = std::env::var_os("RONDO_LONG").map(|_| Instant::now() + LONG_RUN);
    let threads: Vec<_> = (0..THREADS)
        .map(|thread| {
            thread::spawn(move || {
                let continues = |round| until.map_or(round < CONNECTIONS_PER_THREAD, |until| Instant::now() < until);
                (0..)
                    .take_while(|round| continues(*round))
                    .map(|round| connect_once(address, thread + round * 7))
                    .count()
            })
        })
        .collect();
    let connections: usize = threads.into_iter().map(|thread| thread.join().expect("all are answered")).sum();
    println!("{connections} connections");
    assert!(node.stop(LONG).is_clean);
}

/// Opens a connection, uses it in one of several ways, and closes it.
fn connect_once(address: SocketAddr, number: usize) {
    let mut client = RawClient::hello(address, Some((number / 6 % 2) as u16)).0;
    let (key, requests) = (format!("key-{}", number % 50), 1 + number % 40);
    match number % 6 {
        0 => assert!(client.is_alive()),
        1 => {
            thread::sleep(Duration::from_millis(number as u64 % 20));
            assert!(matches!(client.ask(&put(&key, b"value")), DataAnswer::Stored { .. }));
        }
        2 => {
            client.send(&frame(1, &put(&key, &[7; 2000])).repeat(requests));
            assert_eq!(count_replies(&mut client, requests), requests);
        }
        3 => {
            client.send(&frame(1, &get(&key)).repeat(requests));
            client.stream.shutdown(Shutdown::Write).expect("it is connected");
            assert_eq!(count_replies(&mut client, usize::MAX), requests, "then the node closes, too");
        }
        4 => client.send(&frame(1, &get(&key)).repeat(requests)),
        _ => client.send(&frame(1, &put(&key, b"half"))[..20]),
    }
}

/// Reads replies until there are `wanted`, or until the node closes the connection.
fn count_replies(client: &mut RawClient, wanted: usize) -> usize {
    let replies = core::iter::from_fn(|| client.reply()).take(wanted);
    replies.inspect(|(_, reply)| assert!(matches!(reply, ClientReply::Data(_)), "{reply:?}")).count()
}
