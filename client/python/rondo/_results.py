"""The results of requests."""

from collections.abc import Callable
from dataclasses import dataclass
from datetime import datetime, timezone
from typing import Any

from ._errors import ConflictError, RondoError, SiblingsError, error_of

_LAST_TIME = datetime(9999, 12, 31, tzinfo=timezone.utc).timestamp()


@dataclass(frozen=True, slots=True)
class Entry:
    """The state of a key. True if it has a value."""

    values: list[bytes]
    """Empty if the key is absent; several values are siblings."""
    context: bytes
    """Pass it to `put` or `delete` to replace exactly these values, which are none if the key is absent."""
    expires_at: datetime | None
    """When the first of the values expires."""

    def __bool__(self) -> bool:
        return bool(self.values)


@dataclass(frozen=True, slots=True)
class Written:
    """The result of a put or delete, which is on disk at W nodes."""

    context: bytes | None
    """The context for the next write, which keeps unseen siblings. None if a batch's reply had no space for it."""
    versions: int
    """The number of values that the key has after the write."""


@dataclass(frozen=True, slots=True)
class Change:
    """The result of a conditional write. True if it was applied."""

    applied: bool
    value: bytes | None
    """If the write was not applied, the value that the key has instead."""
    context: bytes
    """The version of the register."""

    def __bool__(self) -> bool:
        return self.applied


@dataclass(frozen=True, slots=True)
class KeyState:
    """A state of a key in a watch or a feed. It is never older than the key's previous one."""

    key: bytes
    entry: Entry

    @property
    def value(self) -> bytes | None:
        """The value, or None if the key is absent. Raises `SiblingsError` if it has several, which `entry` has."""
        if len(self.entry.values) > 1:
            raise SiblingsError(f"the key has {len(self.entry.values)} siblings: merge entry.values")
        return self.entry.values[0] if self.entry else None


@dataclass(frozen=True, slots=True)
class Reset:
    """A feed begins to list all keys: at its start, after a restore, or if its cursor has expired. Delete that one."""


@dataclass(frozen=True, slots=True)
class Listing:
    """A cursor within a listing. Store it with the keys that have had no event since `Reset`."""

    cursor: str


@dataclass(frozen=True, slots=True)
class Loaded:
    """The listing has ended. Drop the keys that had no event since `Reset`, and then store the cursor."""

    cursor: str


@dataclass(frozen=True, slots=True)
class Progress:
    """A later cursor. Store it after the earlier events have taken effect."""

    cursor: str


FeedEvent = KeyState | Reset | Listing | Loaded | Progress


def _entry_of(values: list[bytes], context: bytes, expires_at: float | None) -> Entry:
    expiry = None if expires_at is None else datetime.fromtimestamp(min(expires_at, _LAST_TIME), timezone.utc)
    return Entry(values, context, expiry)


def _build(reply: Any) -> Any:
    return _BUILDERS[reply[0]](*reply[1]) if type(reply) is tuple else reply


_BUILDERS: dict[str, Callable[..., object]] = {
    "Entry": _entry_of,
    "Written": Written,
    "Change": Change,
    "KeyState": lambda key, entry: KeyState(key, _build(entry)),
    "Reset": Reset,
    "Listing": Listing,
    "Loaded": Loaded,
    "Progress": Progress,
    "batch": lambda *replies: [_build(reply) for reply in replies],
    "page": lambda keys, cursor: (keys, cursor),
    "error": error_of,
}


def result_of(reply: object) -> Any:
    """Returns or raises what a reply of the native module stands for. A tuple names a builder and its arguments."""
    result = _build(reply)
    if isinstance(result, RondoError):
        raise result
    return result


def sum_of(change: Change) -> int:
    if not change or change.value is None:
        raise ConflictError(f"the value {(change.value or b'')[:40]!r} is not a 64-bit integer, or the sum overflows")
    return int(change.value)
