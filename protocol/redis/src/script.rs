//! Script requests. The interpreter is not in this crate.

use bytes::Bytes;

use crate::queued::Queued;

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
