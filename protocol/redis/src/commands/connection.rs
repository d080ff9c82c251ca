//! Parses and validates the Redis commands that concern the connection or the server, such as `PING` and `AUTH`.

use bytes::Bytes;

use super::{Flushed, InquiryTopic, KeyList, KeyRename, Request, inquiries};
use crate::arguments::Arguments;
use crate::commands::keys::key_of;
use crate::decimal::integer;
use crate::error::CommandError;
use crate::expiry::Moment;
use crate::glob::check_pattern_size;
use crate::reply::Protocol;
use crate::script::ScriptTask;
use crate::subscriptions::Subscription;
use crate::unsupported::UnsupportedCause;

/// A command that names no key, takes several steps, or changes the state of the connection.
#[derive(Clone, PartialEq, Debug)]
pub enum ConnectionCommand {
    Ping(Option<Bytes>),
    Echo(Bytes),
    /// `SELECT`, with a database number or a keyspace name.
    Select(String),
    Quit,
    Reset,
    Time,
    Role,
    /// The Redis commands `READONLY` (`true`) and `READWRITE` (`false`). After `READONLY`, reads use this node's copy
    /// of the data. After `READWRITE`, reads use the keyspace's read settings again.
    ReadOnly(bool),
    Hello(Hello),
    Auth(RedisCredentials),
    Client(ClientCommand),
    /// `COMMAND`, with its arguments.
    Command(Arguments),
    /// `SENTINEL`, with its arguments.
    Sentinel(Arguments),
    /// `CLUSTER`, with its arguments.
    Cluster(Arguments),
    /// `ASKING`, which clients send after a redirection. It has no effect, because every node accepts every key.
    Asking,
    ConfigGet(Vec<Bytes>),
    Info(Vec<String>),
    Inquire(InquiryTopic),
    /// Lists keys of the selected keyspace.
    List(KeyList),
    Flush(Flushed),
    Rename(Box<KeyRename>),
    Script(ScriptTask),
    Wait,
    Multi,
    Exec,
    Discard,
    Watch(Vec<Bytes>),
    Unwatch,
    Subscribe(Subscription),
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Hello {
    pub protocol: Option<Protocol>,
    pub login: Option<RedisCredentials>,
    pub name: Option<Bytes>,
}

/// The name and password of a user.
#[derive(Clone, PartialEq, Eq)]
pub struct RedisCredentials {
    pub user: String,
    pub password: String,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ClientCommand {
    SetInfo(Bytes, Bytes),
    SetName(Bytes),
    GetName,
    Id,
    Info,
    /// `CLIENT NO-EVICT` or `CLIENT NO-TOUCH`. Both are accepted without effect, because rondo has no eviction and
    /// therefore no LRU order.
    NoEffect,
}

impl core::fmt::Debug for RedisCredentials {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "Login({}, …)", self.user)
    }
}

impl PartialEq for Arguments {
    fn eq(&self, other: &Arguments) -> bool {
        self.from(0).eq(other.from(0))
    }
}

type Parsed = Result<Request, CommandError>;

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn connection(command: ConnectionCommand) -> Parsed {
    Ok(Request::Connection(command))
}

impl RedisCredentials {
    /// Parses the credentials of `AUTH` or `HELLO`. Two arguments are the user and the password. A single argument with
    /// a colon is `USER:PASSWORD`, as in rondo's other protocols. Without a colon, it is the password of the user
    /// `default`.
    fn of(words: &[&[u8]]) -> Option<RedisCredentials> {
        let (user, password) = match words {
            [password] => match text(password).split_once(':') {
                Some((user, password)) => (user.to_owned(), password.to_owned()),
                None => ("default".to_owned(), text(password)),
            },
            [user, password] => (text(user), text(password)),
            _ => return None,
        };
        Some(RedisCredentials { user, password })
    }
}

pub(super) fn ping(arguments: &Arguments, _: &Moment) -> Parsed {
    match arguments.len() {
        1 => connection(ConnectionCommand::Ping(None)),
        2 => connection(ConnectionCommand::Ping(Some(arguments.shared(1)))),
        _ => Err(CommandError::arity(&arguments[0])),
    }
}

pub(super) fn echo(arguments: &Arguments, _: &Moment) -> Parsed {
    connection(ConnectionCommand::Echo(arguments.shared(1)))
}

pub(super) fn select(arguments: &Arguments, _: &Moment) -> Parsed {
    connection(ConnectionCommand::Select(text(&arguments[1])))
}

pub(super) fn no_arguments(arguments: &Arguments, _: &Moment) -> Parsed {
    connection(match &arguments[0].to_ascii_uppercase()[..] {
        b"QUIT" => ConnectionCommand::Quit,
        b"RESET" => ConnectionCommand::Reset,
        b"TIME" => ConnectionCommand::Time,
        b"ROLE" => ConnectionCommand::Role,
        b"READONLY" => ConnectionCommand::ReadOnly(true),
        b"READWRITE" => ConnectionCommand::ReadOnly(false),
        b"ASKING" => ConnectionCommand::Asking,
        b"MULTI" => ConnectionCommand::Multi,
        b"EXEC" => ConnectionCommand::Exec,
        b"DISCARD" => ConnectionCommand::Discard,
        _ => ConnectionCommand::Unwatch,
    })
}

