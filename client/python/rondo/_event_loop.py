"""Awaits native calls in the running asyncio event loop."""

import asyncio
import weakref
from typing import TypeVar

from . import _native

T = TypeVar("T")

_completions: "weakref.WeakKeyDictionary[asyncio.AbstractEventLoop, _native.Completions]" = weakref.WeakKeyDictionary()


async def run(call: "_native.Call[T]") -> T:
    loop = asyncio.get_running_loop()
    completions = _completions.get(loop)
    if completions is None:
        completions = _completions[loop] = _native.Completions()
        loop.add_reader(completions.fileno(), completions.deliver)
    future: asyncio.Future[T] = loop.create_future()
    running = completions.start(call, future)
    try:
        return await future
    except asyncio.CancelledError:
        running.cancel()
        raise
