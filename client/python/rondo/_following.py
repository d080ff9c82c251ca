"""Iterates over the events of a watch or a feed."""

import asyncio
import logging
from collections.abc import AsyncIterator, Iterator
from typing import TypeVar

from . import _native
from ._running import run, wait

E = TypeVar("E")

_STALLED = "changes may be delayed; trying again: %s"
_log = logging.getLogger("rondo")


def events_of(call: "_native.Call[_native.Events[E]]") -> Iterator[E]:
    events = wait(call)
    while True:
        event = wait(events.next())
        if isinstance(event, str):
            _log.warning(_STALLED, event)
        else:
            yield event


async def _async_events(call: "_native.Call[_native.Events[E]]") -> AsyncIterator[E]:
    events = await run(call)
    while True:
        event = await run(events.next())
        if isinstance(event, str):
            _log.warning(_STALLED, event)
        else:
            yield event


class AsyncEvents(AsyncIterator[E]):
    """An iterator that survives a cancelled wait, such as a timeout, and loses no event to it."""

    def __init__(self, call: "_native.Call[_native.Events[E]]") -> None:
        self._events = _async_events(call)
        self._pending: asyncio.Future[E] | None = None

    async def __anext__(self) -> E:
        if self._pending is None:
            self._pending = asyncio.ensure_future(anext(self._events))
        pending = self._pending
        # Unlike `await pending`, a cancellation of this wait does not reach the generator.
        await asyncio.wait([pending])
        self._pending = None
        return pending.result()

    def __del__(self) -> None:
        if self._pending is not None and not self._pending.get_loop().is_closed():
            self._pending.get_loop().call_soon_threadsafe(self._pending.cancel)
