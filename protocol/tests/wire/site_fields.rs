//! The ends of `HELLO` and its reply, for clients of several sites.

use bytes::Bytes;
use rondo_protocol::causality::Hlc;
use rondo_protocol::wire::site_fields::{HelloRole, SINCE_OF_ALL_SITES, SiteFields, TermFacts};
use rondo_protocol::wire::{ClientHello, HelloExtras, ServerHello};

use super::samples::{frame_of, server_hello};

/// A standby of cluster 9 in term 3, which began at time 7. Its ballots have the base 512.
const FIELDS: &[u8] = b"\x04\x03\0\0\x02\0\0\0\0\0\x80\x01\0\0\0\x09\0\0\0\0\0\0\0\x07\0\0\0\0\0\0\0\0\0";

fn body_of(encode: impl FnOnce(&mut Vec<u8>)) -> Bytes {
    let mut frame = Vec::new();
    encode(&mut frame);
    frame_of(&frame).body
}

#[test]
fn a_client_that_wants_only_a_primary_adds_one_byte() {
    let plain = ClientHello::new("sample", None);
    let following = ClientHello { needs_primary: true, ..plain.clone() };
    let [shorter, longer] = [&plain, &following].map(|hello| body_of(|out| hello.encode(1, out)));
    assert_eq!(longer, [&shorter[..], &[1]].concat());
    assert_eq!([shorter, longer].map(|body| ClientHello::decode(body).expect("a hello")), [plain, following]);
}

fn reply_with(site_fields: SiteFields) -> ServerHello {
    ServerHello { version: 5, extras: Some(HelloExtras { site_fields, ..Default::default() }), ..server_hello() }
}

#[test]
fn the_site_fields_end_the_reply_and_an_unknown_role_counts_as_standby() {
    let hello = reply_with(SiteFields {
        role: HelloRole::Standby,
        term: 3,
        since_offset: SINCE_OF_ALL_SITES | 512,
        related: vec![9],
        term_facts: TermFacts { began: Hlc(7), is_separate: false, feeds: None },
    });
    let body = body_of(|out| hello.encode(1, out));
    let start = body.len() - FIELDS.len();
    assert_eq!(&body[start..], FIELDS);
    assert_eq!(ServerHello::decode(body.clone()).expect("a reply"), hello);

    let mut later_role = body.to_vec();
    later_role[start] = 99;
    assert_eq!(ServerHello::decode(later_role.into()).expect("a reply"), hello);
}

#[test]
fn a_reply_that_ends_early_or_has_no_offset_is_of_a_cluster_that_is_too_old() {
    let hello = reply_with(SiteFields::default());
    assert!(!hello.is_too_old());
    let body = body_of(|out| hello.encode(1, out));
    let shortest = body_of(|out| ServerHello { extras: None, ..hello.clone() }.encode(1, out));
    for end in shortest.len()..body.len() {
        assert!(ServerHello::decode(body.slice(..end)).expect("a reply").is_too_old(), "{end} bytes");
    }
    assert!(reply_with(SiteFields { since_offset: 0, ..SiteFields::default() }).is_too_old());
}
