//! Asks the standbys of a primary whether they have taken over ([`rondo_protocol::standby::takeover`]).

use std::io;

use bytes::{Bytes, BytesMut};
use rondo_protocol::standby::takeover::TAKEOVER_QUERY;
use rondo_protocol::wire::hello::HELLO_BODY_BYTES_MAX;
use rondo_protocol::wire::{Opcode, begin_frame, next_frame};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::limits::LINK_CONNECT_WITHIN;

/// The body of the reply of the node at `address`. `None` if there is none in time.
pub(super) async fn ask(address: String) -> Option<Bytes> {
    tokio::time::timeout(LINK_CONNECT_WITHIN, exchange(&address)).await.ok()?.ok()
}

async fn exchange(address: &str) -> io::Result<Bytes> {
    let mut query = Vec::new();
    let frame = begin_frame(&mut query, Opcode::Standby, 1);
    query.extend(TAKEOVER_QUERY);
    frame.finish(&mut query);
    let mut stream = TcpStream::connect(address).await?;
    stream.write_all(&query).await?;
    let mut received = BytesMut::new();
    loop {
        // A node of 0.4.0 replies with an error, whose body is no proof.
        if let Some(reply) = next_frame(&mut received, HELLO_BODY_BYTES_MAX).map_err(io::Error::other)? {
            return Ok(reply.body);
        }
        if stream.read_buf(&mut received).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
}
