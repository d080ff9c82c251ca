//! What can go wrong, and the two things that a caller wants to know of it: did anything change, does trying again help.

use core::fmt::Display;
use core::time::Duration;
use std::sync::Arc;

use rondo_protocol::wire::reply::{Receipt, Refusal};

/// Why an operation has no result.
///
/// [`Error::changed`] says whether a write may have happened all the same; [`Error::is_retryable`] whether the same call
/// may do better a moment later.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    /// The cluster said no before it did anything.
    #[error("refused: {}", words_of(*refusal).1)]
    Refused {
        /// The reason.
        refusal: Refusal,
        /// When to return, if the server said.
        retry_after: Option<Duration>,
    },
    /// A write reached some replica, but fewer acknowledged in time than were required. It may still appear.
    #[error("unknown: {} of {} required replicas acknowledged in time; the write may still appear", receipt.answered, receipt.required)]
    Unknown {
        /// The replicas that had answered.
        receipt: Receipt,
    },
    /// The request was sent and no answer came in time: a get changed nothing, a write may have happened.
    #[error("no answer from {address} within {waited:?}")]
    NoAnswer {
        /// The node that the request was sent to.
        address: Arc<str>,
        /// How long.
        waited: Duration,
    },
    /// The connection ended after the request was sent: a get changed nothing, a write may have happened.
    #[error("the connection to {address} was lost before the answer came: {reason}")]
    ConnectionLost {
        /// The node that the request was sent to.
        address: Arc<str>,
        /// What the socket said.
        reason: Arc<str>,
    },
    /// No known node could be reached, so nothing was sent.
    #[error("no node could be reached within the timeout; last tried {address}: {reason}")]
    Unreachable {
        /// The last address that was tried.
        address: Arc<str>,
        /// What it said.
        reason: Arc<str>,
    },
    /// The timeout passed before the request could be sent; nothing happened.
    #[error("the timeout passed while the request waited for its turn; nothing was sent")]
    NotSent,
    /// The server speaks something else, or not sense. Nothing more is sent on that connection.
    #[error("{address} does not speak the protocol as it should: {reason}")]
    Protocol {
        /// The address of the node.
        address: Arc<str>,
        /// What was wrong with the bytes.
        reason: Arc<str>,
    },
    /// The server ended the connection with a reason of its own, or it does not let this client in: then nothing was sent, and
    /// [`Error::changed`] is [`Changed::Nothing`].
    #[error("{address}{} {reason}", if is_entry_refused(reason) { ":" } else { " ended the connection:" })]
    Rejected {
        /// The address of the node.
        address: Arc<str>,
        /// Its words.
        reason: Arc<str>,
    },
    /// The call itself cannot be right; nothing was sent.
    #[error("{0}")]
    BadInput(BadInput),
}

/// What is wrong with a call.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadInput {
    /// Keys have 1 to [`rondo_protocol::limits::KEY_BYTES_MAX`] bytes.
    #[error("a key has 1 to 4096 bytes, this one has {bytes}")]
    Key {
        /// How many it has.
        bytes: usize,
    },
    /// Values have at most [`rondo_protocol::limits::VALUE_BYTES_MAX`] bytes.
    #[error("a value has at most 1048576 bytes, this one has {bytes}")]
    Value {
        /// How many it has.
        bytes: usize,
    },
    /// Keyspace names have 1 to [`rondo_protocol::limits::KEYSPACE_NAME_BYTES_MAX`] bytes.
    #[error("a keyspace name has 1 to 64 bytes, this one has {bytes}")]
    Keyspace {
        /// How many it has.
        bytes: usize,
    },
    /// Contexts have at most [`rondo_protocol::limits::CONTEXT_BYTES_MAX`] bytes.
    #[error("a context has at most 16448 bytes, this one has {bytes}")]
    Context {
        /// How many it has.
        bytes: usize,
    },
    /// Timeouts are at most [`rondo_protocol::limits::REQUEST_TIMEOUT_MAX`] and not zero.
    #[error("a timeout is more than zero and at most 60 s, this one is {timeout:?}")]
    Timeout {
        /// What it is.
        timeout: Duration,
    },
    /// Nothing can be written for no time.
    #[error("a time to live is more than zero")]
    Ttl,
    /// A client needs at least one address to begin with.
    #[error("no address was given")]
    NoAddress,
}

/// How the reasons of [`Error::Rejected`] begin if the node has refused the login, or this client the node. Released programs match
/// all variants and their fields, so there can be no new one.
const LOGIN_REFUSED: &str = "login refused: ";
const NODE_REFUSED: &str = "not connected: ";
/// The same if a node has an older version than the request needs.
const REQUEST_REFUSED: &str = "refused: ";

/// Why no connection could be opened. If several nodes were tried, the greatest is told.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum NotOpened {
    /// Other nodes may be fit.
    NodeRefused,
    /// The node may return.
    Unreachable,
    /// All nodes know the same users, but for those that are cut off.
    LoginRefused,
}

fn is_entry_refused(reason: &str) -> bool {
    [LOGIN_REFUSED, NODE_REFUSED, REQUEST_REFUSED].iter().any(|beginning| reason.starts_with(beginning))
}

/// Whether a write may have happened.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Changed {
    /// Certainly not.
    Nothing,
    /// It may have happened, or may still happen.
    Perhaps,
}

impl Error {
    /// The node at `address` does not take the login.
    pub(crate) fn login_refused(address: &Arc<str>, reason: impl Display) -> Error {
        Error::Rejected { address: address.clone(), reason: format!("{LOGIN_REFUSED}{reason}").into() }
    }

    /// The node at `address` cannot prove that it is the right one, or may not hear the password.
    pub(crate) fn node_refused(address: &Arc<str>, reason: impl Display) -> Error {
        Error::Rejected { address: address.clone(), reason: format!("{NODE_REFUSED}{reason}").into() }
    }

