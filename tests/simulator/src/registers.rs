//! Simulated register clients. Each runs one operation at a time and retries it until it learns the outcome.
//!
//! They call the cores directly, without a connection, so any request or reply can be lost, delayed, or arrive while
//! another node is handling the same request. Each operation is recorded as a [`RegisterOperation`].

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use rondo_protocol::causality::Ballot;
use rondo_protocol::now::Instant;
use rondo_protocol::register::RegisterRecord;
use rondo_protocol::ring::ObjectKey;
use rondo_protocol::wire::reply::{DataReply, Refusal};
use rondo_protocol::wire::request::{Action, Change, Condition, DataRequest, RequestOptions};

use crate::edits::{self, ChangeEdit};
use crate::profile::RegisterMix;
use crate::random::{Permille, Random};

/// The keyspace of the registers.
pub const KEYSPACE: &str = "registers";
/// The maximum TTL of a value.
const TTL_MAX: Duration = Duration::from_millis(500);
/// The upper bound of the random timeout after which a client retries.
const PATIENCE_MAX: Duration = Duration::from_millis(500);

/// An operation on a register.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RegisterCall {
    Get,
    /// A read of any single copy.
    Look,
    /// A change, with the last version of the register that the client has seen.
    Change(Condition, Action, Ballot),
}

/// The final outcome of an operation, as its client saw it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// A read returned this value and version.
    Holds(Option<i64>, Ballot),
    /// The change created this version. An addition also returns the sum.
    Changed(Ballot, Option<i64>),
    /// The edit was applied. An addition returns the sum. Edits return no version.
    Edited(Option<i64>),
    /// The condition failed. The register has this value and version.
    Conflict(Option<i64>, Ballot),
    /// The condition of an edit failed. The register has this value. Edits return no version.
    Found(Option<i64>),
    Unknown,
    /// The operation did not and will not take effect.
    Nothing,
}

/// One operation in the history, including all its attempts.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RegisterOperation {
    /// The key, counted from 0.
    pub key: usize,
    pub call: RegisterCall,
    /// The TTL of the value that it writes.
    pub ttl: Option<Duration>,
    /// The time of the first attempt.
    pub started: Instant,
    /// The time at which the client learned the outcome or gave up.
    pub ended: Option<Instant>,
    pub outcome: Outcome,
}

/// All register clients and their history.
#[derive(Debug)]
pub struct Registers {
    mix: RegisterMix,
    random: Random,
    clients: Vec<Client>,
    left: usize,
    tries: u64,
    pub epoch: u64,
    /// The operations, in the order in which they started.
    pub history: Vec<RegisterOperation>,
}

#[derive(Debug, Default)]
struct Client {
    id: u64,
    number: u64,
    /// The last context received for each key, and its version.
    seen: BTreeMap<usize, (Bytes, Ballot)>,
    asked: Option<Asked>,
}

/// A client's operation in progress.
#[derive(Clone, Debug)]
struct Asked {
    /// The operation's index in the history.
    place: usize,
    request: DataRequest,
    /// The number of the current attempt. Replies to earlier attempts are ignored.
    latest: u64,
    tries: u32,
    /// Whether an attempt may have taken effect or still may. `was_doubtful` is the value before the latest attempt.
    is_doubtful: bool,
    was_doubtful: bool,
    /// Edits are not deduplicated, so a retry could apply one twice.
    is_edit: bool,
}

/// One attempt of an operation.
#[derive(Clone, Debug)]
pub struct Try {
    /// Identifies the reply to this attempt.
    pub number: u64,
    pub request: DataRequest,
    /// The time until the client's next turn if no reply arrives.
    pub patience: Duration,
}

/// The key of the register with this number.
pub fn object_key(key: usize) -> ObjectKey {
    ObjectKey::new(KEYSPACE.as_bytes(), format!("r{key}").as_bytes()).expect("a short name")
}

impl Registers {
    /// Creates the clients, with an empty history.
    pub fn new(mix: RegisterMix, mut random: Random) -> Registers {
        let client = |_| Client { id: random.draw(), ..Client::default() };
        let clients = (0..mix.clients).map(client).collect();
        Registers { mix, random, clients, left: mix.operations, tries: 0, epoch: 0, history: Vec::new() }
    }

    /// How many clients there are.
    pub fn clients(&self) -> usize {
        self.clients.len()
    }

    /// Whether all operations have been answered or given up.
    pub fn are_done(&self) -> bool {
        self.left == 0 && self.clients.iter().all(|client| client.asked.is_none())
    }

