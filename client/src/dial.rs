//! Finds out where and as whom to connect, and races the attempts. The handshake is left to [`crate::connection`].

use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::Arc;

use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use crate::error::{BadInput, Error};
use crate::limits::{LOOK_UP_TIMEOUT, NODE_SILENT_AFTER};
use crate::login::Login;
use crate::race::Race;

/// Replaces an address that may contain a password.
const HIDDEN_ADDRESS: &str = "(an address with a login)";

/// Converts an address that the program has given. Errors show addresses, so one that may have a password is hidden.
pub(crate) fn address_of(given: &str) -> Arc<str> {
    if given.contains(['@', '?']) { HIDDEN_ADDRESS.into() } else { given.into() }
}

/// Returns the IP addresses of `address`, and the credentials that `login` has at this time.
///
/// Resolvers, files and callbacks may block or panic. So they get a thread of their own: the program may have filled
/// tokio's pool of blocking threads, and the runtime would wait for that pool at its end.
pub(crate) async fn look_up(address: &Arc<str>, login: &Login) -> io::Result<(Vec<SocketAddr>, Login)> {
    if **address == *HIDDEN_ADDRESS {
        return Err(io::Error::other("an address is HOST:PORT; pass the user and the password in a `Login`"));
    }
    if let Some(numeric) = address.parse().ok().filter(|_| !login.can_change()) {
        return Ok((vec![numeric], login.clone()));
    }
    let ((sender, found), address, login) = (oneshot::channel(), Arc::clone(address), login.clone());
    let find = move || Ok((address.to_socket_addrs()?.collect(), login.current()?));
    std::thread::Builder::new().name("rondo-look-up".to_owned()).spawn(move || drop(sender.send(find())))?;
    match timeout(LOOK_UP_TIMEOUT, found).await {
        Ok(Ok(found)) => found,
        Ok(Err(_)) => Err(io::Error::other("a callback of the login has panicked")),
        Err(_) => Err(io::Error::other("timed out while resolving the name or reading the credentials")),
    }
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
