//! Client errors. Each one reports whether a write may have happened and whether a retry may help.

use core::fmt::Display;
use core::time::Duration;
use std::sync::Arc;

use rondo_wire::message::quota::QuotaRefusal;
use rondo_wire::message::reply::{Receipt, Refusal};
use rondo_wire::message::site_fields::STANDBY_REFUSAL;

/// The error of a failed operation.
///
/// [`Error::changed`] reports whether a write may have happened despite the error. [`Error::is_retryable`] reports
/// whether the same call may succeed later.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    /// The cluster refused the request and changed nothing.
    #[error("refused: {}", message_of(*refusal, *retry_after))]
    Refused {
        /// Why the request was refused.
        refusal: Refusal,
        /// How long to wait before a retry, if the server sent a hint.
        retry_after: Option<Duration>,
    },
    /// A write reached at least one replica, but too few replicas acknowledged it in time. The write may still become
    /// visible.
    #[error("unknown: {} of {} required replicas acknowledged in time; the write may still appear", receipt.answered, receipt.required)]
    Unknown {
        /// How many replicas were required, and how many had acknowledged the write.
        receipt: Receipt,
    },
    /// The request was sent and no answer came in time: a get changed nothing, a write may have happened.
    #[error("no answer from {address} within {waited:?}")]
    NoAnswer {
        /// The node that the request was sent to.
        address: Arc<str>,
        /// How long the client waited.
        waited: Duration,
    },
    /// The connection ended after the request was sent: a get changed nothing, a write may have happened.
    #[error("the connection to {address} was lost before the answer came: {reason}")]
    ConnectionLost {
        /// The node that the request was sent to.
        address: Arc<str>,
        /// The cause, such as the socket error.
        reason: Arc<str>,
    },
    /// No known node could be reached, so nothing was sent.
    #[error("no node could be reached within the timeout; last tried {address}: {reason}")]
    Unreachable {
        /// The last address that was tried.
        address: Arc<str>,
        /// Why the connection to it failed.
        reason: Arc<str>,
    },
    /// The request could not be sent with enough time for an answer; nothing happened.
    #[error("the request timed out in the client's queue; nothing was sent")]
    NotSent,
    /// The server violated the protocol. The connection is closed.
    #[error("protocol error from {address}: {reason}")]
    Protocol {
        /// The address of the node.
        address: Arc<str>,
        /// The violation that was detected.
        reason: Arc<str>,
    },
    /// The server closed the connection with an error, or rejected the request.
    ///
    /// This error is also returned if the node refuses the login, has a certificate that the client refuses, belongs to
    /// another cluster, is older than rondo 0.6.0, or belongs to a standby ([`Error::is_standby`]). In these cases
    /// nothing was executed, and [`Error::changed`] is [`Changed::Nothing`].
    #[error("{address}{} {reason}", if is_entry_refused(reason) { ":" } else { " ended the connection:" })]
    Rejected {
        /// The address of the node.
        address: Arc<str>,
        /// The reason, as text for the user.
        reason: Arc<str>,
    },
    /// An argument is invalid; nothing was sent.
    #[error("{0}")]
    BadInput(BadInput),
}

