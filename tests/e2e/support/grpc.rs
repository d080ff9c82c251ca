//! A gRPC client on plain HTTP/2, which can also send requests that generated clients cannot.

use std::net::SocketAddr;

use axum::http::{HeaderMap, Request};
use bytes::Bytes;
use h2::SendStream;
use h2::client::{ResponseFuture, SendRequest};
use prost::Message;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tonic::{Code, Status};

pub mod messages {
    #![allow(dead_code, reason = "some test programs use only some messages")]
    include!("../../../src/api/grpc/generated/rondo.v1.rs");
}

/// One gRPC connection.
#[derive(Clone)]
pub struct Grpc {
    sender: SendRequest<Bytes>,
    /// The headers sent with every call.
    pub headers: HeaderMap,
}

/// The result of a call.
#[derive(Debug)]
pub struct Ended {
    pub status: Status,
    /// The response messages, including their length prefixes.
    pub messages: Vec<u8>,
    /// True if the status arrived in the response headers (a trailers-only response), so a client may retry the call.
    pub is_trailers_only: bool,
}

impl Grpc {
    pub async fn connect(server: SocketAddr) -> Grpc {
        let stream = TcpStream::connect(server).await.expect("the port is open");
        stream.set_nodelay(true).expect("the socket takes an option");
        Grpc::over(stream).await
    }

    pub async fn over(stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static) -> Grpc {
        let mut builder = h2::client::Builder::new();
        builder.initial_window_size(16 << 20).initial_connection_window_size(64 << 20);
        let (sender, connection) = builder.handshake(stream).await.expect("it speaks HTTP/2");
        tokio::spawn(connection);
        let headers = [("content-type", "application/grpc"), ("grpc-timeout", "60S")];
        let headers = headers.map(|(name, value)| (name.parse().expect("a name"), value.parse().expect("a value")));
        Grpc { sender, headers: HeaderMap::from_iter(headers) }
    }

    /// Sends the headers of a call.
    pub async fn begin(&self, path: &str) -> (ResponseFuture, SendStream<Bytes>) {
        let mut request = Request::post(format!("http://localhost/{path}")).body(()).expect("a request");
        *request.headers_mut() = self.headers.clone();
        let mut sender = self.sender.clone().ready().await.expect("the connection is open");
        sender.send_request(request, false).expect("the connection is open")
    }

    pub async fn call_with(&self, path: &str, body: impl Into<Bytes>) -> Ended {
        let (response, mut stream) = self.begin(path).await;
        stream.send_data(body.into(), true).expect("the stream is open");
        end_of(response).await
    }

    /// Calls a method of `rondo.v1.KV`.
    pub async fn call(&self, method: &str, message: &impl Message) -> Ended {
        self.call_with(&format!("rondo.v1.KV/{method}"), framed(&message.encode_to_vec())).await
    }
}

impl Ended {
    /// Asserts that the call succeeded, and decodes its single response message.
    pub fn reply<M: Message + Default>(&self) -> M {
        assert_eq!(self.status.code(), Code::Ok, "{}", self.status);
        assert_eq!(self.messages[..5], framed(&self.messages[5..])[..5]);
        M::decode(&self.messages[5..]).expect("a message of this type")
    }
}

pub fn framed(message: &[u8]) -> Vec<u8> {
    [&[0][..], &(message.len() as u32).to_be_bytes(), message].concat()
}

/// Reads the whole response.
pub async fn end_of(response: ResponseFuture) -> Ended {
    let (head, mut body) = response.await.expect("an answer").into_parts();
    if let Some(status) = Status::from_header_map(&head.headers) {
        assert!(body.is_end_stream(), "the headers with a status end the call");
        return Ended { status, messages: Vec::new(), is_trailers_only: true };
    }
    let mut messages = Vec::new();
    while let Some(data) = body.data().await {
        let data = data.expect("the stream stays open");
        body.flow_control().release_capacity(data.len()).expect("they were received");
        messages.extend_from_slice(&data);
    }
    let trailers = body.trailers().await.expect("the stream stays open").expect("there are trailers");
    Ended { status: Status::from_header_map(&trailers).expect("a status"), messages, is_trailers_only: false }
}
