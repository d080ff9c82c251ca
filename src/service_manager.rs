//! Reports the state of the node to the service manager (`Type=notify` of systemd).

use std::ffi::OsStr;
use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::limits::STOP_AFTER_DRAIN_MAX;

/// Sends `state` to the service manager (systemd). Returns false if sending failed and may be retried. A failure only
/// causes a warning, because the node works regardless.
///
/// The node sends `READY=1` when it is serving. It also reports readiness while waiting for other nodes, because their
/// startup may depend on it.
pub(crate) fn notify(state: &str) -> bool {
    static HAS_FAILED: AtomicBool = AtomicBool::new(false);
    let Some(place) = std::env::var_os("NOTIFY_SOCKET").filter(|place| !place.is_empty()) else { return true };
    let told = send(&place, state);
    if let Err(error) = &told
        && !HAS_FAILED.swap(true, Ordering::Relaxed)
    {
        tracing::warn!(%error, ?place, "cannot send the node's status to the service manager");
    }
    told.is_ok()
}

/// Reports a graceful shutdown that takes up to `serving` until the shards stop. systemd extends its stop timeout if
/// that is too short.
pub(crate) fn notify_stop(serving: Duration) {
    notify(&format!("STOPPING=1\nEXTEND_TIMEOUT_USEC={}", (serving + STOP_AFTER_DRAIN_MAX).as_micros()));
}

fn send(place: &OsStr, state: &str) -> io::Result<()> {
    let address = match place.as_bytes() {
        [b'@', name @ ..] => SocketAddr::from_abstract_name(name)?,
        _ => SocketAddr::from_pathname(place)?,
    };
    UnixDatagram::unbound()?.send_to_addr(state.as_bytes(), &address).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_listens_at_a_path_or_at_a_name_of_the_kernel_s() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("notify");
        let name = format!("rondo-test-{}", std::process::id());
        let abstract_name = SocketAddr::from_abstract_name(&name).expect("short enough");
        let sockets = [
            (path.clone().into_os_string(), UnixDatagram::bind(&path)),
            (format!("@{name}").into(), UnixDatagram::bind_addr(&abstract_name)),
        ];
        for (place, socket) in sockets {
            send(&place, "READY=1").expect("somebody listens");
            let mut heard = [0; 16];
            let length = socket.expect("it is free").recv(&mut heard).expect("it was sent");
            assert_eq!(&heard[..length], b"READY=1");
        }
    }
}
