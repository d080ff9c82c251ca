"""Runs native calls: in a thread, in a greenlet of gevent or eventlet, or in an asyncio event loop."""

import asyncio
import logging
import os
import socket
import weakref
from typing import Any, TypeVar

from . import _native
from ._results import result_of

T = TypeVar("T")

_log = logging.getLogger("rondo")
_completions: "weakref.WeakKeyDictionary[asyncio.AbstractEventLoop, _native.Completions]" = weakref.WeakKeyDictionary()


def wait(call: "_native.Call[T]") -> T:
    """Blocks until the call has ended. Other greenlets run meanwhile, if their library has patched `socket`."""
    is_green = socket.socket.__module__.startswith(("gevent", "eventlet"))
    result: T = result_of(_after_warnings(_wait_in_greenlet(call) if is_green else call.wait()))
    return result


def _after_warnings(reply: object) -> object:
    """Logs the warnings about sites that a client cannot use, and returns `reply`."""
    for warning in _native.take_warnings():
        _log.warning("%s", warning)
    return reply


def _wait_in_greenlet(call: "_native.Call[Any]") -> object:
    completions = _native.Completions()
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM, 0, os.dup(completions.fileno())) as wake_up:
        wake_up.settimeout(None)
        running = completions.start(call, None)
        try:
            wake_up.recv(1)
            return completions.take()[0][1]
        finally:
            # The greenlet may have been killed. Its traceback must not keep the result, which may be a lock.
            running.cancel()
            del completions


async def run(call: "_native.Call[T]") -> T:
    loop = asyncio.get_running_loop()
    completions = _completions.get(loop)
    if completions is None:
        completions = _completions[loop] = _native.Completions()
        loop.add_reader(completions.fileno(), _deliver, completions)
    future: asyncio.Future[object] = loop.create_future()
    running = completions.start(call, future)
    try:
        result: T = result_of(_after_warnings(await future))
        return result
    except asyncio.CancelledError:
        # The result may have arrived with the cancellation. It may be a lock, so the traceback must not keep it.
        running.cancel()
        del future
        raise


def _deliver(completions: _native.Completions) -> None:
    for future, reply in completions.take():
        if not future.done():
            future.set_result(reply)
