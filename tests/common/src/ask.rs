//! Single HTTP requests, and polling for conditions.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use ureq::Agent;
use ureq::config::AutoHeaderValue;
use ureq::http::Request;

use crate::launcher::wait_until;

/// The timeout for anything that a test expects to happen soon. It is generous, because many tests share two cores.
pub const SOON: Duration = Duration::from_secs(90);

/// The shortest and the longest pause between two polls of a condition.
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// Polls `condition` for at most [`SOON`]. Returns whether it became true.
///
/// Many conditions start a program, which takes CPU time from the nodes that they wait for. So the pause is a tenth of
/// the time waited so far.
pub fn eventually(mut condition: impl FnMut() -> bool) -> bool {
    let began = Instant::now();
    wait_until(SOON, Duration::ZERO, || {
        let is_met = condition();
        if !is_met {
            std::thread::park_timeout((began.elapsed() / 10).clamp(PAUSE_MIN, PAUSE_MAX));
        }
        is_met
    })
}

/// Sends a GET and returns the status and the body, or `None` if there is no response.
pub fn http_get(server: SocketAddr, path: &str) -> Option<(u16, String)> {
    http(server, &format!("GET {path}"), "host: localhost\r\n", "")
}

/// Sends `request`, a method and a path. `headers` are lines that end in `\r\n`. Returns the status and the body, or
/// `None` if there is no response.
pub fn http(server: SocketAddr, request: &str, headers: &str, body: &str) -> Option<(u16, String)> {
    http_within(Duration::from_secs(10), server, request, headers, body)
}

/// Like [`http`], with another timeout.
pub fn http_within(
    timeout: Duration,
    server: SocketAddr,
    request: &str,
    headers: &str,
    body: &str,
) -> Option<(u16, String)> {
    let (method, path) = request.split_once(' ').expect("a method and a path");
    let mut request = Request::builder().method(method).uri(format!("http://{server}{path}"));
    for (name, value) in headers.lines().map(|line| line.split_once(':').expect("a header")) {
        request = request.header(name, value.trim());
    }
    let config = Agent::config_builder()
        .proxy(None)
        .http_status_as_error(false)
        .max_redirects(0)
        .accept(AutoHeaderValue::None)
        .timeout_global(Some(timeout));
    let request = request.body(body).expect("the request is valid");
    let mut response = config.build().new_agent().run(request).ok()?;
    let body = response.body_mut().with_config().limit(u64::MAX).read_to_string().ok()?;
    Some((response.status().as_u16(), body))
}
