//! What a connection remembers between commands: protocol, database, names, and an open transaction.

mod client;
mod step;

use std::sync::Arc;

use bytes::Bytes;

use crate::arguments::Arguments;
use crate::cluster::cluster;
use crate::commands::{CommandError, ConnectionCommand, Hello, KeyList, ListReply, Request, parse};
use crate::expiry::Moment;
use crate::info::{self, ClientFacts, DATABASES, NodeFacts};
use crate::limits::{TRANSACTION_BYTES_MAX, TRANSACTION_COMMANDS_MAX};
use crate::reply::{Protocol, Reply};
use crate::sentinel::sentinel;
use crate::subscriptions::Subscriptions;
use client::check_name;
pub use step::{Queued, Step, Watched};

/// The state of one connection.
#[derive(Debug)]
pub struct Session {
    facts: ClientFacts,
    protocol: Protocol,
    keyspace: Arc<str>,
    /// The names of the client, of its library, and the version of that.
    names: [Bytes; 3],
    reads_own_copy: bool,
    /// A new connection may do nothing before it has logged in.
    is_closed: bool,
    /// Only `AUTH` and the like are allowed.
    needs_login: bool,
    transaction: Option<Transaction>,
    watched: Vec<Watched>,
    subscriptions: Subscriptions,
}

/// The commands since `MULTI`.
#[derive(Debug, Default)]
struct Transaction {
    queued: Vec<Queued>,
    bytes: usize,
    /// One of them was refused, so `EXEC` refuses all.
    is_broken: bool,
}

