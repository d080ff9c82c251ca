//! The connection to a Redis or Valkey server that `rondo import` reads or `rondo export` writes.

use redis::{Connection, ConnectionAddr, IntoConnectionInfo, RedisError};

use super::transfer::bad_input;
use super::{Exit, Failure};
use crate::limits::REDIS_SERVER_WITHIN;

pub(super) struct RedisServer {
    pub(super) connection: Connection,
    pub(super) database: i64,
    /// The server's URL without user name and password.
    pub(super) name: String,
}

pub(super) fn is_redis_url(text: &str) -> bool {
    let scheme = text.split_once("://").map(|(scheme, _)| scheme.to_ascii_lowercase());
    matches!(scheme.as_deref(), Some("redis" | "rediss" | "valkey" | "valkeys"))
}

impl RedisServer {
    /// Connects and logs in. If the URL has no password, `REDISCLI_AUTH` is used, as by `redis-cli`.
    pub(super) fn connect(url: &str) -> Result<RedisServer, Failure> {
        // Error messages show the expected form instead of the URL, which may contain a password.
        let form = "expected redis://[USER:PASSWORD@]HOST[:PORT][/DATABASE], or rediss://… for TLS";
        let mut info = url.into_connection_info().map_err(|_| bad_input(format!("the URL is not valid: {form}")))?;
        let settings = info.redis_settings().clone();
        let database = settings.db();
        if let (None, Ok(password)) = (settings.password(), std::env::var("REDISCLI_AUTH")) {
            info = info.set_redis_settings(settings.set_password(password));
        }
        let scheme = if matches!(info.addr(), ConnectionAddr::TcpTls { .. }) { "rediss" } else { "redis" };
        let name = format!("{scheme}://{}/{database}", info.addr());
        let connect = || {
            let connection = redis::Client::open(info)?.get_connection_with_timeout(REDIS_SERVER_WITHIN)?;
            connection.set_read_timeout(Some(REDIS_SERVER_WITHIN))?;
            connection.set_write_timeout(Some(REDIS_SERVER_WITHIN)).map(|()| connection)
        };
        let connection = connect().map_err(|error| failure(&name, &error))?;
        let mut server = RedisServer { connection, database, name };
        server.query::<()>(redis::pipe().cmd("PING").ignore())?;
        Ok(server)
    }

    /// Sends a pipeline of Redis commands, and returns the replies.
    pub(super) fn query<T: redis::FromRedisValue>(&mut self, pipeline: &redis::Pipeline) -> Result<T, Failure> {
        pipeline.query(&mut self.connection).map_err(|error| failure(&self.name, &error))
    }
}

fn failure(name: &str, error: &RedisError) -> Failure {
    let text = error.to_string();
    let needs_login = error.kind() == redis::ErrorKind::AuthenticationFailed || text.contains("NOAUTH");
    let remedy = if needs_login { "; put USER:PASSWORD@ into the URL, or set REDISCLI_AUTH" } else { "" };
    Failure::new(Exit::Refused, format!("{name}: {text}{remedy}"))
}
