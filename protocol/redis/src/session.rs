//! The state of a connection between commands: protocol, database, client names, and an open transaction.

mod client;
mod step;
mod transaction;
mod watch;

use std::sync::Arc;

use bytes::Bytes;

use crate::access::KeyAccess;
use crate::arguments::Arguments;
use crate::cluster::cluster;
use crate::commands::{ConnectionCommand, Hello, KeyList, ListReply, Request, parse};
use crate::error::CommandError;
use crate::expiry::Moment;
use crate::facts::{ClientFacts, DATABASES, NodeFacts};
use crate::info::{self, InfoRequest};
use crate::reply::{Protocol, Reply};
use crate::sentinel::{own_address, sentinel};
use crate::subscriptions::Subscriptions;
use client::check_name;
pub use step::Step;
pub use transaction::{Transaction, TransactionScope};
pub use watch::WatchState;

/// The state of one connection.
#[derive(Clone, Debug)]
pub struct RespSession {
    facts: ClientFacts,
    protocol: Protocol,
    keyspace: Arc<str>,
    /// The client name, library name and library version.
    names: [Bytes; 3],
    /// The name of the user who has logged in.
    user: Option<Arc<str>>,
    reads_own_copy: bool,
    /// Whether the node requires a login. If it does, `RESET` logs the client out.
    is_closed: bool,
    /// The client has not logged in: only `AUTH`, `HELLO`, `QUIT` and `RESET` are allowed.
    needs_login: bool,
    transaction: Option<Box<Transaction>>,
    watch: WatchState,
    subscriptions: Subscriptions,
}

impl RespSession {
    /// Creates the session of a new connection. If `is_closed` is true, the client must log in first.
    pub fn new(facts: ClientFacts, is_closed: bool) -> RespSession {
        RespSession {
            facts,
            protocol: Protocol::Resp2,
            keyspace: database(0),
            names: Default::default(),
            user: None,
            reads_own_copy: false,
            is_closed,
            needs_login: is_closed,
            transaction: None,
            watch: WatchState::Nothing,
            subscriptions: Subscriptions::default(),
        }
    }

    pub fn facts(&self) -> &ClientFacts {
        &self.facts
    }

    pub fn protocol(&self) -> Protocol {
        self.protocol
    }

    /// The keyspace of the selected database.
    pub fn keyspace(&self) -> &Arc<str> {
        &self.keyspace
    }

    /// Returns true after `READONLY`, which allows reads to be answered from a single replica.
    pub fn reads_own_copy(&self) -> bool {
        self.reads_own_copy
    }

    pub fn needs_login(&self) -> bool {
        self.needs_login
    }

    /// Returns true if a read command would run immediately: the client needs no login, and is neither in a transaction
    /// nor in subscriber mode. The caller can then answer a read without calling [`RespSession::handle`].
    pub fn takes_plain_reads(&self) -> bool {
        !self.needs_login && self.transaction.is_none() && !self.is_subscriber()
    }

    /// Returns the size of the open transaction in bytes, or 0 if there is none.
    pub fn transaction_bytes(&self) -> usize {
        self.transaction.as_ref().map_or(0, |transaction| transaction.size())
    }

    /// Discards an open transaction, when no `EXEC` can arrive any more.
    pub fn abandon_transaction(&mut self) {
        self.transaction = None;
    }

    /// Returns true if the command must wait until all earlier commands of the connection have completed. Such a
    /// command either depends on their results, or ends the session in which they run.
    pub fn waits_for_all(&self, arguments: &Arguments) -> bool {
        let is_among = |names: &[&str]| !arguments.is_empty() && names.iter().any(|name| arguments.is(0, name));
        if self.transaction.is_some() {
            return is_among(&["QUIT", "RESET"]) || self.watch.is_being_read() && is_among(&["EXEC"]);
        }
        is_among(&["QUIT", "RESET", "AUTH", "HELLO", "WAIT", "SCRIPT"])
            || is_among(&["SCAN", "KEYS", "DBSIZE", "RANDOMKEY", "CLUSTER", "FLUSHDB", "FLUSHALL"])
    }

