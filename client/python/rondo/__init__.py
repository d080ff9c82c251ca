"""The client of rondo, a leaderless key-value store.

>>> with Client("127.0.0.1:7600") as client:
...     written = client.put("user:1", "ada")
...     client.get_text("user:1")
'ada'

`AsyncClient` has the same methods for asyncio.
"""

from ._asyncio import AsyncClient
from ._blocking import Client
from ._errors import (
    ConflictError,
    InvalidArgumentError,
    LockLostError,
    LockTimeoutError,
    NotAppliedError,
    OutcomeUnknownError,
    RondoError,
    SiblingsError,
    StandbyError,
    UnavailableError,
)
from ._locks import AsyncLock, Lock
from ._native import VERSION
from ._operations import Delete, Get, Put
from ._results import Change, Entry, FeedEvent, KeyState, Listing, Loaded, Progress, Reset, Written

__version__ = VERSION

__all__ = [
    "AsyncClient",
    "AsyncLock",
    "Change",
    "Client",
    "ConflictError",
    "Delete",
    "Entry",
    "FeedEvent",
    "Get",
    "InvalidArgumentError",
    "KeyState",
    "Listing",
    "Loaded",
    "Lock",
    "LockLostError",
    "LockTimeoutError",
    "NotAppliedError",
    "OutcomeUnknownError",
    "Progress",
    "Put",
    "Reset",
    "RondoError",
    "SiblingsError",
    "StandbyError",
    "UnavailableError",
    "Written",
]
