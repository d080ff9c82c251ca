//! The node's script cache, keyed by SHA-1 hash.

use ahash::AHashMap;
use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use bytes::Bytes;
use rondo_redis::{
    CommandError, Protocol, Queued, Reply, Script, ScriptKey, ScriptSource, ScriptTask, ScriptTransaction,
};

use crate::failure::unsupported_in;
use crate::limits::{
    MACHINES_MAX, SCRIPTS_BYTES_MAX, SCRIPTS_MAX, TRANSACTION_CPU_TIME_MAX, TRANSACTION_REPLY_BYTES_MAX,
};
use crate::machine::Machine;
use crate::meter::cpu_time;

/// Caches Lua scripts and runs them.
#[derive(Debug, Default)]
pub struct Interpreter {
    scripts: AHashMap<Hash, KeptScript>,
    /// Total bytes of the source text of all cached scripts.
    bytes: usize,
    /// The number of script uses so far, which orders scripts for LRU eviction.
    uses: u64,
}

/// The SHA-1 of a script in lower-case hexadecimal digits.
pub(crate) type Hash = [u8; 40];

#[derive(Debug)]
struct KeptScript {
    text: Bytes,
    /// The compiled script.
    machine: Option<Machine>,
    last_use: u64,
}

impl Interpreter {
    /// Executes a script-related Redis command, such as running or loading a script, and returns the encoded reply. If
    /// a script ends with an error, its changes to `key` are rolled back.
    pub fn perform(&mut self, task: &ScriptTask, key: &mut ScriptKey, protocol: Protocol) -> Vec<u8> {
        let mut out = Vec::new();
        let mut reply = Reply::new(&mut out, protocol);
        match task {
            ScriptTask::Run(script) => _ = self.run_or_undo(script, key, protocol, &mut out),
            ScriptTask::Transaction(ScriptTransaction { queued, .. }) => {
                let before = (key.state.clone(), key.is_written);
                if let Err(error) = self.run_all(queued, key, protocol, &mut out) {
                    (key.state, key.is_written) = before;
                    out.clear();
                    Reply::new(&mut out, protocol).error(&error);
                }
            }
            ScriptTask::Load(text) => match self.load(text) {
                Ok(hash) => reply.bulk(&hash),
                Err(error) => reply.error(&error),
            },
            ScriptTask::Exists(hashes) => {
                reply.array(hashes.len());
                for hash in hashes {
                    reply.integer(hash_of_digits(hash).is_some_and(|hash| self.scripts.contains_key(&hash)).into());
                }
            }
            ScriptTask::Flush => {
                self.scripts.clear();
                self.bytes = 0;
                reply.ok();
            }
        }
        out
    }

    /// Runs the commands of a transaction. Fails, with the reply to `EXEC`, if it or one of its commands exceeds a
    /// limit, or if a script needs something that rondo lacks.
    fn run_all(
        &mut self,
        commands: &[Queued],
        key: &mut ScriptKey,
        protocol: Protocol,
        out: &mut Vec<u8>,
    ) -> Result<(), String> {
        let began = cpu_time();
        Reply::new(out, protocol).array(commands.len());
        let exceeds = |limit| Err(format!("EXECABORT the transaction was rolled back: it exceeds {limit}; split it"));
        for queued in commands {
            let start = out.len();
            match queued {
                Queued::Answered(reply) => out.extend_from_slice(reply),
                Queued::Keys(request) => key.apply(request, protocol, out),
                Queued::Script(task) => {
                    key.key = task.key().cloned();
                    key.write_error = task.is_read_only().then_some(CommandError::READ_ONLY_SCRIPT);
                    match &**task {
                        ScriptTask::Run(script) => {
                            let earlier = key.unsupported.take();
                            let error = self.run_or_undo(script, key, protocol, out);
                            if let Some(error) = error.filter(|_| key.unsupported.is_some()) {
                                return Err(CommandError::discarded(&error).to_string());
                            }
                            key.unsupported = key.unsupported.take().or(earlier);
                        }
                        other => out.extend(self.perform(other, key, protocol)),
                    }
                }
            }
            if let Some(limit) = CommandError::limit_in(&out[start..]) {
                return Err(CommandError::discarded(limit).to_string());
            }
            if TRANSACTION_REPLY_BYTES_MAX < out.len() {
                return exceeds(format!("{TRANSACTION_REPLY_BYTES_MAX} bytes of replies"));
            }
            if TRANSACTION_CPU_TIME_MAX < cpu_time().saturating_sub(began) {
                return exceeds(format!("{} ms of CPU time", TRANSACTION_CPU_TIME_MAX.as_millis()));
            }
        }
        Ok(())
    }