    /// Handles a command, which has at least one argument. Appends the reply to `out` if the step is [`Step::Replied`],
    /// [`Step::Unsupported`], [`Step::Quit`] or [`Step::Reset`].
    ///
    /// `is_allowed` returns whether the user may use a keyspace. It is called only for the commands of a transaction,
    /// as they are queued. The caller must check the permissions of all other commands.
    pub fn handle(
        &mut self,
        arguments: &Arguments,
        (moment, node): (&Moment, &NodeFacts),
        is_allowed: impl Fn(&str, KeyAccess) -> bool,
        out: &mut Vec<u8>,
    ) -> Step {
        let step = match parse(arguments, moment) {
            // Check the login first, so that parse errors reveal nothing to an unauthenticated client.
            ref parsed if self.needs_login && !parsed.as_ref().is_ok_and(is_for_all) => {
                Err(CommandError::NOT_LOGGED_IN)
            }
            Err(error) if arguments.is(0, "EXEC") => {
                (self.transaction, self.watch) = (None, WatchState::Nothing);
                Err(CommandError::discarded(&error.to_string()))
            }
            parsed => match &mut self.transaction {
                Some(transaction) if !parsed.as_ref().is_ok_and(ends_transaction) => {
                    let queued = transaction.queue(arguments, parsed, node.rules, is_allowed);
                    queued.map(|()| Reply::new(out, self.protocol).simple("QUEUED")).map(|()| Step::Replied)
                }
                Some(_) | None => parsed.and_then(|request| {
                    self.check_subscriber(&request, arguments)?;
                    match request {
                        Request::Keys(request) => Ok(Step::Keys(request)),
                        Request::Connection(command) => self.perform(command, moment, node, out),
                    }
                }),
            },
        };
        step.unwrap_or_else(|error| {
            Reply::new(out, self.protocol).error(&error.to_string());
            error.unsupported_use(arguments).map_or(Step::Replied, |refused| Step::Unsupported(Box::new(refused)))
        })
    }

    /// Marks the client as logged in, and replies to `AUTH` or `HELLO`.
    pub fn log_in(&mut self, hello: Option<Hello>, node: &NodeFacts, out: &mut Vec<u8>) {
        self.needs_login = false;
        match hello {
            Some(hello) => self.greet(hello, node, out),
            None => Reply::new(out, self.protocol).ok(),
        }
    }

    pub fn set_user(&mut self, name: Option<Arc<str>>) {
        self.user = name;
    }

    pub fn select(&mut self, keyspace: Arc<str>) {
        self.keyspace = keyspace;
    }

    pub fn is_watching(&self) -> bool {
        self.watch != WatchState::Nothing
    }

    /// The `WATCH` state, on which the next `EXEC` depends.
    pub fn watch(&mut self) -> &mut WatchState {
        &mut self.watch
    }

    /// True if the connection has subscribed to any of Sentinel's channels.
    pub fn listens_to_sentinel(&self) -> bool {
        !self.subscriptions.is_empty()
    }

    /// Appends the messages that tell a subscriber that the master was `former`, and is the one that `node` names.
    /// `former` is `None` for this node.
    pub fn announce_master(&self, former: Option<&(String, u16)>, node: &NodeFacts, reply: &mut Reply<'_>) {
        let own = own_address(&self.facts, node);
        let (old, new) = (former.unwrap_or(&own), node.master.as_ref().filter(|_| node.is_standby).unwrap_or(&own));
        for name in &node.master_names {
            let message = format!("{name} {} {} {} {}", old.0, old.1, new.0, new.1);
            self.subscriptions.publish(b"+switch-master", &message, reply);
            // After a failover Sentinel lists the former master as a replica. node-redis listens only to that.
            let message = format!("slave {0}:{1} {0} {1} @ {name} {2} {3}", old.0, old.1, new.0, new.1);
            self.subscriptions.publish(b"+slave", &message, reply);
        }
    }

