"""The exceptions. Their class says whether a write may have happened."""


class RondoError(Exception):
    """The base of all exceptions of this package."""

    kind: str = ""
    """A short identifier for logs and metrics, such as `not_enough_replicas`."""
    retryable: bool = False
    """True if the same call may succeed later."""
    retry_after: float | None = None
    """The seconds that the node asks the client to wait before it tries again."""


class NotAppliedError(RondoError):
    """The request has changed nothing, and never will."""


class InvalidArgumentError(NotAppliedError, ValueError):
    """An argument or setting is invalid, or the keyspace does not exist or does not permit the request."""


class StandbyError(InvalidArgumentError):
    """The cluster is a standby. With several sites: none of them has become the primary within the timeout."""


class UnavailableError(NotAppliedError):
    """Too few nodes could serve the request within its timeout."""


class ConflictError(NotAppliedError):
    """The key is not in the state that the write requires."""


class SiblingsError(NotAppliedError):
    """The key has several values, and the method returns only one."""


class LockTimeoutError(NotAppliedError, TimeoutError):
    """Another client held the lock for the whole wait."""


class OutcomeUnknownError(RondoError):
    """The write may have happened, or may still happen."""


class LockLostError(RondoError):
    """The lease ended before the lock was released, so another client may have held it meanwhile."""


_CONFLICTS = {"bad_context", "not_remembered", "too_many_siblings"}
_INVALID = {"bad_input", "bad_key", "bad_quorum", "bad_ttl", "other_policy", "unknown_keyspace", "value_too_large"}


def error_of(
    kind: str,
    message: str,
    is_unknown: bool = False,
    is_retryable: bool = False,
    retry_after: float | None = None,
    is_standby: bool = False,
) -> RondoError:
    """Builds the exception for an error of the Rust client."""
    error: RondoError
    if is_unknown:
        error = OutcomeUnknownError(message)
    elif is_standby:
        error = StandbyError(message)
    elif kind == "siblings":
        error = SiblingsError(message)
    elif kind in _CONFLICTS:
        error = ConflictError(message)
    elif kind in _INVALID or (kind == "rejected" and not is_retryable):
        advice = ", or this user lacks the right" if kind == "unknown_keyspace" else ""
        error = InvalidArgumentError(message + advice)
    elif is_retryable:
        error = UnavailableError(message)
    else:
        error = NotAppliedError(message)
    error.kind, error.retryable, error.retry_after = kind, is_retryable, retry_after
    return error
