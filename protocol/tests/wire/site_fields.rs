//! The optional ends of `HELLO` and its reply, for clients of several sites. Older releases end before them.

use bytes::Bytes;
use rondo_protocol::wire::site_fields::{HelloRole, SINCE_OF_ALL_SITES, SiteFields};
use rondo_protocol::wire::{ClientHello, HelloExtras, ServerHello};

use super::samples::{frame_of, server_hello};

/// A standby of cluster 9 in term 3, whose ballots have the base 512.
const FIELDS: &[u8] = b"\x04\x03\0\0\x02\0\0\0\0\0\x80\x01\0\0\0\x09\0\0\0\0\0\0\0";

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

#[test]
fn the_site_fields_end_the_reply_and_count_only_if_they_are_whole() {
    let since_offset = SINCE_OF_ALL_SITES | 512;
    let site_fields =
        Some(SiteFields { role: HelloRole::Standby, term: 3, since_offset, related: vec![9], term_facts: None });
    let extras =
        HelloExtras { clock: Some(Default::default()), site_fields: site_fields.clone(), ..Default::default() };
    let body = body_of(|out| ServerHello { version: 2, extras: Some(extras), ..server_hello() }.encode(1, out));
    let fields_in = |body: Bytes| ServerHello::decode(body).expect("a reply").extras.expect("extras").site_fields;
    let start = body.len() - FIELDS.len();
    assert_eq!(&body[start..], FIELDS);
    assert_eq!(fields_in(body.clone()), site_fields);
    (start..body.len()).for_each(|end| assert_eq!(fields_in(body.slice(..end)), None));

    let mut later_role = body.to_vec();
    later_role[start] = 99;
    assert_eq!(fields_in(later_role.into()), site_fields);
}
