//! A blocking client that sends exactly the bytes that a test gives it.

use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use rondo_protocol::limits::FRAME_BODY_BYTES_MAX;
use rondo_protocol::node::ShardIndex;
use rondo_protocol::ring::ObjectKey;
use rondo_protocol::wire::client_message::encode_ping;
use rondo_protocol::wire::hello::HelloLogin;
use rondo_protocol::wire::request::{DataRequest, RequestOptions};
use rondo_protocol::wire::{
    BatchKind, ClientHello, ClientReply, DataAnswer, ErrorReply, Frame, ServerHello, decode_reply, encode_batch,
    encode_data, next_frame,
};

/// Longest wait for a reply, far above what one takes: it is reached only when something hangs.
const REPLY_WITHIN: Duration = Duration::from_secs(60);

pub struct RawClient {
    pub stream: TcpStream,
    buffer: BytesMut,
    next_id: u32,
}

impl RawClient {
    /// Opens a connection without sending the HELLO handshake.
    pub fn silent(server: SocketAddr) -> RawClient {
        let stream = TcpStream::connect(server).expect("the node accepts");
        stream.set_read_timeout(Some(REPLY_WITHIN)).expect("a timeout can be set");
        stream.set_write_timeout(Some(REPLY_WITHIN)).expect("a timeout can be set");
        stream.set_nodelay(true).expect("the socket takes an option");
        RawClient { stream, buffer: BytesMut::new(), next_id: 1 }
    }

    /// Connects to the shard `wanted`. Also returns the node's reply to HELLO.
    pub fn hello(server: SocketAddr, wanted: Option<u16>) -> (RawClient, ServerHello) {
        RawClient::open(server, &ClientHello::new("test", wanted.map(ShardIndex))).expect("nobody needs a login")
    }

    /// Connects and logs in as the user `name`, using the name as the password.
    pub fn user(server: SocketAddr, name: &str) -> RawClient {
        let login = HelloLogin { user: name.to_owned(), password: name.to_owned() };
        RawClient::open(server, &ClientHello { login: Some(login), ..ClientHello::new("test", None) })
            .expect("the user is let in")
            .0
    }

    /// Connects with this HELLO. Returns the client and the node's reply, or the error if the node refuses.
    pub fn open(server: SocketAddr, hello: &ClientHello) -> Result<(RawClient, ServerHello), ErrorReply> {
        let mut client = RawClient::silent(server);
        let mut out = Vec::new();
        hello.encode(0, &mut out);
        client.send(&out);
        match client.reply() {
            Some((0, ClientReply::Hello(hello))) => Ok((client, *hello)),
            Some((0, ClientReply::Error(error))) => Err(error),
            other => panic!("no answer to HELLO but {other:?}"),
        }
    }

    pub fn greeted(server: SocketAddr) -> RawClient {
        RawClient::hello(server, None).0
    }

    /// Sends bytes. Ignores errors, because the node may already have closed the connection.
    pub fn send(&mut self, bytes: &[u8]) {
        let _ = self.stream.write_all(bytes);
    }

    /// The next reply and the id of its request, or `None` if the node closed the connection.
    pub fn reply(&mut self) -> Option<(u32, ClientReply)> {
        let Frame { header, body } = self.frame()?;
        Some((header.request_id, decode_reply(header, body).expect("the node's replies are valid")))
    }

    /// Like [`RawClient::reply`], without decoding the body.
    pub fn frame(&mut self) -> Option<Frame> {
        let mut piece = [0; 16 * 1024];
        loop {
            let frame = next_frame(&mut self.buffer, FRAME_BODY_BYTES_MAX).expect("the node's frames are whole");
            if frame.is_some() {
                return frame;
            }
            match self.stream.read(&mut piece) {
                Ok(0) => return None,
                Ok(count) => self.buffer.extend_from_slice(&piece[..count]),
                Err(error) if error.kind() == ErrorKind::Interrupted => {} // A machine that was suspended for a moment.
                Err(error) if error.kind() == ErrorKind::ConnectionReset => return None,
                Err(error) => panic!("the node neither answers nor closes: {error}"),
            }
        }
    }

    /// Sends a request and returns its id.
    pub fn send_request(&mut self, request: &DataRequest) -> u32 {
        let id = self.take_id();
        self.send(&frame(id, request));
        id
    }

    /// Sends a request and waits for its answer.
    pub fn ask(&mut self, request: &DataRequest) -> DataAnswer {
        let id = self.send_request(request);
        match self.reply() {
            Some((answered, ClientReply::Data(answer))) if answered == id => answer,
            other => panic!("no answer but {other:?}"),
        }
    }

    pub fn ask_batch(&mut self, kind: BatchKind, items: &[DataRequest]) -> Vec<DataAnswer> {
        let mut out = Vec::new();
        let id = self.take_id();
        encode_batch(id, kind, &RequestOptions::default(), items, &mut out).expect("it fits a frame");
        self.send(&out);
        match self.reply() {
            Some((answered, ClientReply::Batch(answers))) if answered == id => answers,
            other => panic!("no answer but {other:?}"),
        }
    }

    /// True if the node still answers on this connection.
    pub fn is_alive(&mut self) -> bool {
        let mut out = Vec::new();
        let id = self.take_id();
        encode_ping(id, b"there?", &mut out);
        self.send(&out);
        matches!(self.reply(), Some((answered, ClientReply::Pong { echo, .. })) if answered == id && &echo[..] == b"there?")
    }

    /// True if the node closes the connection without another frame, or after an `Error` reply.
    pub fn is_ended(&mut self) -> bool {
        match self.reply() {
            None => true,
            Some((_, ClientReply::Error(_))) => self.reply().is_none(),
            Some(_) => false,
        }
    }

    fn take_id(&mut self) -> u32 {
        self.next_id += 1;
        self.next_id - 1
    }
}

/// A key in the `default` keyspace.
pub fn key_of(name: &str) -> ObjectKey {
    ObjectKey::new(b"default", name.as_bytes()).expect("the key is valid")
}

pub fn get(name: &str) -> DataRequest {
    DataRequest::Get { key: key_of(name), options: RequestOptions::default() }
}

pub fn put(name: &str, value: &[u8]) -> DataRequest {
    let (context, value) = (Bytes::new(), Bytes::copy_from_slice(value));
    DataRequest::Put { key: key_of(name), options: RequestOptions::default(), context, value }
}

pub fn delete(name: &str) -> DataRequest {
    DataRequest::Delete { key: key_of(name), options: RequestOptions::default(), context: Bytes::new() }
}

/// Encodes `request` as a frame with the request id `id`.
pub fn frame(id: u32, request: &DataRequest) -> Vec<u8> {
    let mut out = Vec::new();
    encode_data(id, request.options(), request, &mut out).expect("the request is within bounds");
    out
}

/// The first value of an answer.
pub fn value_of(answer: &DataAnswer) -> Option<&[u8]> {
    match answer {
        DataAnswer::Found { values, .. } => values.first().map(|value| &value[..]),
        DataAnswer::NotFound { .. }
        | DataAnswer::Stored { .. }
        | DataAnswer::Changed { .. }
        | DataAnswer::Conflict { .. }
        | DataAnswer::Refused { .. }
        | DataAnswer::Unknown { .. } => None,
    }
}
