//! Script requests, and the effect of a script's commands on its key. The interpreter is not in this crate.

use bytes::Bytes;

use crate::arguments::Arguments;
use crate::commands::{CommandError, ConnectionCommand, KeyRequest, Request, parse_in_script};
use crate::expiry::Moment;
use crate::info::time;
use crate::key_state::KeyState;
use crate::reply::{Protocol, Reply};
use crate::session::Queued;

/// A client's request to the script interpreter, either to run a script or to manage the script cache.
#[derive(Clone, PartialEq, Debug)]
pub enum ScriptTask {
    Run(Script),
    Transaction(ScriptTransaction),
    /// `SCRIPT LOAD`: cache this script, and reply with its hash.
    Load(Bytes),
    /// `SCRIPT EXISTS`: reply for each of these hashes whether its script is cached.
    Exists(Vec<Bytes>),
    /// `SCRIPT FLUSH`: clear the script cache.
    Flush,
}

/// A script with its arguments.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Script {
    pub source: ScriptSource,
    /// The only key that the script is allowed to access, if any.
    pub key: Option<Bytes>,
    pub arguments: Vec<Bytes>,
    /// Whether the script is forbidden to change its key.
    pub is_read_only: bool,
}

/// A single-key transaction that contains scripts.
#[derive(Clone, PartialEq, Debug)]
pub struct ScriptTransaction {
    pub key: Bytes,
    pub queued: Vec<Queued>,
    /// The version that the key must still have, from `WATCH`. `None` means that any version is accepted.
    pub watched: Option<[u64; 2]>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ScriptSource {
    Text(Bytes),
    /// The SHA-1 of a cached script, in hexadecimal digits.
    Hash(Bytes),
}

/// The one key that a running script can access, with the key's current state.
#[derive(Clone, Debug, Default)]
pub struct ScriptKey {
    /// The key that the script is allowed to access. `None` means that it cannot access any key.
    pub key: Option<Bytes>,
    /// The current state of the key, which the script's commands change.
    pub state: KeyState,
    pub moment: Moment,
    /// The error to return for commands that write. `None` means that writes are allowed.
    pub write_error: Option<CommandError>,
    /// Whether a command of the script has written the key. A write that leaves the value unchanged counts too.
    pub is_written: bool,
}

impl ScriptTask {
    /// Returns the only key that this script request is allowed to access, if any.
    pub fn key(&self) -> Option<&Bytes> {
        match self {
            ScriptTask::Run(script) => script.key.as_ref(),
            ScriptTask::Transaction(transaction) => Some(&transaction.key),
            ScriptTask::Load(_) | ScriptTask::Exists(_) | ScriptTask::Flush => None,
        }
    }

    /// True for a script that must not change its key.
    pub fn is_read_only(&self) -> bool {
        matches!(self, ScriptTask::Run(script) if script.is_read_only)
    }

    /// Returns the version that the key must still have, from `WATCH`. `None` means that any version is accepted.
    pub fn watched(&self) -> Option<[u64; 2]> {
        if let ScriptTask::Transaction(transaction) = self { transaction.watched } else { None }
    }

    /// Returns the number of bytes of memory that this script request occupies.
    pub fn size(&self) -> usize {
        match self {
            ScriptTask::Run(script) => {
                let (ScriptSource::Text(source) | ScriptSource::Hash(source)) = &script.source;
                let arguments = script.arguments.iter().map(|argument| argument.len() + size_of::<Bytes>());
                source.len() + script.key.as_ref().map_or(0, Bytes::len) + arguments.sum::<usize>()
            }
            ScriptTask::Transaction(transaction) => {
                transaction.key.len() + transaction.queued.iter().map(Queued::size).sum::<usize>()
            }
            ScriptTask::Load(text) => text.len(),
            ScriptTask::Exists(hashes) => hashes.iter().map(|hash| hash.len() + size_of::<Bytes>()).sum(),
            ScriptTask::Flush => 0,
        }
    }
}

impl ScriptKey {
    /// Executes a command of the script. Appends the reply in RESP2, which may be an error.
    pub fn call(&mut self, arguments: &Arguments, out: &mut Vec<u8>) {
        if let Err(error) = self.try_call(arguments, out) {
            Reply::new(out, Protocol::Resp2).error(&error.to_string());
        }
    }

