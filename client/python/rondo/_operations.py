"""The types of arguments, and the operations of a batch."""

import math
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from datetime import timedelta
from typing import Literal, TypeVar

Data = str | bytes | bytearray
"""A key or value. Text is stored as UTF-8."""
Seconds = float | timedelta
Level = int | Literal["one", "quorum", "all"]
Step = tuple[str, Data, Data | None, float | None, bytes | None]

K = TypeVar("K", bound=Data)
V = TypeVar("V", bound=Data | None)


@dataclass(frozen=True, slots=True)
class Get:
    """Reads a key; the result is an `Entry`."""

    key: Data


@dataclass(frozen=True, slots=True)
class Put:
    """Writes a key; the result is `Written`."""

    key: Data
    value: Data
    ttl: Seconds | None = None
    context: bytes | None = None


@dataclass(frozen=True, slots=True)
class Delete:
    """Deletes a key; the result is `Written`."""

    key: Data
    context: bytes | None = None


def seconds(time: Seconds) -> float:
    # `fsum` converts any number, as `float` does, but no text.
    return time.total_seconds() if isinstance(time, timedelta) else math.fsum([time])


def ttl_seconds(ttl: Seconds | None) -> float | None:
    return None if ttl is None else seconds(ttl)


def step_of(operation: Get | Put | Delete) -> Step:
    match operation:
        case Get(key):
            return ("get", key, None, None, None)
        case Put(key, value, ttl, context):
            return ("put", key, value, ttl_seconds(ttl), context)
        case Delete(key, context):
            return ("delete", key, None, None, context)
    raise TypeError(f"a batch takes Get, Put and Delete, not {type(operation).__name__}")


def key_list(keys: Iterable[Data]) -> list[Data]:
    if isinstance(keys, Data):
        raise TypeError("expected several keys, not one")
    return list(keys)


def pairs_of(items: Mapping[K, Data] | Iterable[tuple[K, Data]]) -> Iterable[tuple[K, Data]]:
    """Of several pairs with equal keys only the last is kept, because a batch has no order."""
    return dict(items).items()