    /// True if the client looks for a new master after the error `READONLY`. redis-py cannot tell whether a command was
    /// applied if its connection is closed instead.
    pub fn follows_read_only_error(&self) -> bool {
        self.names[1].starts_with(b"redis-py")
    }

    /// True if the connection uses RESP2 and has subscriptions. Most commands are then refused, because a RESP2 client
    /// cannot distinguish published messages from replies.
    fn is_subscriber(&self) -> bool {
        self.protocol == Protocol::Resp2 && !self.subscriptions.is_empty()
    }

    fn check_subscriber(&self, request: &Request, arguments: &Arguments) -> Result<(), CommandError> {
        let is_allowed = matches!(
            request,
            Request::Connection(
                ConnectionCommand::Subscribe(_)
                    | ConnectionCommand::Ping(_)
                    | ConnectionCommand::Quit
                    | ConnectionCommand::Reset
            )
        );
        if is_allowed || !self.is_subscriber() {
            return Ok(());
        }
        let (name, allowed) =
            (arguments[0].to_ascii_lowercase(), "(P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET");
        let name = name.escape_ascii();
        Err(CommandError::new(format!("ERR Can't execute '{name}': only {allowed} are allowed in this context")))
    }

    fn perform(
        &mut self,
        command: ConnectionCommand,
        moment: &Moment,
        node: &NodeFacts,
        out: &mut Vec<u8>,
    ) -> Result<Step, CommandError> {
        let mut reply = Reply::new(out, self.protocol);
        match command {
            ConnectionCommand::Ping(text) if self.is_subscriber() => {
                reply.array(2);
                reply.bulk(b"pong");
                reply.bulk(&text.unwrap_or_default());
            }
            ConnectionCommand::Ping(None) => reply.simple("PONG"),
            ConnectionCommand::Ping(Some(text)) | ConnectionCommand::Echo(text) => reply.bulk(&text),
            ConnectionCommand::Select(name) => return select(&name).map(Step::Select),
            ConnectionCommand::Quit => {
                reply.ok();
                return Ok(Step::Quit);
            }
            ConnectionCommand::Reset => {
                reply.simple("RESET");
                *self = RespSession::new(self.facts, self.is_closed);
                return Ok(Step::Reset);
            }
            ConnectionCommand::Time => info::time(moment.now, &mut reply),
            ConnectionCommand::Role if node.is_standby => {
                // A standby has no single link or offset.
                let (host, port) = node.master.clone().unwrap_or_default();
                reply.array(5);
                reply.bulk(b"slave");
                reply.bulk(host.as_bytes());
                reply.integer(port.into());
                reply.bulk(b"unknown");
                reply.integer(-1);
            }
            ConnectionCommand::Role => {
                reply.array(3);
                reply.bulk(b"master");
                reply.integer(0);
                reply.array(0);
            }
            ConnectionCommand::ReadOnly(reads_own_copy) => {
                self.reads_own_copy = reads_own_copy;
                reply.ok();
            }
            ConnectionCommand::Hello(mut hello) => {
                match check_name(hello.name.as_deref().unwrap_or_default()).map(|()| hello.login.take())? {
                    Some(login) => return Ok(Step::Login(login, Some(hello))),
                    None if self.needs_login => {
                        return Err(CommandError::new(
                        "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> \
                         <pass> option can be used to authenticate the client and select the RESP protocol version at the same time"
                            .to_owned(),
                    ));
                    }
                    None => self.greet(hello, node, out),
                }
            }
            ConnectionCommand::Auth(login) => return Ok(Step::Login(login, None)),
            ConnectionCommand::Client(command) => self.client(command, moment, out)?,
            ConnectionCommand::Command(arguments) => info::command(&arguments, &mut reply)?,
            ConnectionCommand::Sentinel(arguments) => sentinel(&arguments, &self.facts, node, &mut reply)?,
            ConnectionCommand::Cluster(arguments) => {
                if let Some(list) = cluster(&arguments, &self.facts, node, &mut reply)? {
                    return Ok(Step::List(list));
                }
            }
            ConnectionCommand::Asking if !node.rules.is_cluster => return Err(CommandError::NO_CLUSTER),
            ConnectionCommand::Asking => reply.ok(),
            ConnectionCommand::ConfigGet(patterns) => {
                info::config(node, patterns.iter().map(|pattern| &pattern[..]), &mut reply);
            }
            ConnectionCommand::Info(sections) => {
                return Ok(Step::Info(Box::new(InfoRequest { sections, now: moment.now })));
            }
            // A cluster client sends a key listing command to every node and concatenates the results. So each node
            // lists only the keys in its own hash slots.
            ConnectionCommand::List(list) if node.rules.is_cluster && list.reply != ListReply::Any => {
                return Ok(Step::List(KeyList { slots: Some(node.cluster.own_slots()), ..list }));
            }
            ConnectionCommand::List(list) => return Ok(Step::List(list)),
            ConnectionCommand::Flush(flushed) if node.rules.may_flush => return Ok(Step::Flush(flushed)),
            ConnectionCommand::Flush(flushed) => return Err(flushed.refusal()),
            ConnectionCommand::Rename(rename) => return Ok(Step::Rename(rename)),
            ConnectionCommand::Script(task) => return Ok(Step::Script(Arc::new(task))),
            ConnectionCommand::Inquire(topic) => return Ok(Step::Inquire(topic)),
            ConnectionCommand::Wait => return Ok(Step::Wait),
            ConnectionCommand::Multi => {
                self.transaction = Some(Box::new(Transaction::new(Arc::clone(&self.keyspace))));
                reply.ok();
            }
            ConnectionCommand::Exec => {
                let transaction = self.transaction.take().ok_or(CommandError::EXEC_WITHOUT_MULTI)?;
                return transaction.close(core::mem::take(&mut self.watch)).map(Step::Execute);
            }
            ConnectionCommand::Discard => {
                self.transaction.take().ok_or(CommandError::DISCARD_WITHOUT_MULTI)?;
                self.watch = WatchState::Nothing;
                reply.ok();
            }
            ConnectionCommand::Watch(keys) => return Ok(Step::Watch(keys)),
            ConnectionCommand::Subscribe(subscription) => self.subscriptions.change(&subscription, &mut reply)?,
            ConnectionCommand::Unwatch => {
                self.watch = WatchState::Nothing;
                reply.ok();
            }
        }
        Ok(Step::Replied)
    }
}

/// True for the commands that need no login.
fn is_for_all(request: &Request) -> bool {
    use ConnectionCommand::{Auth, Hello, Quit, Reset};
    matches!(request, Request::Connection(Auth(_) | Hello(_) | Quit | Reset))
}

fn ends_transaction(request: &Request) -> bool {
    use ConnectionCommand::{Discard, Exec, Quit, Reset};
    matches!(request, Request::Connection(Exec | Discard | Quit | Reset))
}

/// Returns the name of the keyspace for a Redis database number, such as `db3` for 3.
fn database(number: u8) -> Arc<str> {
    format!("db{number}").into()
}

/// Converts the argument of `SELECT`, a database number or a keyspace name, to a keyspace name.
fn select(said: &str) -> Result<String, CommandError> {
    let is_number = said.strip_prefix('-').unwrap_or(said).bytes().all(|byte| byte.is_ascii_digit());
    match said.parse::<u8>() {
        Ok(number) if number < DATABASES => Ok(database(number).as_ref().to_owned()),
        _ if is_number => Err(CommandError::BAD_DATABASE),
        _ => Ok(said.to_owned()),
    }
}
