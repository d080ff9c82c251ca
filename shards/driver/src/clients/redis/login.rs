//! Access control for Redis clients. A client's address is checked when it connects, and its credentials when it logs
//! in.

use core::net::SocketAddr;

use rondo_protocol::access::{Access, Entrance, LoginError, Principal, is_same_machine};
use rondo_redis::CommandError;

use super::{RedisClient, texts};
use crate::clients::RedisLogin;

/// A client that has connected to the port for Redis clients.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RedisGreeting {
    pub from: SocketAddr,
    /// The local address that the client has connected to.
    pub to: SocketAddr,
    /// True if the client must log in before any other command.
    pub needs_login: bool,
}

impl RedisGreeting {
    /// Describes a new Redis connection and determines whether it needs a login. `is_open` is true if the node allows
    /// remote clients without a login; see [`Entrance::is_open`].
    pub fn new(from: SocketAddr, to: SocketAddr, access: &Access, is_open: bool) -> RedisGreeting {
        let entrance = Entrance { is_local: is_same_machine(to.ip(), from.ip()), is_encrypted: false, is_open };
        RedisGreeting { from, to, needs_login: access.admit(entrance, None).is_err() }
    }
}

/// Details of a refused login, for logging.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RefusedLogin {
    /// The client's address; `None` if it has disconnected.
    pub from: Option<SocketAddr>,
    pub why: String,
}

impl RefusedLogin {
    pub(in crate::clients) const GONE: RefusedLogin = RefusedLogin { from: None, why: String::new() };
}

impl RedisClient<'_> {
    /// Checks a login and replies to it. All earlier commands must have been answered.
    pub(in crate::clients) fn log_in(
        &mut self,
        (login, hello): RedisLogin,
        is_encrypted: bool,
        access: &Access,
    ) -> Result<Principal, RefusedLogin> {
        let redis = &mut *self.state;
        let from = Some(redis.session.facts().from);
        let is_local = is_same_machine(redis.session.facts().to.ip(), redis.session.facts().from.ip());
        let entrance = Entrance { is_local, is_encrypted, is_open: false };
        let admitted = match access.admit(entrance, Some((&login.user, &login.password))) {
            // Behave like a Redis server without a password, which accepts any password for its `default` user.
            Err(LoginError::Wrong)
                if access.users.is_empty() && !redis.session.needs_login() && login.user == "default" =>
            {
                if hello.is_some() { Ok(Principal::Anonymous) } else { Err(texts::NO_PASSWORD.to_owned()) }
            }
            Err(LoginError::Wrong) => Err(CommandError::WRONG_LOGIN.to_string()),
            Err(error @ (LoginError::Exposed | LoginError::Needed)) => Err(format!("WRONGPASS {error}")),
            Ok(principal) => Ok(principal),
        };
        let mut reply = Vec::new();
        match &admitted {
            Ok(principal) => {
                redis.input.parser.restrict(false);
                redis.session.log_in(hello, &self.shared.node, &mut reply);
                let user = if let Principal::User(id) = principal { access.user_of(*id) } else { None };
                redis.session.set_user(user.map(|user| user.name.as_str().into()));
                self.connections.set_principal(redis.client, *principal);
            }
            Err(error) => texts::append_error(error, &mut reply),
        }
        self.reply(|out| out.encoded(&reply));
        admitted.map_err(|why| RefusedLogin { from, why })
    }
}