    fn try_call(&mut self, arguments: &Arguments, out: &mut Vec<u8>) -> Result<(), CommandError> {
        self.moment.seed = self.moment.seed.wrapping_add(1);
        let request = match parse_in_script(arguments, &self.moment)? {
            Request::Keys(request) => request,
            Request::Connection(command) => {
                let mut reply = Reply::new(out, Protocol::Resp2);
                match command {
                    ConnectionCommand::Ping(None) => reply.simple("PONG"),
                    ConnectionCommand::Ping(Some(text)) | ConnectionCommand::Echo(text) => reply.bulk(&text),
                    ConnectionCommand::Time => time(self.moment.now, &mut reply),
                    _ => return Err(CommandError::NOT_IN_SCRIPT),
                }
                return Ok(());
            }
        };
        if let Some((other, _)) = request.items().find(|(key, _)| Some(*key) != self.key.as_ref()) {
            return Err(CommandError::other_key(other));
        }
        match &self.write_error {
            Some(error) if request.items().any(|(_, command)| !command.is_read()) => {
                return Err(error.clone());
            }
            Some(_) | None => self.apply(&request, Protocol::Resp2, out),
        }
        Ok(())
    }

    /// Applies `request` to the state of the script's key, and appends the reply to `out`.
    pub fn apply(&mut self, request: &KeyRequest, protocol: Protocol, out: &mut Vec<u8>) {
        self.is_written |= request.apply(&self.moment, &mut self.state, protocol, out);
    }
}

impl KeyRequest {
    /// Applies all commands of the request to `state`, and appends the reply. Every command must name the key that
    /// `state` belongs to. Returns whether the key was written.
    pub fn apply(&self, moment: &Moment, state: &mut KeyState, protocol: Protocol, out: &mut Vec<u8>) -> bool {
        match self {
            KeyRequest::One(_, command) => command.apply(moment, state, &mut Reply::new(out, protocol)),
            KeyRequest::Many(items, joined) => {
                let mut is_written = false;
                joined.join(items.len(), protocol, out, |index, out| {
                    is_written |= items[index].1.apply(moment, state, &mut Reply::new(out, protocol));
                });
                is_written
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(write_error: Option<CommandError>) -> ScriptKey {
        let moment = Moment { now: 1_000_000, ..Moment::default() };
        ScriptKey { key: Some("k".into()), moment, write_error, ..ScriptKey::default() }
    }

    fn call(key: &mut ScriptKey, line: &str) -> String {
        let mut out = Vec::new();
        key.call(&line.split(' ').map(str::as_bytes).collect(), &mut out);
        String::from_utf8(out).expect("text").trim_end().replace("\r\n", " ")
    }

    #[test]
    fn commands_of_a_script_change_its_key_and_no_other() {
        let mut key = key(None);
        assert_eq!(call(&mut key, "SET k 5 PX 100"), "+OK");
        assert_eq!(call(&mut key, "INCR k"), ":6");
        assert_eq!(call(&mut key, "MGET k k"), "*2 $1 6 $1 6");
        assert_eq!(key.state, KeyState { value: Some("6".into()), expires_at: Some(1_000_100) });
        assert_eq!(call(&mut key, "TIME"), "*2 $4 1000 $1 0");
        let before = key.state.clone();
        for (line, error) in [
            ("SET other 1", "-CROSSSLOT a script may use one key in rondo: 'other' is not declared in KEYS"),
            ("MSET k 1 other 1", "-CROSSSLOT a script may use one key in rondo: 'other' is not declared in KEYS"),
            ("GET", "-ERR Wrong number of args calling Redis command from script"),
            ("NONSENSE", "-ERR Unknown Redis command called from script"),
            ("LPUSH k 1", "-ERR unknown command 'lpush': rondo has no lists"),
            ("SELECT 1", "-ERR This Redis command is not allowed from script"),
            ("SCAN 0", "-ERR This Redis command is not allowed from script"),
        ] {
            assert_eq!(call(&mut key, line), error, "{line}");
        }
        assert_eq!(key.state, before);
    }

    #[test]
    fn a_script_that_may_not_write_can_read() {
        let mut key = key(Some(CommandError::READ_ONLY_SCRIPT));
        key.state.value = Some("1".into());
        assert_eq!(call(&mut key, "INCR k"), "-ERR Write commands are not allowed from read-only scripts.");
        assert_eq!(call(&mut key, "GET k"), "$1 1");
    }
}