    /// Runs a script, and appends its reply. If it ends with an error, undoes its changes and also returns the error.
    fn run_or_undo(
        &mut self,
        script: &Script,
        key: &mut ScriptKey,
        protocol: Protocol,
        out: &mut Vec<u8>,
    ) -> Option<String> {
        // The limit on a script's reply counts all bytes of its buffer.
        let (before, mut reply) = ((key.state.clone(), key.is_written), Vec::new());
        let Err(error) = self.run(script, key, protocol, &mut reply) else {
            out.append(&mut reply);
            return None;
        };
        (key.state, key.is_written) = before;
        key.unsupported = unsupported_in(&error).or(key.unsupported.take());
        Reply::new(out, protocol).error(&error);
        Some(error)
    }

    fn run(
        &mut self,
        script: &Script,
        key: &mut ScriptKey,
        protocol: Protocol,
        out: &mut Vec<u8>,
    ) -> Result<(), String> {
        let hash = match &script.source {
            ScriptSource::Text(text) => self.load(text)?,
            ScriptSource::Hash(digits) => hash_of_digits(digits).unwrap_or([0; 40]),
        };
        self.uses += 1;
        let kept = self.scripts.get_mut(&hash).ok_or("NOSCRIPT No matching script. Please use EVAL.")?;
        kept.last_use = self.uses;
        let mut machine = match kept.machine.take() {
            Some(machine) => machine,
            None => Machine::new(&kept.text, &hash)?,
        };
        let outcome = machine.run(script, key, protocol, out);
        // Keep the Lua state only after a successful run, because its contents are unknown after an error.
        if outcome.is_ok() && machine.is_small() {
            kept.machine = Some(machine);
            self.forget_machines();
        }
        outcome
    }

    /// Compiles and caches a script. Returns its hash.
    fn load(&mut self, text: &Bytes) -> Result<Hash, String> {
        let hash = hash_of(text);
        self.uses += 1;
        let last_use = self.uses;
        if let Some(kept) = self.scripts.get_mut(&hash) {
            kept.last_use = last_use;
            return Ok(hash);
        }
        let machine = Some(Machine::new(text, &hash)?);
        while (SCRIPTS_MAX <= self.scripts.len() || SCRIPTS_BYTES_MAX < self.bytes + text.len())
            && let Some(oldest) = self.scripts.iter().min_by_key(|(_, kept)| kept.last_use).map(|(hash, _)| *hash)
        {
            self.bytes -= self.scripts.remove(&oldest).map_or(0, |kept| kept.text.len());
        }
        self.bytes += text.len();
        // Copy the script text, because a slice would keep the whole command buffer in memory.
        self.scripts.insert(hash, KeptScript { text: Bytes::copy_from_slice(text), machine, last_use });
        self.forget_machines();
        Ok(hash)
    }

    fn forget_machines(&mut self) {
        let with_machine = self.scripts.values_mut().filter(|kept| kept.machine.is_some());
        if MACHINES_MAX < with_machine.count()
            && let Some(oldest) =
                self.scripts.values_mut().filter(|kept| kept.machine.is_some()).min_by_key(|kept| kept.last_use)
        {
            oldest.machine = None;
        }
    }
}

pub(crate) fn hash_of(text: &[u8]) -> Hash {
    let mut digits = [0; 40];
    let bytes = digest(&SHA1_FOR_LEGACY_USE_ONLY, text);
    for (index, byte) in bytes.as_ref().iter().enumerate() {
        for (place, half) in [(0, byte >> 4), (1, byte & 15)] {
            digits[2 * index + place] = b"0123456789abcdef"[usize::from(half)];
        }
    }
    digits
}

/// Parses a script hash from hexadecimal digits, which clients may write in upper case.
fn hash_of_digits(digits: &[u8]) -> Option<Hash> {
    let mut hash: Hash = digits.try_into().ok()?;
    hash.make_ascii_lowercase();
    Some(hash)
}
