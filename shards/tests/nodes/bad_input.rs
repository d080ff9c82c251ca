//! Clients that send malformed frames, stop in the middle of one, or do not read.

use std::io::Write;
use std::net::Shutdown;

use rondo_protocol::wire::error_reply::ErrorCode;
use rondo_protocol::wire::{ClientHello, ClientReply, DataAnswer};
use rondo_test_common::raw::{RawClient, frame, get, put, value_of};

use crate::world::{LONG, eventually, start_alone};

/// A valid frame of a request with id 9.
fn valid_frame() -> Vec<u8> {
    frame(9, &get("key"))
}

fn changed(at: usize, byte: u8) -> Vec<u8> {
    let mut out = valid_frame();
    out[at] = byte;
    out
}

/// Returns the error for `bytes`, and checks that the node then closes the connection.
fn last_error(client: &mut RawClient, bytes: &[u8]) -> ErrorCode {
    client.send(bytes);
    let Some((_, ClientReply::Error(error))) = client.reply() else { panic!("no error for {bytes:?}") };
    assert!(error.ends_connection && !error.message.is_empty());
    // The node discards what follows and closes when the other side does, or soon.
    let _ = client.stream.shutdown(Shutdown::Write);
    assert_eq!(client.reply(), None);
    error.code
}

#[test]
fn bytes_that_are_no_frames_end_their_connection_with_a_reason_and_no_other() {
    let (_data, node) = start_alone(1);
    let address = node.status().listen;
    let mut bystander = RawClient::greeted(address);
    let cases = [
        (b"GET / HTTP/1.1\r\n\r\n".to_vec(), ErrorCode::Malformed),
        (changed(2, 9), ErrorCode::Version),
        (changed(4, 0), ErrorCode::Damaged), // A body of no bytes.
        (changed(7, 0xff), ErrorCode::TooLong),
        (changed(16, 0xaa), ErrorCode::Damaged),
        (changed(20, b'!'), ErrorCode::Damaged),
    ];
    for (bytes, code) in cases {
        assert_eq!(last_error(&mut RawClient::greeted(address), &bytes), code, "after HELLO: {bytes:?}");
        assert_eq!(last_error(&mut RawClient::silent(address), &bytes), code, "instead of HELLO: {bytes:?}");
    }
    assert_eq!(last_error(&mut RawClient::silent(address), &valid_frame()), ErrorCode::HelloExpected);
    assert!(matches!(bystander.ask(&put("still", b"here")), DataAnswer::Stored { .. }));
    node.stop(LONG);
}

#[test]
fn clients_of_the_versions_1_to_4_are_served() {
    let (_data, node) = start_alone(1);
    for version in 1..=4 {
        let hello = ClientHello { version_min: version, version_max: version, ..ClientHello::new("test", None) };
        let (mut client, reply) = RawClient::open(node.status().listen, &hello).expect("the version is accepted");
        assert_eq!((reply.version, reply.extras.is_some()), (version, 1 < version));
        assert!(matches!(client.ask(&put("key", b"value")), DataAnswer::Stored { .. }), "version {version}");
        assert_eq!(value_of(&client.ask(&get("key"))), Some(&b"value"[..]), "version {version}");
    }
    node.stop(LONG);
}

#[test]
fn an_unknown_opcode_is_answered_and_the_connection_goes_on() {
    let (_data, node) = start_alone(1);
    let mut client = RawClient::greeted(node.status().listen);
    let mut frame = valid_frame();
    frame[3] = 0x3f;
    let crc = crc32c::crc32c_append(crc32c::crc32c(&frame[..16]), &frame[20..]);
    frame[16..20].copy_from_slice(&crc.to_le_bytes());
    client.send(&frame);
    let Some((9, ClientReply::Error(error))) = client.reply() else { panic!("no error") };
    assert_eq!((error.code, error.ends_connection), (ErrorCode::UnknownOpcode, false));
    assert!(client.is_alive());
    node.stop(LONG);
}

#[test]
fn a_frame_that_comes_byte_by_byte_is_understood() {
    let (_data, node) = start_alone(1);
    let mut client = RawClient::greeted(node.status().listen);
    for byte in valid_frame() {
        client.send(&[byte]);
    }
    assert!(matches!(client.reply(), Some((9, ClientReply::Data(DataAnswer::NotFound { .. })))));
    node.stop(LONG);
}

#[test]
fn a_put_cut_off_at_any_byte_is_neither_answered_nor_stored() {
    let (_data, node) = start_alone(1);
    let address = node.status().listen;
    let whole = frame(2, &put("cut", b"off"));
    for length in 0..whole.len() {
        let mut client = RawClient::greeted(address);
        client.send(&whole[..length]);
        client.stream.shutdown(Shutdown::Write).expect("our own half can be closed");
        assert!(client.is_ended(), "{length} bytes of a frame were answered");
    }
    assert!(matches!(RawClient::greeted(address).ask(&get("cut")), DataAnswer::NotFound { .. }));
    node.stop(LONG);
}

#[test]
fn a_client_that_stops_reading_stops_being_read_and_loses_nothing() {
    const GETS: usize = 40;
    let (_data, node) = start_alone(1);
    let mut slow = RawClient::greeted(node.status().listen);
    let value = vec![7; 1 << 20];
    assert!(matches!(slow.ask(&put("large", &value)), DataAnswer::Stored { .. }));
    // Forty replies of a mebibyte: far more than the kernel and the node keep for one connection.
    (0..GETS).for_each(|_| {
        slow.send_request(&get("large"));
    });
    slow.stream.flush().expect("nothing is buffered here");
    let mut other = RawClient::greeted(node.status().listen);
    assert!(other.is_alive(), "another connection is served meanwhile");
    for _ in 0..GETS {
        let Some((_, ClientReply::Data(answer))) = slow.reply() else { panic!("a reply is missing") };
        assert_eq!(value_of(&answer).map(<[u8]>::len), Some(1 << 20));
    }
    node.stop(LONG);
}

#[test]
fn connections_beyond_the_bound_are_told_so_and_those_that_go_make_room() {
    let (_data, node) = start_alone(1);
    let address = node.status().listen;
    let mut open: Vec<_> = (0..100).map(|_| RawClient::greeted(address)).collect();
    let mut one_more = RawClient::silent(address);
    let mut hello = Vec::new();
    ClientHello::new("test", None).encode(3, &mut hello);
    one_more.send(&hello);
    let Some((3, ClientReply::Error(error))) = one_more.reply() else { panic!("no error") };
    assert_eq!(error.code, ErrorCode::TooManyConnections);
    open.truncate(50);
    eventually("the others are gone", || (node.status().shards[0].connections == 50).then_some(()));
    assert!(RawClient::greeted(address).is_alive());
    node.stop(LONG);
}

#[test]
fn a_client_that_closes_its_sending_side_still_gets_its_replies() {
    let (_data, node) = start_alone(1);
    let mut client = RawClient::greeted(node.status().listen);
    let ids: Vec<_> = (0..20).map(|number| client.send_request(&put(&format!("key-{number}"), b"x"))).collect();
    client.stream.shutdown(Shutdown::Write).expect("the socket is open");
    let answered = core::iter::from_fn(|| client.reply()).count();
    assert_eq!(answered, ids.len());
    node.stop(LONG);
}