/// An invalid argument, detected by the client before it sends anything.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadInput {
    /// The key's length is invalid: it must be 1 to [`rondo_wire::limits::KEY_BYTES_MAX`] bytes.
    #[error("a key must have 1 to 4096 bytes, this one has {bytes}")]
    Key {
        /// The actual length, in bytes.
        bytes: usize,
    },
    /// The value is longer than [`rondo_wire::limits::VALUE_BYTES_MAX`] bytes.
    #[error("a value must have at most 1048576 bytes, this one has {bytes}")]
    Value {
        /// The actual length, in bytes.
        bytes: usize,
    },
    /// The length of the keyspace name is invalid: it must be 1 to [`rondo_wire::limits::KEYSPACE_NAME_BYTES_MAX`]
    /// bytes.
    #[error("a keyspace name must have 1 to 64 bytes, this one has {bytes}")]
    Keyspace {
        /// The actual length, in bytes.
        bytes: usize,
    },
    /// The causal context is longer than [`rondo_wire::limits::CONTEXT_BYTES_MAX`] bytes.
    #[error("a context must have at most 16448 bytes, this one has {bytes}")]
    Context {
        /// The actual length, in bytes.
        bytes: usize,
    },
    /// The timeout is zero or longer than [`rondo_wire::limits::REQUEST_TIMEOUT_MAX`].
    #[error("the timeout must be greater than 0 and at most 60 s, this one is {timeout:?}")]
    Timeout {
        /// The rejected timeout.
        timeout: Duration,
    },
    /// The TTL must be greater than zero.
    #[error("the TTL must be greater than 0")]
    Ttl,
    /// The list of seed addresses is empty.
    #[error("no address was given: the client needs the address of at least one node")]
    NoAddress,
}

/// The prefix of the `reason` in [`Error::Rejected`] that marks a refused login. Prefixes are used instead of separate
/// `Error` variants, because a new variant would break programs that match the enum exhaustively.
const LOGIN_REFUSED: &str = "login refused: ";
/// The prefix of the reason in `Error::Rejected` when this client has refused a node.
const NODE_REFUSED: &str = "not connected: ";
/// The prefix of the reason in `Error::Rejected` when a request was refused, and the connection stays open.
const REQUEST_REFUSED: &str = "refused: ";
/// The prefix of the reason in `Error::Rejected` when a client of several sites has asked one that is not the primary.
const NO_PRIMARY: &str = "no primary: ";
/// The prefix of the reason in `Error::Unreachable` when the cause is in this process, and the node may be well.
const OUT_OF_SOCKETS: &str = "no socket is available: ";

/// Why a connection could not be opened. The variants are in ascending priority: if several nodes fail for different
/// reasons, the highest is reported.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum NotOpened {
    /// The client refused to use this node, for example because of an invalid certificate. Other nodes may be
    /// acceptable.
    NodeRefused,
    /// The node is unreachable and may come back.
    Unreachable,
    /// The node refused the login. Other nodes would normally refuse it too. They differ only if a network partition
    /// has left one with an outdated list of users.
    LoginRefused,
}

fn is_entry_refused(reason: &str) -> bool {
    [LOGIN_REFUSED, NODE_REFUSED, REQUEST_REFUSED, NO_PRIMARY].iter().any(|beginning| reason.starts_with(beginning))
}

/// Whether a write may have happened.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Changed {
    /// The write did not happen and never will.
    Nothing,
    /// The write may have happened, or may still happen.
    Perhaps,
}

impl Error {
    /// Builds the error for a login that the node at `address` refused.
    pub(crate) fn login_refused(address: &Arc<str>, reason: impl Display) -> Error {
        Error::Rejected { address: address.clone(), reason: format!("{LOGIN_REFUSED}{reason}").into() }
    }

    /// Builds the error for a node that the client refuses to use, for example because its certificate is invalid or
    /// the password would be sent without TLS.
    pub(crate) fn node_refused(address: &Arc<str>, reason: impl Display) -> Error {
        Error::Rejected { address: address.clone(), reason: format!("{NODE_REFUSED}{reason}").into() }
    }

    /// Builds the error for an unsupported request. Support is lacking either on the node at `address` or on another
    /// node involved in the request. The connection stays open.
    pub(crate) fn request_refused(address: &Arc<str>, reason: impl Display) -> Error {
        Error::Rejected { address: address.clone(), reason: format!("{REQUEST_REFUSED}{reason}").into() }
    }

    /// Builds the error for a request that a client of several sites sends again when it has found the primary.
    pub(crate) fn no_primary(address: &Arc<str>, reason: impl Display) -> Error {
        Error::Rejected { address: address.clone(), reason: format!("{NO_PRIMARY}{reason}").into() }
    }

