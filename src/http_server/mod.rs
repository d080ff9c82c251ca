//! The listeners of the HTTP ports: which requests they admit, how many connections they allow, and for how long.
//!
//! A web page can point its own host name at this machine, and then send requests from the user's browser (DNS
//! rebinding). Such requests are detected by their `Host` header. Cross-origin requests are detected by `Origin` and
//! `Sec-Fetch-Site`.
//!
//! Handling the admitted requests is left to each port.

mod activity;
mod audit;
mod connections;
mod entrance;
mod open_connections;
mod overload;
mod traffic;
mod turns;

use std::io;
use std::net::{IpAddr, TcpListener};
use std::time::Duration;

use axum::http::request::Parts;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use rondo_protocol::cluster::pending_connections::PendingLimits;
use rondo_shards::notice_vanished_peers;
use tokio::runtime::Runtime;

use crate::limits::HTTP_BACKLOG;
pub(crate) use audit::{log_command, log_own_command};
pub(crate) use connections::{HangUp, Listener, WeakHangUp, serve};
#[cfg(test)]
pub(crate) use entrance::tests as entrance_tests;
pub(crate) use entrance::{Arrival, Caller, HttpEntrance, LOGIN_SCHEME, credentials, status_of};
pub(crate) use turns::{NewWork, Turns};

/// The limits of one port.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ListenerLimits {
    /// The limit on open connections, including idle ones. Evicted connections that are still sending their last
    /// response do not count towards it. They have a separate limit of the same size.
    pub(crate) pending_connections: PendingLimits,
    /// True if a connection may be evicted although it has a request in progress.
    pub(crate) evicts_busy: bool,
    /// True if the first request of a connection is dropped when its client has already closed its side.
    pub(crate) skips_departed: bool,
    /// The time allowed for receiving a request's headers, measured from the start of the connection or from its
    /// previous response.
    pub(crate) head_within: Duration,
    /// The maximum size of a request's head (request line and headers), in bytes.
    pub(crate) head_bytes_max: usize,
    /// The HTTP/2 flow-control window: the body bytes that a client may send before they are read.
    pub(crate) window_bytes: u32,
    /// The maximum number of concurrent requests on one HTTP/2 connection.
    pub(crate) streams_max: u32,
}

/// The host names that are accepted in a request's `Host` header, in addition to IP addresses and `localhost`.
#[derive(Clone, Debug)]
pub(crate) struct OwnNames(pub(crate) Vec<String>);

impl OwnNames {
    /// Rejects requests that a third-party web page sends through a user's browser. The error holds the HTTP status and
    /// the reason.
    pub(crate) fn admit(&self, request: &Parts) -> Result<(), (StatusCode, &'static str)> {
        // Browsers always send `Host`, or `:authority` in HTTP/2.
        let host = request.headers.get(header::HOST).map(HeaderValue::as_bytes);
        let host = host.or_else(|| request.uri.authority().map(|authority| authority.as_str().as_bytes()));
        if host.is_some_and(|host| !str::from_utf8(host).is_ok_and(|host| self.is_ours(host))) {
            let text = "unknown Host header: use an IP address, localhost, or a name listed in http-hosts";
            return Err((StatusCode::MISDIRECTED_REQUEST, text));
        }
        // Prevent cross-site request forgery: any web page in a local browser can send requests to loopback. Browsers
        // add an `Origin` header to state-changing requests, so refuse those that have one.
        let changes_something = !request.method.is_safe();
        if changes_something && request.headers.contains_key(header::ORIGIN) || is_of_another_page(&request.headers) {
            return Err((StatusCode::FORBIDDEN, "requests from web pages are not accepted on this port"));
        }
        Ok(())
    }

    fn is_ours(&self, host: &str) -> bool {
        let Ok(authority) = host.parse::<Authority>() else { return false };
        // A trailing dot marks a fully qualified name.
        let host = authority.host().trim_matches(['[', ']']).trim_end_matches('.');
        let is_host = |name: &str| host.eq_ignore_ascii_case(name);
        host.parse::<IpAddr>().is_ok() || is_host("localhost") || self.0.iter().any(|name| is_host(name))
    }
}

/// True if the request is a cross-origin request from a web page. Navigation, such as following a link, does not count.
fn is_of_another_page(headers: &HeaderMap) -> bool {
    let says = |name: &str, words: &[&str]| {
        headers.get(name).is_some_and(|value| words.iter().any(|word| value.as_bytes() == word.as_bytes()))
    };
    says("sec-fetch-site", &["cross-site", "same-site"]) && !says("sec-fetch-mode", &["navigate"])
}

/// Creates a single-threaded Tokio runtime, and registers the listeners with it. Sets each listener's backlog to
/// [`HTTP_BACKLOG`].
pub(crate) fn open(listeners: Vec<TcpListener>) -> io::Result<(Runtime, Vec<Listener>)> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let entered = runtime.enter();
    let open = |listener: TcpListener| {
        // Enlarge the listen backlog: a burst of connections would fill the standard library's default while the port's
        // thread is busy.
        rustix::net::listen(&listener, HTTP_BACKLOG)?;
        notice_vanished_peers(&listener)?;
        listener.set_nonblocking(true)?;
        tokio::net::TcpListener::from_std(listener).map(Listener::Tcp)
    };
    let listeners = listeners.into_iter().map(open).collect::<io::Result<_>>()?;
    drop(entered);
    Ok((runtime, listeners))
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::Request;

    #[test]
    fn addresses_and_listed_names_are_ours_and_others_are_not() {
        let names = OwnNames(vec!["rondo-0.rondo.svc".to_owned()]);
        for host in [
            "127.0.0.1",
            "10.0.0.1:7602",
            "[::1]:7602",
            "LocalHost:7602",
            "rondo-0.RONDO.svc:7602",
            "rondo-0.rondo.svc.",
        ] {
            assert!(names.is_ours(host), "{host}");
        }
        for host in ["evil.example", "evil.example:7602", "localhost.evil.example", "127.0.0.1.evil.example", "", "a b"]
        {
            assert!(!names.is_ours(host), "{host}");
        }
    }

    #[test]
    fn what_pages_of_others_send_is_turned_away_and_links_are_followed() {
        let status = |method: &str, headers: &[(&str, &str)]| {
            let request = Request::builder().method(method).uri("/");
            let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
            let (parts, ()) = request.body(()).expect("a request").into_parts();
            OwnNames(Vec::new()).admit(&parts).err().map(|(status, _)| status.as_u16())
        };
        assert_eq!(status("GET", &[("host", "localhost")]), None);
        assert_eq!(status("GET", &[("host", "evil.example")]), Some(421));
        assert_eq!(status("PUT", &[("origin", "https://evil.example")]), Some(403));
        assert_eq!(status("GET", &[("sec-fetch-site", "cross-site"), ("sec-fetch-mode", "no-cors")]), Some(403));
        assert_eq!(status("GET", &[("sec-fetch-site", "cross-site"), ("sec-fetch-mode", "navigate")]), None);
        assert_eq!(status("GET", &[("sec-fetch-site", "same-origin"), ("sec-fetch-mode", "cors")]), None);
    }
}
