//! TLS for one connection, without I/O of its own. Custom drivers put it between the socket and a
//! [`session`](crate::session).
//!
//! The driver reads from the socket and passes the bytes to [`ClientTls::receive`]. [`ClientTls::send`] writes to the
//! socket.

use std::io::{self, BufRead, ErrorKind, Write};

use rustls::pki_types::ServerName;
use rustls::{CertificateError, ClientConnection};

use crate::limits::WRITE_BYTES_MAX;
use crate::login::Login;

/// The TLS state of a connection that this client has opened.
#[derive(Debug)]
pub struct ClientTls {
    connection: ClientConnection,
}

impl ClientTls {
    /// Creates the TLS state for a connection to `address` (`HOST:PORT`, IPv6 in brackets). The node's certificate must
    /// be valid for that host. Returns `None` if `login` does not use TLS.
    ///
    /// # Errors
    /// The host is neither a name nor an IP address.
    pub fn new(login: &Login, address: &str) -> io::Result<Option<Box<ClientTls>>> {
        let Some(config) = login.tls() else { return Ok(None) };
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
        let name = ServerName::try_from(host.to_owned())
            .map_err(|_| io::Error::new(ErrorKind::InvalidInput, format!("{host:?} is not a valid TLS server name")))?;
        let mut connection = ClientConnection::new(config, name).map_err(io::Error::other)?;
        connection.set_buffer_limit(Some(WRITE_BYTES_MAX));
        Ok(Some(Box::new(ClientTls { connection })))
    }

    /// Decrypts `sealed`, bytes from the socket, and passes the plaintext to `pass_on` in chunks.
    ///
    /// # Errors
    /// A fatal TLS error, such as an invalid certificate or corrupted data. [`explain`] may give advice. A final
    /// [`ClientTls::send`] sends the alert to the node.
    pub fn receive(&mut self, mut sealed: &[u8], mut pass_on: impl FnMut(&[u8])) -> io::Result<()> {
        // Stop when `read_tls` returns 0, which means that the node has closed the TLS session with `close_notify`.
        while !sealed.is_empty() && self.connection.read_tls(&mut sealed)? != 0 {
            self.connection.process_new_packets().map_err(|error| io::Error::new(ErrorKind::InvalidData, error))?;
            let mut reader = self.connection.reader();
            while let Ok(opened @ [_, ..]) = reader.fill_buf() {
                let bytes = opened.len();
                pass_on(opened);
                reader.consume(bytes);
            }
        }
        Ok(())
    }

    /// Encrypts bytes from `out`, removing them, and writes as much as `socket` accepts without blocking. Call it again
    /// when `socket` is writable, until `out` is empty and [`ClientTls::has_unsent`] is false. Also call it after each
    /// [`ClientTls::receive`], which may produce a TLS message.
    ///
    /// # Errors
    /// Any error of `socket` except [`ErrorKind::WouldBlock`].
    pub fn send(&mut self, out: &mut Vec<u8>, socket: &mut dyn Write) -> io::Result<()> {
        loop {
            let taken = self.connection.writer().write(out)?;
            out.drain(..taken);
            if !self.connection.wants_write() {
                return Ok(());
            }
            while self.connection.wants_write() {
                match self.connection.write_tls(socket) {
                    Ok(_) => {}
                    Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                    Err(error) => return Err(error),
                }
            }
        }
    }

    /// True if encrypted bytes are waiting to be written to the socket.
    pub fn has_unsent(&self) -> bool {
        self.connection.wants_write()
    }
}

