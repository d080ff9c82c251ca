//! Tries each member as a client during a restart.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};

use bytes::BytesMut;
use rondo_client::Login;
use rondo_client::session::Session;
use rondo_common::rollout::{ClientAccess, ClientProbe};
use rondo_protocol::limits::FRAME_BODY_BYTES_MAX;
use rondo_protocol::wire::{ClientReply, Frame, decode_reply, next_frame};

use crate::connection::admin_port::{connect, parts_of};
use crate::connection::http_client;
use crate::limits::{GREETING_WITHIN, RESTART_PROBES_MAX};

/// Connects to each of the `members`, given by name and address, as a program with `login` does.
pub(super) fn probe(members: &[(String, String)], login: &Login) -> BTreeMap<String, ClientProbe> {
    let mut probes = BTreeMap::new();
    for members in members.chunks(RESTART_PROBES_MAX) {
        std::thread::scope(|scope| {
            let threads: Vec<_> =
                members.iter().map(|(name, address)| (name, scope.spawn(|| probe_one(name, address, login)))).collect();
            let joined = threads
                .into_iter()
                .map(|(name, thread)| (name.clone(), thread.join().expect("a probe does not panic")));
            probes.extend(joined);
        });
    }
    probes
}

fn probe_one(name: &str, address: &str, login: &Login) -> ClientProbe {
    let (access, error) = match greet(address, login) {
        Ok(ClientReply::Hello(hello)) if hello.node_name == name => (ClientAccess::Served, String::new()),
        Ok(ClientReply::Hello(hello)) => (ClientAccess::Fails, format!("{} answers there", hello.node_name)),
        Ok(ClientReply::Error(error)) => (ClientAccess::Refused, error.message),
        Ok(_) => (ClientAccess::Fails, "the answer is not that of a client port".to_owned()),
        Err(error) => (ClientAccess::Fails, error.to_string()),
    };
    ClientProbe { address: address.to_owned(), access, error }
}

/// Returns the reply to a client's handshake. A [`Session`] would not reveal which node has answered.
fn greet(address: &str, login: &Login) -> io::Result<ClientReply> {
    let stream = connect(address)?;
    stream.set_read_timeout(Some(GREETING_WITHIN))?;
    stream.set_write_timeout(Some(GREETING_WITHIN))?;
    let mut stream = http_client::secure(stream, parts_of(address).0.trim_matches(['[', ']']), login)?;
    let (mut hello, mut received, mut piece) = (Vec::new(), BytesMut::new(), [0; 16 * 1024]);
    Session::<()>::open_as(login, 1, None, concat!("rondo/", env!("CARGO_PKG_VERSION")), &mut hello);
    stream.write_all(&hello)?;
    stream.flush()?;
    loop {
        if let Some(Frame { header, body }) =
            next_frame(&mut received, FRAME_BODY_BYTES_MAX).map_err(io::Error::other)?
        {
            return decode_reply(header, body).map_err(io::Error::other);
        }
        match stream.read(&mut piece) {
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Ok(read) => received.extend_from_slice(&piece[..read]),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Err(io::ErrorKind::TimedOut.into()),
            Err(error) => return Err(error),
        }
    }
}