impl Session {
    /// A new connection. `is_closed`: it may do nothing before it has logged in.
    pub fn new(facts: ClientFacts, is_closed: bool) -> Session {
        Session {
            facts,
            protocol: Protocol::Resp2,
            keyspace: database(0),
            names: Default::default(),
            reads_own_copy: false,
            is_closed,
            needs_login: is_closed,
            transaction: None,
            watched: Vec::new(),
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

    /// True after `READONLY`: one copy is enough for reads.
    pub fn reads_own_copy(&self) -> bool {
        self.reads_own_copy
    }

    pub fn needs_login(&self) -> bool {
        self.needs_login
    }

    /// True if commands are gathered for `EXEC`, so none may be answered at once.
    pub fn is_in_transaction(&self) -> bool {
        self.transaction.is_some()
    }

    /// True if the command depends on the replies to all earlier ones, or ends what they belong to.
    pub fn waits_for_all(arguments: &Arguments) -> bool {
        let names = [
            "EXEC",
            "WAIT",
            "QUIT",
            "RESET",
            "AUTH",
            "HELLO",
            "SCAN",
            "KEYS",
            "DBSIZE",
            "SCRIPT",
            "FLUSHDB",
            "FLUSHALL",
            "RANDOMKEY",
            "CLUSTER",
        ];
        !arguments.is_empty() && names.iter().any(|name| arguments.is(0, name))
    }

    /// Handles a command, which has at least one argument. Appends the reply to `out` if the step is [`Step::Replied`], [`Step::Quit`] or
    /// [`Step::Reset`].
    pub fn handle(&mut self, arguments: &Arguments, moment: &Moment, node: &NodeFacts, out: &mut Vec<u8>) -> Step {
        let step = self.try_handle(arguments, moment, node, out);
        step.unwrap_or_else(|error| {
            // These two are carried out at once, so the transaction goes on without them.
            let is_outside = [CommandError::NESTED_MULTI, CommandError::WATCH_IN_MULTI].contains(&error);
            if let Some(transaction) = &mut self.transaction {
                transaction.is_broken |= !is_outside;
            }
            Reply::new(out, self.protocol).error(&error.to_string());
            Step::Replied
        })
    }

    /// Lets the client in, and replies to `AUTH` or `HELLO`.
    pub fn log_in(&mut self, hello: Option<Hello>, node: &NodeFacts, out: &mut Vec<u8>) {
        self.needs_login = false;
        match hello {
            Some(hello) => self.greet(hello, node, out),
            None => Reply::new(out, self.protocol).ok(),
        }
    }

    pub fn select(&mut self, keyspace: Arc<str>) {
        self.keyspace = keyspace;
    }

    /// Has `EXEC` do nothing if a key has changed since.
    pub fn watch(&mut self, watched: Watched) {
        self.watched.push(watched);
    }

    fn try_handle(
        &mut self,
        arguments: &Arguments,
        moment: &Moment,
        node: &NodeFacts,
        out: &mut Vec<u8>,
    ) -> Result<Step, CommandError> {
        let request = match parse(arguments, moment) {
            // A client that may do nothing learns nothing of the commands.
            Err(_) if self.needs_login => return Err(CommandError::NOT_LOGGED_IN),
            parsed => parsed?,
        };
        self.check_subscriber(&request, arguments)?;
        let command = match request {
            Request::Keys(_) if self.needs_login => return Err(CommandError::NOT_LOGGED_IN),
            Request::Keys(request) if self.transaction.is_some() => return self.queue(Queued::Keys(request), out),
            Request::Keys(request) => return Ok(Step::Keys(request)),
            Request::Connection(command) => command,
        };
        let is_for_all = matches!(
            command,
            ConnectionCommand::Auth(_)
                | ConnectionCommand::Hello(_)
                | ConnectionCommand::Quit
                | ConnectionCommand::Reset
        );
        if self.needs_login && !is_for_all {
            return Err(CommandError::NOT_LOGGED_IN);
        }
        let ends_transaction = matches!(
            command,
            ConnectionCommand::Exec | ConnectionCommand::Discard | ConnectionCommand::Quit | ConnectionCommand::Reset
        );
        if self.transaction.is_none() || ends_transaction {
            return self.perform(command, moment, node, out);
        }
        match command {
            ConnectionCommand::Multi => return Err(CommandError::NESTED_MULTI),
            ConnectionCommand::Watch(_) => return Err(CommandError::WATCH_IN_MULTI),
            ConnectionCommand::Subscribe(_) => return Err(CommandError::NOT_IN_MULTI),
            ConnectionCommand::Script(task) => return self.queue(Queued::Script(Arc::new(task)), out),
            _ => {}
        }
        let mut answer = Vec::new();
        match self.perform(command, moment, node, &mut answer)? {
            Step::Replied => self.queue(Queued::Answered(answer.into()), out),
            _ => {
                let name = arguments[0].to_ascii_lowercase();
                Err(CommandError::new(format!("ERR '{}' inside MULTI is not allowed by rondo", name.escape_ascii())))
            }
        }
    }

    /// True if the connection takes messages, which version 2 of the protocol cannot tell from replies.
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

    fn queue(&mut self, queued: Queued, out: &mut Vec<u8>) -> Result<Step, CommandError> {
        let transaction = self.transaction.get_or_insert_default();
        transaction.bytes += queued.size();
        if TRANSACTION_COMMANDS_MAX <= transaction.queued.len() || TRANSACTION_BYTES_MAX < transaction.bytes {
            transaction.queued.clear();
            return Err(CommandError::TRANSACTION_TOO_LONG);
        }
        transaction.queued.push(queued);
        Reply::new(out, self.protocol).simple("QUEUED");
        Ok(Step::Replied)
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
                *self = Session::new(self.facts, self.is_closed);
                return Ok(Step::Reset);
            }
            ConnectionCommand::Time => info::time(moment.now, &mut reply),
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
            ConnectionCommand::Hello(hello)
                if let Err(error) = check_name(hello.name.as_deref().unwrap_or_default()) =>
            {
                return Err(error);
            }
            ConnectionCommand::Hello(mut hello) => match hello.login.take() {
                Some(login) => return Ok(Step::Login(login, Some(hello))),
                None if self.needs_login => {
                    return Err(CommandError::new(
                        "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> \
                         <pass> option can be used to authenticate the client and select the RESP protocol version at the same time"
                            .to_owned(),
                    ));
                }
                None => self.greet(hello, node, out),
            },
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
            ConnectionCommand::Info(sections) => reply.text(&info::info(node, moment.now, &sections)),
            // Cluster clients ask all nodes, and put the lists together.
            ConnectionCommand::List(list) if node.rules.is_cluster && list.reply != ListReply::Any => {
                return Ok(Step::List(KeyList { slots: Some(node.cluster.own_slots()), ..list }));
            }
            ConnectionCommand::List(list) => return Ok(Step::List(list)),
            ConnectionCommand::Flush(flushed) if node.rules.may_flush => return Ok(Step::Flush(flushed)),
            ConnectionCommand::Flush(flushed) => {
                let command = flushed.command();
                return Err(CommandError::new(format!("ERR {command} is off here; set redis-flush = true")));
            }
            ConnectionCommand::Script(task) => return Ok(Step::Script(Arc::new(task))),
            ConnectionCommand::Wait => return Ok(Step::Wait),
            ConnectionCommand::Multi => {
                self.transaction = Some(Transaction::default());
                reply.ok();
            }
            ConnectionCommand::Exec => {
                let transaction = self.transaction.take().ok_or(CommandError::EXEC_WITHOUT_MULTI)?;
                let watched = core::mem::take(&mut self.watched);
                if transaction.is_broken {
                    return Err(CommandError::ABORTED);
                }
                return Ok(Step::Execute(transaction.queued, watched));
            }
            ConnectionCommand::Discard => {
                self.transaction.take().ok_or(CommandError::DISCARD_WITHOUT_MULTI)?;
                self.watched.clear();
                reply.ok();
            }
            ConnectionCommand::Watch(keys) => return Ok(Step::Watch(keys)),
            ConnectionCommand::Subscribe(subscription) => self.subscriptions.change(&subscription, &mut reply)?,
            ConnectionCommand::Unwatch => {
                self.watched.clear();
                reply.ok();
            }
        }
        Ok(Step::Replied)
    }
}

/// The keyspace of a database.
fn database(number: u8) -> Arc<str> {
    format!("db{number}").into()
}

/// The keyspace for the argument of `SELECT`.
fn select(said: &str) -> Result<String, CommandError> {
    let is_number = said.strip_prefix('-').unwrap_or(said).bytes().all(|byte| byte.is_ascii_digit());
    match said.parse::<u8>() {
        Ok(number) if number < DATABASES => Ok(database(number).as_ref().to_owned()),
        _ if is_number => Err(CommandError::BAD_DATABASE),
        _ => Ok(said.to_owned()),
    }
}