    /// Sets the number of operations that remain to be started.
    pub fn end_with(&mut self, operations: usize) {
        self.left = operations;
    }

    /// Returns a client's next attempt: a retry or a new operation. `None` if no operations remain.
    pub fn take_turn(&mut self, client: usize, now: Instant) -> Option<Try> {
        let has_given_up = self.clients[client]
            .asked
            .as_ref()
            .is_some_and(|asked| asked.tries == self.mix.tries_max || (asked.is_edit && asked.is_doubtful));
        if has_given_up {
            self.end(client, now, None);
        }
        if self.clients[client].asked.is_none() {
            self.left = self.left.checked_sub(1)?;
            self.draw(client, now);
        }
        self.tries += 1;
        let asked = self.clients[client].asked.as_mut()?;
        (asked.latest, asked.tries) = (self.tries, asked.tries + 1);
        asked.was_doubtful = core::mem::replace(&mut asked.is_doubtful, true);
        let patience = self.random.time(Duration::from_millis(5), PATIENCE_MAX);
        Some(Try { number: self.tries, request: asked.request.clone(), patience })
    }

    fn draw(&mut self, client: usize, now: Instant) {
        let random = &mut self.random;
        let key = random.index(self.mix.keys);
        if random.happens(self.mix.new_sessions) {
            (self.clients[client].id, self.clients[client].number) = (random.draw(), 0);
        }
        let place = self.history.len();
        let is_new = !self.clients[client].seen.contains_key(&key);
        // A client that has seen nothing reads first, because the register may have been purged.
        let change = if is_new && random.happens(Permille(500)) || random.happens(Permille(300)) {
            None
        } else {
            let held = self.history.iter().rev().find_map(|told| told.shown(key)).flatten();
            let condition = match random.below(8) {
                0 => Condition::Absent,
                1 | 2 => Condition::Unchanged,
                3 => Condition::Value(held.unwrap_or_default().to_string().into()),
                _ => Condition::Always,
            };
            let action = match random.below(8) {
                0 => Action::Delete,
                1..4 => Action::Add(random.between(1, 9) as i64),
                _ => Action::Put((place as i64 * 1000).to_string().into()),
            };
            Some((condition, action))
        };
        // Uses no random number, so that enabling these reads leaves the rest of the run unchanged.
        let is_look = change.is_none() && self.mix.looks && place.is_multiple_of(3);
        let is_brief = change.is_some() && random.happens(self.mix.brief);
        let ttl = is_brief.then(|| random.time(Duration::from_millis(1), TTL_MAX));
        let is_edit = change.is_some() && random.happens(self.mix.edits);
        self.request(client, key, change, ttl, now);
        if is_edit {
            self.edit_instead(client, key);
        }
        if is_look && let Some(asked) = &mut self.clients[client].asked {
            asked.request.options_mut().takes_any_copy = true;
            self.history[place].call = RegisterCall::Look;
        }
    }

    /// Replaces the client's pending change with an equivalent edit.
    fn edit_instead(&mut self, client: usize, key: usize) {
        let Some(asked) = &mut self.clients[client].asked else { return };
        let RegisterOperation { call: RegisterCall::Change(condition, action, known), ttl, .. } =
            self.history[asked.place].clone()
        else {
            return;
        };
        let edit = Arc::new(ChangeEdit { condition, action, known, ttl });
        asked.request = DataRequest::Edit { key: object_key(key), options: RequestOptions::default(), edit };
        asked.is_edit = true;
    }

    /// Sets the operation that a client sends from its next turn on. A `change` of `None` means a get.
    pub fn request(
        &mut self,
        client: usize,
        key: usize,
        change: Option<(Condition, Action)>,
        ttl: Option<Duration>,
        now: Instant,
    ) {
        let place = self.history.len();
        let (call, request) = if let Some((condition, action)) = change {
            let (context, version) = self.clients[client].seen.get(&key).cloned().unwrap_or_default();
            let asking = &mut self.clients[client];
            asking.number += 1;
            let change = Box::new(Change {
                client: asking.id,
                number: asking.number,
                since: self.epoch,
                context,
                condition: condition.clone(),
                action: action.clone(),
            });
            let options = RequestOptions { ttl, ..RequestOptions::default() };
            let request = DataRequest::Change { key: object_key(key), options, change };
            (RegisterCall::Change(condition, action, version), request)
        } else {
            (RegisterCall::Get, DataRequest::Get { key: object_key(key), options: RequestOptions::default() })
        };
        self.history.push(RegisterOperation { key, call, ttl, started: now, ended: None, outcome: Outcome::Unknown });
        self.clients[client].asked = Some(Asked {
            place,
            request,
            latest: 0,
            tries: 0,
            is_doubtful: false,
            was_doubtful: false,
            is_edit: false,
        });
    }

