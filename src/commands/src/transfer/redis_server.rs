//! The connection to a Redis or Valkey server that `rondo import` reads or `rondo export` writes.

use redis::{Cmd, Connection, ConnectionAddr, ConnectionInfo, IntoConnectionInfo, Pipeline, RedisError, Value};
use rondo_common::exit::{Exit, Failure};
use tokio_rustls::rustls::crypto::aws_lc_rs;

use super::bad_input;
use crate::limits::REDIS_SERVER_WITHIN;

pub(crate) struct RedisServer {
    connection: Connection,
    info: ConnectionInfo,
    pub(crate) database: i64,
    /// The server's URL without user name and password.
    pub(crate) name: String,
}

pub(crate) fn is_redis_url(text: &str) -> bool {
    let scheme = text.split_once("://").map(|(scheme, _)| scheme.to_ascii_lowercase());
    matches!(scheme.as_deref(), Some("redis" | "rediss" | "valkey" | "valkeys"))
}

impl RedisServer {
    /// Connects and logs in. If the URL has no password, `REDISCLI_AUTH` is used, as by `redis-cli`.
    pub(crate) fn connect(url: &str) -> Result<RedisServer, Failure> {
        // Error messages show the expected form instead of the URL, which may contain a password.
        let form = "expected redis://[USER:PASSWORD@]HOST[:PORT][/DATABASE], or rediss://… for TLS";
        let mut info = url.into_connection_info().map_err(|_| bad_input(format!("the URL is not valid: {form}")))?;
        let settings = info.redis_settings().clone();
        if let (None, Ok(password)) = (settings.password(), std::env::var("REDISCLI_AUTH")) {
            info = info.set_redis_settings(settings.set_password(password));
        }
        // The `redis` crate panics without a default provider for TLS. An error means that there is one.
        let _ = aws_lc_rs::default_provider().install_default();
        RedisServer::open(info)
    }

    /// Connects to another node of the same cluster, with the same login and TLS settings.
    pub(crate) fn connect_peer(&self, peer_host: &str, peer_port: u16) -> Result<RedisServer, Failure> {
        let mut address = self.info.addr().clone();
        if let ConnectionAddr::Tcp(host, port) | ConnectionAddr::TcpTls { host, port, .. } = &mut address {
            (*host, *port) = (peer_host.to_owned(), peer_port);
        }
        RedisServer::open(self.info.clone().set_addr(address))
    }

    pub(crate) fn reconnect(&self) -> Result<RedisServer, Failure> {
        RedisServer::open(self.info.clone())
    }

    fn open(info: ConnectionInfo) -> Result<RedisServer, Failure> {
        let database = info.redis_settings().db();
        let scheme = if matches!(info.addr(), ConnectionAddr::TcpTls { .. }) { "rediss" } else { "redis" };
        let name = format!("{scheme}://{}/{database}", info.addr());
        let connect = || {
            let connection = redis::Client::open(info.clone())?.get_connection_with_timeout(REDIS_SERVER_WITHIN)?;
            connection.set_read_timeout(Some(REDIS_SERVER_WITHIN))?;
            connection.set_write_timeout(Some(REDIS_SERVER_WITHIN)).map(|()| connection)
        };
        let connection = connect().map_err(|error| failure(&name, &error))?;
        let mut server = RedisServer { connection, info, database, name };
        // A user without the right to `PING` is logged in, too.
        match server.ask(&redis::cmd("PING"))? {
            Value::ServerError(error) if error.code() != "NOPERM" => Err(failure(&server.name, &error.into())),
            _ => Ok(server),
        }
    }

    pub(crate) fn host(&self) -> &str {
        match self.info.addr() {
            ConnectionAddr::Tcp(host, _) | ConnectionAddr::TcpTls { host, .. } => host,
            _ => "localhost",
        }
    }

    /// The id of the server's process, which changes at each restart. `None` if the server does not tell it.
    pub(crate) fn process_id(&mut self) -> Result<Option<String>, Failure> {
        let info = self.info("server")?.unwrap_or_default();
        Ok(info.lines().find_map(|line| line.strip_prefix("run_id:")).map(str::to_owned))
    }

    /// A text that differs after each write to the server. `None` if the server does not tell it.
    pub(crate) fn write_counter(&mut self) -> Result<Option<String>, Failure> {
        let info = self.info("persistence")?.unwrap_or_default();
        let field = |name: &str| info.lines().find(|line| line.starts_with(name));
        // Each save of the server's database sets the count back.
        let fields = field("rdb_changes_since_last_save:").zip(field("rdb_last_save_time:"));
        Ok(fields.map(|(changes, saved_at)| format!("{changes} {saved_at}")))
    }

    /// A section of `INFO`. `None` if the server refuses it, as it may for restricted users.
    pub(crate) fn info(&mut self, section: &str) -> Result<Option<String>, Failure> {
        Ok(redis::from_redis_value(self.ask(redis::cmd("INFO").arg(section))?).ok())
    }

    /// Sends one command. A refusal is returned as a value, so that the caller can tell it from a lost connection.
    pub(crate) fn ask(&mut self, command: &Cmd) -> Result<Value, Failure> {
        let sent = self.connection.send_packed_command(&command.get_packed_command());
        sent.and_then(|()| self.connection.recv_response()).map_err(|error| failure(&self.name, &error))
    }

    /// Sends a pipeline, and returns its replies as they are read. Refusals are values. The caller must read all.
    pub(crate) fn replies(
        &mut self,
        pipeline: &Pipeline,
    ) -> Result<impl Iterator<Item = Result<Value, Failure>> + use<'_>, Failure> {
        let RedisServer { connection, name, .. } = self;
        if !pipeline.is_empty() {
            connection.send_packed_command(&pipeline.get_packed_pipeline()).map_err(|error| failure(name, &error))?;
        }
        Ok((0..pipeline.len()).map(move |_| connection.recv_response().map_err(|error| failure(name, &error))))
    }

    /// Sends a pipeline of Redis commands, and returns the replies. Fails if the server refuses one.
    pub(crate) fn query<T: redis::FromRedisValue>(&mut self, pipeline: &Pipeline) -> Result<T, Failure> {
        pipeline.query(&mut self.connection).map_err(|error| failure(&self.name, &error))
    }
}

/// True if `reply` says that the server has no such command. Servers check that before a user's rights.
pub(crate) fn is_unknown_command(reply: &Value) -> bool {
    matches!(reply, Value::ServerError(error) if error.details().is_some_and(|it| it.starts_with("unknown command")))
}

fn failure(name: &str, error: &RedisError) -> Failure {
    let text = error.to_string();
    let needs_login = error.kind() == redis::ErrorKind::AuthenticationFailed || text.contains("NOAUTH");
    let remedy = if needs_login { "; put USER:PASSWORD@ into the URL, or set REDISCLI_AUTH" } else { "" };
    Failure::new(Exit::Refused, format!("{name}: {text}{remedy}"))
}
