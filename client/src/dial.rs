//! Finds out where and as whom to connect, and races the attempts. The handshake is left to [`crate::connection`].

use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::{Arc, Mutex};

use tokio::net::TcpSocket;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use crate::connection::unreachable;
use crate::error::{BadInput, Error};
use crate::limits::{LOOK_UP_SHARED_FOR, LOOK_UP_TIMEOUT, NODE_SILENT_AFTER};
use crate::login::Login;
use crate::mutex::lock;
use crate::race::Race;
use crate::sockets::is_shortage;

/// Replaces an address that may contain a password.
const HIDDEN_ADDRESS: &str = "(an address with a login)";

/// Converts an address that the program has given. Errors show addresses, so one that may have a password is hidden.
pub(crate) fn address_of(given: &str) -> Arc<str> {
    if given.contains(['@', '?']) { HIDDEN_ADDRESS.into() } else { given.into() }
}

type LookUpResult = Result<(Vec<SocketAddr>, Login), Error>;
type PendingLookUp = watch::Receiver<Option<LookUpResult>>;

/// The latest look-up of one address, and when it began. The connections that open together share it and its thread.
#[derive(Debug, Default)]
pub(crate) struct SharedLookUp(Mutex<Option<(Instant, PendingLookUp)>>);

impl SharedLookUp {
    /// Returns the IP addresses of `address`, and the credentials that `login` has at this time.
    pub(crate) async fn run(&self, address: &Arc<str>, login: &Login) -> LookUpResult {
        if **address == *HIDDEN_ADDRESS {
            return Err(unreachable(address, "an address is HOST:PORT; pass the user and the password in a `Login`"));
        }
        if let Some(numeric) = address.parse().ok().filter(|_| !login.can_change()) {
            return Ok((vec![numeric], login.clone()));
        }
        let mut pending = self.join_or_start(address, login).map_err(|error| unreachable(address, error))?;
        match timeout(LOOK_UP_TIMEOUT, pending.wait_for(Option::is_some)).await {
            Ok(found) => (found.ok().and_then(|found| found.clone()))
                .unwrap_or_else(|| Err(unreachable(address, "a callback of the login has panicked"))),
            Err(_) => Err(unreachable(address, "timed out while resolving the name or reading the credentials")),
        }
    }

    /// Resolvers, files and callbacks may block or panic. So they get a thread of their own: the program may have
    /// filled tokio's pool of blocking threads, and the runtime would wait for that pool at its end.
    fn join_or_start(&self, address: &Arc<str>, login: &Login) -> io::Result<PendingLookUp> {
        let mut latest = lock(&self.0);
        if let Some((began_at, pending)) = &*latest
            && began_at.elapsed() < LOOK_UP_SHARED_FOR
            && pending.has_changed().is_ok()
            && pending.borrow().is_none()
        {
            return Ok(pending.clone());
        }
        let ((sender, pending), address, login) = (watch::channel(None), Arc::clone(address), login.clone());
        let find = move || drop(sender.send_replace(Some(look_up(&address, &login))));
        std::thread::Builder::new().name("rondo-look-up".to_owned()).spawn(find)?;
        Ok(latest.insert((Instant::now(), pending)).1.clone())
    }
}

fn look_up(address: &Arc<str>, login: &Login) -> LookUpResult {
    let found = address.to_socket_addrs().and_then(|peers| Ok((peers.collect(), login.current()?)));
    // A resolver without a descriptor reports an unknown name, so the cause needs a test of its own.
    found.map_err(|error| match TcpSocket::new_v4().err().filter(is_shortage) {
        Some(shortage) => Error::out_of_sockets(address, shortage),
        None => unreachable(address, error),
    })
}

/// Returns the first success of `attempts`, or the first error that `is_final`. The next attempt starts as soon as one
/// has failed, or is silent. If all fail, the error is that of the last one, or of the last that was rejected.
pub(crate) async fn first_success<T, F: Future<Output = Result<T, Error>>>(
    attempts: Vec<F>,
    is_final: impl Fn(&Error) -> bool,
) -> Result<T, Error> {
    let (mut attempts, mut race) = (attempts.into_iter().enumerate(), Race::new());
    let mut failure = ((false, 0), Error::BadInput(BadInput::NoAddress));
    loop {
        if let Some((index, attempt)) = attempts.next() {
            race.start(index, attempt);
        } else if race.is_empty() {
            return Err(failure.1);
        }
        match race.next((attempts.len() != 0).then(|| Instant::now() + NODE_SILENT_AFTER)).await {
            Some((index, Err(error))) if !is_final(&error) => {
                let weight = (matches!(error, Error::Rejected { .. }), index);
                if failure.0 <= weight {
                    failure = (weight, error);
                }
            }
            Some((_, result)) => return result,
            None => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::sync::mpsc;

    use super::*;

    #[test]
    async fn connections_that_open_together_share_one_look_up() {
        let ((release, released), calls) = (mpsc::channel::<()>(), Arc::new(AtomicUsize::new(0)));
        let (released, counted) = (Mutex::new(released), Arc::clone(&calls));
        let login = Login::with_password_from("shop", move || {
            let _ = lock(&released).recv();
            Ok(counted.fetch_add(1, Ordering::SeqCst).to_string())
        });
        let (shared, address, began_at) = (SharedLookUp::default(), Arc::from("127.0.0.1:7600"), Instant::now());
        let all = Vec::from_iter((0..192).map(|_| shared.join_or_start(&address, &login).expect("a thread")));
        let threads_max = 1 + began_at.elapsed().div_duration_f64(LOOK_UP_SHARED_FOR) as usize;
        drop(release);
        for mut pending in all {
            pending.wait_for(Option::is_some).await.map(drop).expect("it ends");
        }
        let threads = calls.load(Ordering::SeqCst);
        assert!(threads <= threads_max, "{threads}");
        let (_, later) = shared.run(&address, &login).await.expect("a numeric address");
        assert_eq!(later.user(), Some(("shop", &*threads.to_string())), "a later connection reads the password again");
    }
}