    /// Handles a reply. Returns the client whose next turn should be moved up, or an error if the reply is invalid.
    pub fn on_reply(&mut self, number: u64, now: Instant, reply: &DataReply) -> Result<Option<usize>, String> {
        let is_his = |client: &Client| client.asked.as_ref().is_some_and(|asked| asked.latest == number);
        let Some(client) = self.clients.iter().position(is_his) else { return Ok(None) };
        let Some(asked) = &mut self.clients[client].asked else { return Ok(None) };
        let record = |object| RegisterRecord::of(object).ok_or_else(|| format!("{reply:?} tells of no register"));
        let is_look = self.history[asked.place].call == RegisterCall::Look;
        let outcome = match reply {
            // A single-copy read bypasses consensus, so it can be refused because of clock skew.
            DataReply::Refused { refusal: Refusal::ClockSkew, .. } if is_look => Outcome::Nothing,
            DataReply::Found { object, .. } => {
                record(object).map(|record| Outcome::Holds(value(&record), record.written))?
            }
            DataReply::NotFound { object, .. } => {
                let record = object.as_ref().map(record).transpose()?.unwrap_or_default();
                Outcome::Holds(None, record.written)
            }
            DataReply::Changed { object, .. } => {
                record(object).map(|record| Outcome::Changed(record.written, value(&record)))?
            }
            DataReply::Conflict { object, .. } => {
                record(object).map(|record| Outcome::Conflict(value(&record), record.written))?
            }
            DataReply::Edited { answer, .. } => {
                edits::outcome(answer).ok_or_else(|| format!("{reply:?} is no answer of an edit"))?
            }
            DataReply::Refused { refusal: Refusal::NotRemembered, .. } if !asked.was_doubtful => Outcome::Nothing,
            DataReply::Refused { refusal: Refusal::NotRemembered, .. } => Outcome::Unknown,
            DataReply::Refused { refusal, .. } if refusal.is_retryable() => {
                asked.is_doubtful = asked.was_doubtful;
                return Ok(Some(client));
            }
            DataReply::Unknown { .. } => return Ok(Some(client)),
            DataReply::Refused { .. }
            | DataReply::Stored { .. }
            | DataReply::Watched { .. }
            | DataReply::Keys { .. } => return Err(format!("{reply:?}")),
        };
        let key = self.history[asked.place].key;
        if let DataReply::Refused { .. } = reply {
            self.clients[client].seen.remove(&key);
        }
        if is_look {
            // The context of a single-copy read must not be sent with a change.
        } else if let DataReply::Found { object, .. }
        | DataReply::NotFound { object: Some(object), .. }
        | DataReply::Changed { object, .. }
        | DataReply::Conflict { object, .. } = reply
        {
            let mut context = Vec::new();
            object.append_context(object_key(key).token().low32(), &mut context);
            let version = record(object)?.written;
            self.clients[client].seen.insert(key, (context.into(), version));
        }
        self.end(client, now, Some(outcome));
        Ok(Some(client))
    }

    /// Ends the client's operation. An `outcome` of `None` means that the client gave up.
    fn end(&mut self, client: usize, now: Instant, outcome: Option<Outcome>) {
        let Some(asked) = self.clients[client].asked.take() else { return };
        let told = &mut self.history[asked.place];
        let nothing = if asked.is_doubtful { Outcome::Unknown } else { Outcome::Nothing };
        (told.ended, told.outcome) = (Some(now), outcome.unwrap_or(nothing));
    }
}

impl RegisterOperation {
    /// The register version that the client received, if any.
    pub fn version(&self) -> Option<Ballot> {
        match self.outcome {
            Outcome::Holds(_, version) | Outcome::Changed(version, _) | Outcome::Conflict(_, version) => Some(version),
            Outcome::Edited(_) | Outcome::Found(_) | Outcome::Unknown | Outcome::Nothing => None,
        }
    }

    /// The value of `key` that this operation observed, if it observed one.
    fn shown(&self, key: usize) -> Option<Option<i64>> {
        match self.outcome {
            Outcome::Holds(value, _) | Outcome::Conflict(value, _) | Outcome::Found(value) if self.key == key => {
                Some(value)
            }
            _ => None,
        }
    }
}

fn value(record: &RegisterRecord) -> Option<i64> {
    record.value.as_ref().map(|value| core::str::from_utf8(value).ok().and_then(|text| text.parse().ok()).unwrap_or(-1))
}
