"""Iterates over the events of a watch or a feed."""

import logging
from collections.abc import AsyncIterator, Iterator
from typing import TypeVar

from . import _native
from ._event_loop import run

E = TypeVar("E")

_STALLED = "changes may be delayed; trying again: %s"
_log = logging.getLogger("rondo")


def events_of(call: "_native.Call[_native.Events[E]]") -> Iterator[E]:
    events = call.wait()
    while True:
        event = events.next().wait()
        if isinstance(event, str):
            _log.warning(_STALLED, event)
        else:
            yield event


async def async_events_of(call: "_native.Call[_native.Events[E]]") -> AsyncIterator[E]:
    events = await run(call)
    while True:
        event = await run(events.next())
        if isinstance(event, str):
            _log.warning(_STALLED, event)
        else:
            yield event