    /// The node at `address`, or one that it needs, does not know the request. The connection stays.
    pub(crate) fn request_refused(address: &Arc<str>, reason: impl Display) -> Error {
        Error::Rejected { address: address.clone(), reason: format!("{REQUEST_REFUSED}{reason}").into() }
    }

    /// Why no connection could be opened, if that is the error. Nothing was sent, so another node may be asked.
    pub(crate) fn not_opened(&self) -> Option<NotOpened> {
        match self {
            Error::Rejected { reason, .. } if reason.starts_with(LOGIN_REFUSED) => Some(NotOpened::LoginRefused),
            Error::Rejected { reason, .. } if reason.starts_with(NODE_REFUSED) => Some(NotOpened::NodeRefused),
            Error::Unreachable { .. } => Some(NotOpened::Unreachable),
            _ => None,
        }
    }

    /// Whether a write that ended in this error may have happened all the same. For a get the answer does not matter.
    pub fn changed(&self) -> Changed {
        match self {
            Error::Refused { .. } | Error::Unreachable { .. } | Error::NotSent | Error::BadInput(_) => Changed::Nothing,
            Error::Rejected { reason, .. } if is_entry_refused(reason) => Changed::Nothing,
            Error::Unknown { .. }
            | Error::NoAnswer { .. }
            | Error::ConnectionLost { .. }
            | Error::Protocol { .. }
            | Error::Rejected { .. } => Changed::Perhaps,
        }
    }

    /// Whether the same call may do better a moment later. It says nothing about safety: a write whose error has
    /// [`Changed::Perhaps`] may then happen twice, which in a last-write-wins keyspace is a later write of the same
    /// value, and in a siblings keyspace may be a second sibling.
    pub fn is_retryable(&self) -> bool {
        match self {
            Error::Refused { refusal, .. } => refusal.is_retryable(),
            Error::Unknown { .. }
            | Error::NoAnswer { .. }
            | Error::ConnectionLost { .. }
            | Error::Unreachable { .. }
            | Error::NotSent => true,
            Error::Protocol { .. } | Error::Rejected { .. } | Error::BadInput(_) => false,
        }
    }

    /// One word for tables and logs, the same for all errors of a kind.
    pub fn kind(&self) -> &'static str {
        match self {
            Error::Refused { refusal, .. } => words_of(*refusal).0,
            Error::Unknown { .. } => "unknown",
            Error::NoAnswer { .. } => "no_answer",
            Error::ConnectionLost { .. } => "connection_lost",
            Error::Unreachable { .. } => "unreachable",
            Error::NotSent => "not_sent",
            Error::Protocol { .. } => "protocol",
            Error::Rejected { .. } => "rejected",
            Error::BadInput(_) => "bad_input",
        }
    }
}

/// What to call a refusal in tables, logs and JSON, and what to say of it to people.
fn words_of(refusal: Refusal) -> (&'static str, &'static str) {
    match refusal {
        Refusal::NotEnoughReplicas => (
            "not_enough_replicas",
            "fewer replicas are reachable than the request requires; try later, or require fewer",
        ),
        Refusal::Busy => ("busy", "the node is busy; try later"),
        Refusal::DeadlinePassed => {
            ("deadline_passed", "the timeout passed before any work was done; try again, with more time")
        }
        Refusal::UnknownKeyspace => ("unknown_keyspace", "there is no keyspace of that name"),
        Refusal::BadKey => ("bad_key", "a key has 1 to 4096 bytes"),
        Refusal::ValueTooLarge => ("value_too_large", "a value has at most 1048576 bytes"),
        Refusal::BadContext => (
            "bad_context",
            "the context is not one that a get or put of this key gave, or the register was changed since; get the key",
        ),
        Refusal::ContextFromFuture => {
            ("context_from_future", "the context names a time that has not come yet; compare the clocks of the nodes")
        }
        Refusal::BadQuorum => (
            "bad_quorum",
            "R and W are 1 to the number of replicas that the key has, which is less than N while there are fewer nodes; registers take neither",
        ),
        Refusal::TooManySiblings => (
            "too_many_siblings",
            "the key has too many siblings; get it, merge them, and put with the context of the get",
        ),
        Refusal::ClockSkew => ("clock_skew", "the node's clock is too far from its peers'; another node may do it"),
        Refusal::DiskFailed => ("disk_failed", "the node's disk fails or does not answer; another node may do it"),
        Refusal::DiskFull => ("disk_full", "the node's disk is full: it takes only deletes; another node may do it"),
        Refusal::Unreadable => ("unreadable", "the node could not read the stored bytes; another node may do it"),
        Refusal::Stopping => ("stopping", "the node is stopping; another node may do it"),
        Refusal::BadRequest => ("bad_request", "the request is not valid"),
        Refusal::ReplyFull => ("reply_full", "the reply has no room for this key; ask again for it in a smaller batch"),
        Refusal::EpochTooOld => {
            ("epoch_too_old", "the node does not know yet how the cluster looks now; another node may do it")
        }
        Refusal::OtherPolicy => (
            "other_policy",
            "the keyspace does not know this operation: registers are changed, keys of other keyspaces are put and deleted",
        ),
        Refusal::NotRemembered => (
            "not_remembered",
            "the change may have been made before, and been forgotten; get the key to see what it holds",
        ),
        Refusal::BadTtl => {
            ("bad_ttl", "the keyspace does not allow so long a time to live; rondo keyspace list shows which")
        }
        Refusal::HintsFull => (
            "hints_full",
            "replicas are away, and what is kept for them has no room for more; bring them back, or try later",
        ),
    }
}