/// Explains a TLS error caused by the node's configuration, and says how to fix it. Returns `None` if `error` is not a
/// TLS error or may be transient.
pub fn explain(error: &io::Error) -> Option<String> {
    let error = error.get_ref()?.downcast_ref::<rustls::Error>()?;
    let certificate = match error {
        rustls::Error::InvalidCertificate(certificate) => certificate,
        // This error means that the node's very first bytes were not TLS. Corruption later in the stream causes a
        // different error.
        rustls::Error::InvalidMessage(_) => {
            return Some("the node does not support TLS: upgrade the node, or connect without a CA file".to_owned());
        }
        rustls::Error::AlertReceived(alert) => {
            return Some(format!(
                "the node rejected the TLS handshake ({alert:?}): is this the client port (7600 by default)?"
            ));
        }
        _ => return None,
    };
    Some(match certificate {
        CertificateError::NotValidForNameContext { expected, presented } if presented.is_empty() => {
            let kind = if matches!(expected, ServerName::IpAddress(_)) { "IP" } else { "DNS" };
            format!(
                "its certificate has no subjectAltName, and its common name does not count: reissue its tls-cert, \
                 with `openssl req -addext subjectAltName={kind}:{}`",
                expected.to_str()
            )
        }
        CertificateError::NotValidForNameContext { expected, .. } => {
            let host = expected.to_str();
            format!("its certificate is not for {host}: add {host} to http-hosts of the node, or to its tls-cert")
        }
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            "the node's certificate is not signed by the given CA file: `rondo cluster ca` prints the cluster's CA \
             file; if the node sets `tls-cert`, use the CA file of that certificate's issuer"
                .to_owned()
        }
        CertificateError::ExpiredContext { .. } => {
            format!(
                "the node's {certificate}: renew its `tls-cert`; if that is not set, compare the clocks of the node \
                 and this machine"
            )
        }
        CertificateError::NotValidYetContext { .. } => {
            format!("the node's {certificate}: compare the clocks of the node and this machine")
        }
        other => format!("the node's certificate is invalid: {other}"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read;

    use rondo_fake_server::FakeServer;
    use rustls::ServerConnection;

    /// A socket with a send buffer of 10,000 bytes, which returns `WouldBlock` when it is full.
    #[derive(Default)]
    struct SmallSocket(Vec<u8>);

    impl Write for SmallSocket {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            let count = bytes.len().min(10_000 - self.0.len());
            self.0.extend_from_slice(&bytes[..count]);
            if count == 0 { Err(ErrorKind::WouldBlock.into()) } else { Ok(count) }
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn connection() -> (Box<ClientTls>, ServerConnection) {
        let server = FakeServer::start_closed("shop", "secret");
        let login = Login::anonymous().trust_pem(server.ca_file()).expect("a certificate");
        let client = ClientTls::new(&login, "127.0.0.1:7600").expect("an address").expect("it has an authority");
        (client, ServerConnection::new(server.tls().expect("it speaks TLS")).expect("a connection"))
    }

    /// Takes the bytes that the server has ready for the client.
    fn reply(server: &mut ServerConnection) -> Vec<u8> {
        let mut sealed = Vec::new();
        while server.wants_write() {
            server.write_tls(&mut sealed).expect("a vector takes all");
        }
        sealed
    }

    /// Sends all of `out`, and returns what the server reads.
    fn send(client: &mut ClientTls, server: &mut ServerConnection, mut out: Vec<u8>) -> Vec<u8> {
        let (bytes, mut read) = (out.len(), Vec::new());
        while read.len() < bytes {
            let mut socket = SmallSocket::default();
            client.send(&mut out, &mut socket).expect("the socket is well");
            assert!(!socket.0.is_empty(), "{} of {bytes} bytes have arrived, and nothing more comes", read.len());
            let mut sealed = &socket.0[..];
            while !sealed.is_empty() {
                server.read_tls(&mut sealed).expect("it is read at once");
                server.process_new_packets().expect("it is the right key");
                let _ = server.reader().read_to_end(&mut read);
            }
            for byte in reply(server) {
                client.receive(&[byte], |_| panic!("the server has said nothing")).expect("the right server");
            }
        }
        assert!(out.is_empty() && !client.has_unsent());
        read
    }

    #[test]
    fn bytes_arrive_in_order_through_a_socket_without_room() {
        let (mut client, mut server) = connection();
        let long: Vec<u8> = (0..3 * WRITE_BYTES_MAX).map(|place| (place / 7) as u8).collect();
        assert!(send(&mut client, &mut server, long.clone()) == long);
        let mut received = Vec::new();
        for piece in long.chunks(30_000) {
            server.writer().write_all(piece).expect("there is room");
            client.receive(&reply(&mut server), |opened| received.extend_from_slice(opened)).expect("the right key");
        }
        assert!(received == long);
    }

    #[test]
    fn a_port_for_nodes_is_said_to_be_the_wrong_one() {
        let refused = rustls::Error::AlertReceived(rustls::AlertDescription::HandshakeFailure);
        let said = explain(&io::Error::new(ErrorKind::InvalidData, refused)).expect("it will not pass");
        assert!(said.contains("is this the client port"), "{said}");
        assert_eq!(explain(&ErrorKind::ConnectionReset.into()), None);
    }

    #[test]
    fn bytes_that_were_changed_on_the_way_are_not_passed_on() {
        let (mut client, mut server) = connection();
        send(&mut client, &mut server, b"hello".to_vec());
        server.writer().write_all(b"welcome").expect("there is room");
        let mut sealed = reply(&mut server);
        *sealed.last_mut().expect("some bytes") ^= 1;
        client.receive(&sealed, |_| panic!("they are not those of the server")).expect_err("changed");
    }
}
