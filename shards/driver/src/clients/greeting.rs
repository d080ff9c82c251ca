//! Handles a client's first frame (`HELLO`), which determines the connection's protocol version and shard.

use core::net::SocketAddr;

use rondo_protocol::access::{Access, Entrance, Principal};
use rondo_protocol::node::ShardIndex;
use rondo_protocol::wire::hello::{PROTOCOL_VERSION, PROTOCOL_VERSION_MIN, REST_CLIENT_NAME};
use rondo_protocol::wire::{ClientHello, ClientMessage, Decoded, ErrorCode, ErrorReply, Frame, decode_client};

use core::num::NonZeroU16;
use rondo_protocol::ring::VNodeBits;
use rondo_protocol::wire::ShardAliases;

use super::label::ClientProtocol;

/// A client's `HELLO` that was accepted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClientGreeting {
    /// The request id of the `HELLO`, echoed in the reply.
    pub request_id: u32,
    /// The protocol version of the connection.
    pub version: u8,
    /// The shard that the client asks to connect to. `None` means any shard.
    pub wanted_shard: Option<ShardIndex>,
    pub principal: Principal,
    /// True if the client wants to be served only by a primary.
    pub needs_primary: bool,
    /// The name that the client gives itself.
    pub client_name: String,
    pub protocol: ClientProtocol,
    /// The address of the client, which the caller fills in.
    pub from: Option<SocketAddr>,
}

impl ClientGreeting {
    /// The shard that the client asks for, in a node with `shards` shards and a ring with `bits`.
    pub fn shard(&self, bits: VNodeBits, shards: NonZeroU16) -> Option<ShardIndex> {
        let wanted = self.wanted_shard?;
        Some(ShardAliases::of(self.version, bits).map_or(wanted, |aliases| aliases.shard(wanted, shards)))
    }
}

/// Decodes and checks a client's first frame, which must be `HELLO`, and authenticates the client. `entrance` describes
/// how the client connected.
///
/// # Errors
/// If the client is refused, returns the request id and the error to send before closing the connection.
pub fn greet(
    Frame { header, body }: Frame,
    access: &Access,
    entrance: Entrance,
) -> Result<ClientGreeting, (u32, ErrorReply)> {
    let request_id = header.request_id;
    let refuse = |code, message| Err((request_id, ErrorReply { code, ends_connection: true, message }));
    match decode_client(header, body) {
        Ok(Decoded::Message(ClientMessage::Hello(hello))) => match hello.common_version() {
            Some(version) => {
                let login = hello.login.as_ref().map(|login| (login.user.as_str(), login.password.as_str()));
                match access.admit(entrance, login) {
                    Ok(principal) => Ok(ClientGreeting {
                        request_id,
                        version,
                        wanted_shard: hello.wanted_shard,
                        principal,
                        needs_primary: hello.needs_primary,
                        protocol: match entrance.is_local && hello.client_name == REST_CLIENT_NAME {
                            true => ClientProtocol::Http,
                            false => ClientProtocol::Binary,
                        },
                        client_name: hello.client_name,
                        from: None,
                    }),
                    Err(error) => refuse(ErrorCode::Authentication, error.to_string()),
                }
            }
            None => {
                let ClientHello { version_min, version_max, .. } = hello;
                let message = format!(
                    "this node supports protocol versions {PROTOCOL_VERSION_MIN} to {PROTOCOL_VERSION}, but the client \
                     supports {version_min} to {version_max}: upgrade the older of the two"
                );
                refuse(ErrorCode::Version, message)
            }
        },
        Ok(_) => refuse(ErrorCode::HelloExpected, "the first message on a client connection must be HELLO".to_owned()),
        Err(error) => refuse(ErrorReply::of_decode(&error).code, error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::BytesMut;
    use rondo_protocol::wire::next_frame;

    #[test]
    fn the_highest_version_that_both_sides_speak_is_taken() {
        let greeted = |version_min, version_max| {
            let (mut said, mut bytes) = (Vec::new(), BytesMut::new());
            ClientHello { version_min, version_max, ..ClientHello::new("test", None) }.encode(3, &mut said);
            bytes.extend_from_slice(&said);
            let frame = next_frame(&mut bytes, said.len()).expect("valid").expect("whole");
            let entrance = Entrance { is_local: true, is_encrypted: false, is_open: false };
            greet(frame, &Access::default(), entrance).map(|greeting| greeting.version)
        };
        for (client, version) in
            [((1, 1), 1), ((1, 2), 2), ((2, 2), 2), ((1, 3), 3), ((1, 4), 4), ((1, 9), 5), ((5, 9), 5)]
        {
            assert_eq!(greeted(client.0, client.1), Ok(version), "{client:?}");
        }
        for client in [(0, 0), (6, 9), (2, 1)] {
            let (id, error) = greeted(client.0, client.1).expect_err("no common version");
            assert_eq!((id, error.code), (3, ErrorCode::Version), "{client:?}");
            assert!(error.message.contains("versions 1 to 5"), "{}", error.message);
        }
    }
}
