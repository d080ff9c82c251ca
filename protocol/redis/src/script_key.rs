//! The effect of a script's commands on its key.

use bytes::Bytes;

use crate::arguments::Arguments;
use crate::commands::{ConnectionCommand, Request, parse_in_script};
use crate::error::CommandError;
use crate::expiry::Moment;
use crate::info::time;
use crate::key_request::KeyRequest;
use crate::key_state::KeyState;
use crate::reply::{Protocol, Reply};
use crate::unsupported::UnsupportedUse;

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
    /// The last thing that the script has tried and that rondo does not support, even if it has caught the error.
    pub unsupported: Option<UnsupportedUse>,
}

impl ScriptKey {
    /// Executes a command of the script. Appends the reply in RESP2, which may be an error.
    pub fn call(&mut self, arguments: &Arguments, out: &mut Vec<u8>) {
        if let Err(error) = self.try_call(arguments, out) {
            Reply::new(out, Protocol::Resp2).error(&error.to_string());
            if let Some(refused) = error.unsupported_use(arguments) {
                self.unsupported = Some(refused.in_script());
            }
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