pub(super) fn hello(arguments: &Arguments, _: &Moment) -> Parsed {
    let mut hello = Hello::default();
    if 1 < arguments.len() {
        hello.protocol = Some(match integer(&arguments[1]) {
            Some(2) => Protocol::Resp2,
            Some(3) => Protocol::Resp3,
            Some(_) => return Err(CommandError::NO_PROTOCOL),
            None => {
                return Err(CommandError::new("ERR Protocol version is not an integer or out of range".to_owned()));
            }
        });
    }
    let mut at = 2;
    while at < arguments.len() {
        match arguments.len() - at {
            3.. if arguments.is(at, "AUTH") => {
                hello.login = RedisCredentials::of(&[&arguments[at + 1], &arguments[at + 2]]);
                at += 3;
            }
            2.. if arguments.is(at, "SETNAME") => {
                hello.name = Some(arguments.copied(at + 1));
                at += 2;
            }
            _ => {
                let option = arguments[at].escape_ascii();
                return Err(CommandError::new(format!("ERR Syntax error in HELLO option '{option}'")));
            }
        }
    }
    connection(ConnectionCommand::Hello(hello))
}

pub(super) fn auth(arguments: &Arguments, _: &Moment) -> Parsed {
    let words: Vec<&[u8]> = arguments.from(1).collect();
    connection(ConnectionCommand::Auth(RedisCredentials::of(&words).ok_or(CommandError::SYNTAX)?))
}

pub(super) fn client(arguments: &Arguments, _: &Moment) -> Parsed {
    let command = match (&arguments[1].to_ascii_uppercase()[..], arguments.len()) {
        (b"SETINFO", 4) => ClientCommand::SetInfo(arguments.copied(2), arguments.copied(3)),
        (b"SETNAME", 3) => ClientCommand::SetName(arguments.copied(2)),
        (b"GETNAME", 2) => ClientCommand::GetName,
        (b"ID", 2) => ClientCommand::Id,
        (b"INFO", 2) => ClientCommand::Info,
        (b"LIST", _) => return inquiries::client_list(arguments),
        (b"NO-EVICT" | b"NO-TOUCH", 3) => ClientCommand::NoEffect,
        _ => return Err(CommandError::subcommand("CLIENT", &arguments[1])),
    };
    connection(ConnectionCommand::Client(command))
}

pub(super) fn command(arguments: &Arguments, _: &Moment) -> Parsed {
    connection(ConnectionCommand::Command(arguments.clone()))
}

pub(super) fn sentinel(arguments: &Arguments, _: &Moment) -> Parsed {
    connection(ConnectionCommand::Sentinel(arguments.clone()))
}

pub(super) fn cluster(arguments: &Arguments, _: &Moment) -> Parsed {
    connection(ConnectionCommand::Cluster(arguments.clone()))
}

pub(super) fn config(arguments: &Arguments, _: &Moment) -> Parsed {
    if arguments.is(1, "GET") && 2 < arguments.len() {
        check_pattern_size(arguments.from(2).map(|pattern| pattern.len().max(1)).sum())?;
        return connection(ConnectionCommand::ConfigGet((2..arguments.len()).map(|at| arguments.shared(at)).collect()));
    }
    let subcommand = text(&arguments[1]).to_ascii_uppercase();
    if !["SET", "RESETSTAT", "REWRITE"].contains(&subcommand.as_str()) {
        return Err(CommandError::subcommand("CONFIG", &arguments[1]));
    }
    let why = match 2 < arguments.len() && arguments.is(2, "NOTIFY-KEYSPACE-EVENTS") {
        true => {
            "cannot enable keyspace notifications, which rondo does not have: `rondo watch` follows the changes of keys"
        }
        false => "is not supported by rondo: change settings in the node's configuration file",
    };
    Err(CommandError::aborting(format!("ERR CONFIG {subcommand} {why}")).unsupported(UnsupportedCause::Subcommand))
}

pub(super) fn info(arguments: &Arguments, _: &Moment) -> Parsed {
    connection(ConnectionCommand::Info(arguments.from(1).map(|section| text(section).to_lowercase()).collect()))
}

pub(super) fn wait(arguments: &Arguments, _: &Moment) -> Parsed {
    for index in [1, 2] {
        if integer(&arguments[index]).is_none_or(|number| number < 0) {
            return Err(CommandError::NO_INTEGER);
        }
    }
    connection(ConnectionCommand::Wait)
}

pub(super) fn watch(arguments: &Arguments, _: &Moment) -> Parsed {
    let keys = (1..arguments.len()).map(|index| key_of(arguments, index));
    connection(ConnectionCommand::Watch(keys.collect::<Result<_, _>>()?))
}

/// Parses `SUBSCRIBE`, `PSUBSCRIBE`, `UNSUBSCRIBE` and `PUNSUBSCRIBE`.
pub(super) fn subscribe(arguments: &Arguments, _: &Moment) -> Parsed {
    arguments.from(1).try_for_each(|name| check_pattern_size(name.len()))?;
    connection(ConnectionCommand::Subscribe(Subscription {
        begins: arguments.is(0, "SUBSCRIBE") || arguments.is(0, "PSUBSCRIBE"),
        has_patterns: arguments.is(0, "PSUBSCRIBE") || arguments.is(0, "PUNSUBSCRIBE"),
        names: (1..arguments.len()).map(|index| arguments.shared(index)).collect(),
    }))
}
