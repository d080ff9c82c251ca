//! The `HELLO` and `CLIENT` commands.

use super::RespSession;
use crate::commands::{ClientCommand, Hello};
use crate::error::CommandError;
use crate::expiry::Moment;
use crate::facts::{ClientFacts, NodeFacts};
use crate::info::REDIS_VERSION;
use crate::limits::CLIENT_NAME_BYTES_MAX;
use crate::reply::{Protocol, Reply};

impl RespSession {
    pub(super) fn greet(&mut self, hello: Hello, node: &NodeFacts, out: &mut Vec<u8>) {
        self.protocol = hello.protocol.unwrap_or(self.protocol);
        if let Some(name) = hello.name {
            self.names[0] = name;
        }
        let mut reply = Reply::new(out, self.protocol);
        reply.map(7);
        reply.bulk(b"server");
        reply.bulk(b"rondo");
        reply.bulk(b"version");
        reply.bulk(REDIS_VERSION.as_bytes());
        reply.bulk(b"proto");
        reply.integer(self.protocol.number().into());
        reply.bulk(b"id");
        reply.integer(self.facts.id);
        reply.bulk(b"mode");
        reply.bulk(node.rules.mode().as_bytes());
        reply.bulk(b"role");
        reply.bulk(if node.is_standby { "replica" } else { "master" }.as_bytes());
        reply.bulk(b"modules");
        reply.array(0);
    }

    /// The name that the client has given itself, or else that of its library.
    pub fn client_name(&self) -> &[u8] {
        if self.names[0].is_empty() { &self.names[1] } else { &self.names[0] }
    }

    /// The line that describes this connection in `CLIENT INFO` and `CLIENT LIST`. `now` is Unix time in milliseconds.
    pub fn describe(&self, now: u64) -> String {
        let ClientFacts { id, from, to, since } = self.facts;
        let [name, library, version] = self.names.each_ref().map(|name| String::from_utf8_lossy(name));
        let (age, [channels, patterns]) = (now.saturating_sub(since) / 1000, self.subscriptions.counts());
        let database = self.keyspace.strip_prefix("db").unwrap_or(&self.keyspace);
        let (user, protocol) = (self.user.as_deref().unwrap_or("default"), self.protocol.number());
        format!(
            "id={id} addr={from} laddr={to} fd=-1 name={name} age={age} idle=0 flags=N db={database} sub={channels} \
             psub={patterns} multi=-1 cmd=client user={user} lib-name={library} lib-ver={version} resp={protocol}"
        )
    }

    pub(super) fn client(
        &mut self,
        command: ClientCommand,
        moment: &Moment,
        out: &mut Vec<u8>,
    ) -> Result<(), CommandError> {
        let mut reply = Reply::new(out, self.protocol);
        match command {
            ClientCommand::SetName(name) => {
                check_name(&name)?;
                self.names[0] = name;
                reply.ok();
            }
            ClientCommand::SetInfo(what, value) => {
                let place = match &what.to_ascii_uppercase()[..] {
                    b"LIB-NAME" => 1,
                    b"LIB-VER" => 2,
                    _ => {
                        let what = what.escape_ascii();
                        return Err(CommandError::new(format!("ERR Unrecognized option '{what}'")));
                    }
                };
                check_name(&value)?;
                self.names[place] = value;
                reply.ok();
            }
            ClientCommand::GetName if self.names[0].is_empty() => reply.null(),
            ClientCommand::GetName => reply.bulk(&self.names[0]),
            ClientCommand::Id => reply.integer(self.facts.id),
            ClientCommand::Info => reply.text(&(self.describe(moment.now) + "\n")),
            ClientCommand::NoEffect => reply.ok(),
        }
        Ok(())
    }
}

impl Protocol {
    fn number(self) -> u8 {
        match self {
            Protocol::Resp2 => 2,
            Protocol::Resp3 => 3,
        }
    }
}

pub(super) fn check_name(name: &[u8]) -> Result<(), CommandError> {
    if CLIENT_NAME_BYTES_MAX < name.len() {
        return Err(CommandError::new(format!(
            "ERR Client names cannot be longer than {CLIENT_NAME_BYTES_MAX} bytes."
        )));
    }
    let text = "ERR Client names cannot contain spaces, newlines or special characters.";
    if name.iter().all(u8::is_ascii_graphic) { Ok(()) } else { Err(CommandError::new(text.to_owned())) }
}