    /// Builds the error for a request that was not sent, because the client has moved to another site.
    pub(crate) fn of_former_site(address: &Arc<str>) -> Error {
        Error::no_primary(address, "the client has moved to another site")
    }

    /// Builds the error for a connection that was not attempted, for lack of open files.
    pub(crate) fn out_of_sockets(address: &Arc<str>, reason: impl Display) -> Error {
        Error::Unreachable { address: address.clone(), reason: format!("{OUT_OF_SOCKETS}{reason}").into() }
    }

    pub(crate) fn is_out_of_sockets(&self) -> bool {
        matches!(self, Error::Unreachable { reason, .. } if reason.starts_with(OUT_OF_SOCKETS))
    }

    /// Builds the error for a call that the client refuses because it cannot work in this keyspace.
    pub(crate) fn unsuitable_keyspace(keyspace: &[u8], reason: &str) -> Error {
        Error::request_refused(&format!("keyspace {}", keyspace.escape_ascii()).into(), reason)
    }

    /// Converts an error from the read phase of a read-modify-write operation. The returned error reports
    /// [`Changed::Nothing`], because the write was never sent.
    pub(crate) fn of_read(self) -> Error {
        match &self {
            Error::NoAnswer { address, .. } | Error::ConnectionLost { address, .. } => {
                Error::Unreachable { address: address.clone(), reason: self.to_string().into() }
            }
            Error::Unknown { .. } => Error::Refused { refusal: Refusal::NotEnoughReplicas, retry_after: None },
            _ => self,
        }
    }

    /// Classifies a failure to connect, or returns `None` for any other error. After such a failure nothing was sent,
    /// so the caller can try another node.
    pub(crate) fn not_opened(&self) -> Option<NotOpened> {
        match self {
            Error::Rejected { reason, .. } if reason.starts_with(LOGIN_REFUSED) => Some(NotOpened::LoginRefused),
            Error::Rejected { reason, .. } if reason.starts_with(NODE_REFUSED) => Some(NotOpened::NodeRefused),
            Error::Unreachable { .. } => Some(NotOpened::Unreachable),
            _ => None,
        }
    }

    /// Whether a write that failed with this error may have happened anyway. Irrelevant for gets.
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

    /// Whether the same call may succeed later. This does not mean that a retry is safe: after [`Changed::Perhaps`] the
    /// write may be applied twice. In a last-write-wins keyspace, the duplicate is a later write of the same value. In
    /// a siblings keyspace, the duplicate may add a second sibling.
    pub fn is_retryable(&self) -> bool {
        match self {
            Error::Refused { refusal, .. } => refusal.is_retryable(),
            Error::Unknown { .. }
            | Error::NoAnswer { .. }
            | Error::ConnectionLost { .. }
            | Error::Unreachable { .. }
            | Error::NotSent => true,
            Error::Rejected { .. } => self.awaits_primary(),
            Error::Protocol { .. } | Error::BadInput(_) => false,
        }
    }

    /// Returns whether the cluster has refused the request because it is a standby, or is about to become one. Nothing
    /// has changed. A client of several sites returns this error only if none of them became the primary within the
    /// timeout, and it is then retryable.
    pub fn is_standby(&self) -> bool {
        self.standby_message().is_some()
    }

    /// The node's message, if this is the refusal of a standby.
    pub(crate) fn standby_message(&self) -> Option<&str> {
        let Error::Rejected { reason, .. } = self else { return None };
        let message = reason.strip_prefix(REQUEST_REFUSED).or_else(|| reason.strip_prefix(NO_PRIMARY))?;
        message.starts_with(STANDBY_REFUSAL).then_some(message)
    }

    /// True if a client of several sites tries again, outside its budget, until it has found the primary.
    pub(crate) fn awaits_primary(&self) -> bool {
        matches!(self, Error::Rejected { reason, .. } if reason.starts_with(NO_PRIMARY))
    }

    /// Returns whether a quota has caused this refusal, and which. Such an error has the refusal [`Refusal::Busy`], or
    /// [`Refusal::DiskFull`] for a full keyspace, and says when to try again.
    pub fn quota(&self) -> Option<QuotaRefusal> {
        let Error::Refused { refusal, retry_after } = self else { return None };
        QuotaRefusal::of(*refusal, *retry_after)
    }

    /// The delay of a rate refusal, or `None` for any other error.
    pub(crate) fn rate_delay(&self) -> Option<Duration> {
        let QuotaRefusal::Rate { after } = self.quota()? else { return None };
        Some(after).filter(|after| *after <= QuotaRefusal::DELAY_MAX)
    }

    /// A short identifier of the kind of error, such as `no_answer`, for logs and metric labels.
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

pub(crate) fn wrong_kind() -> Error {
    Error::Protocol { address: "the cluster".into(), reason: "the response type does not match the request".into() }
}

fn message_of(refusal: Refusal, retry_after: Option<Duration>) -> &'static str {
    QuotaRefusal::of(refusal, retry_after).map_or(words_of(refusal).1, QuotaRefusal::message)
}

/// Returns a refusal's identifier (for tables, logs and JSON) and its message for users.
fn words_of(refusal: Refusal) -> (&'static str, &'static str) {
    match refusal {
        Refusal::NotEnoughReplicas => {
            ("not_enough_replicas", "not enough replicas are reachable; try later, or lower the consistency level")
        }
        Refusal::Busy => ("busy", "the node is busy; try later"),
        Refusal::DeadlinePassed => {
            ("deadline_passed", "the request timed out before any work was done; retry with a longer timeout")
        }
        Refusal::UnknownKeyspace => ("unknown_keyspace", "there is no keyspace of that name"),
        Refusal::BadKey => ("bad_key", "a key must have 1 to 4096 bytes"),
        Refusal::ValueTooLarge => ("value_too_large", "a value must have at most 1048576 bytes"),
        Refusal::BadContext => (
            "bad_context",
            "the causal context is stale or was not returned by a get or put of this key; read the key again",
        ),
        Refusal::ContextFromFuture => (
            "context_from_future",
            "the causal context has a timestamp in the future; check that the clocks of the nodes agree",
        ),
        Refusal::BadQuorum => (
            "bad_quorum",
            "R and W must be between 1 and the key's replica count (N, or the node count if that is lower), and cannot \
             be set for registers",
        ),
        Refusal::TooManySiblings => (
            "too_many_siblings",
            "the key has too many siblings (concurrent values); read the key, merge its values, and put the result \
             with the context of that read",
        ),
        Refusal::ClockSkew => ("clock_skew", "the node's clock differs too much from its peers; try another node"),
        Refusal::DiskFailed => ("disk_failed", "the node's disk is failing or not responding; try another node"),
        Refusal::DiskFull => ("disk_full", "the node's disk is full: it accepts only deletes; try another node"),
        Refusal::Unreadable => {
            ("unreadable", "the node could not read the stored bytes of the requested data; try another node")
        }
        Refusal::Stopping => ("stopping", "the node is stopping; try another node"),
        Refusal::BadRequest => ("bad_request", "the node rejected the request as malformed"),
        Refusal::ReplyFull => {
            ("reply_full", "the reply is too large to include this key; request it in a smaller batch")
        }
        Refusal::EpochTooOld => {
            ("epoch_too_old", "the node does not have the current cluster topology yet; try another node")
        }
        Refusal::OtherPolicy => (
            "other_policy",
            "the keyspace does not support this operation: conditional writes and additions need register \
             keyspaces",
        ),
        Refusal::NotRemembered => (
            "not_remembered",
            "the change may already have been applied, but the node cannot tell; get the key to check its value",
        ),
        Refusal::BadTtl => ("bad_ttl", "the TTL exceeds the keyspace's maximum; `rondo keyspace list` shows the limit"),
        Refusal::HintsFull => (
            "hints_full",
            "replicas are down, and the hint storage for their missed writes is full; restart those nodes, or try \
             later",
        ),
    }
}
