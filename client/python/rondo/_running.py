"""Runs native calls: in a thread, in a greenlet of gevent or eventlet, or in an asyncio event loop."""

import asyncio
import contextlib
import logging
import socket
import threading
import weakref
from typing import TypeVar

from . import _native
from ._greenlets import LIBRARIES, wait_in_greenlet
from ._results import result_of
from ._wake_up import new_queue, socket_of

T = TypeVar("T")

# Seconds. Any timeout would do: the relay thread waits again.
_RELAY_TIMEOUT = 3600.0

_log = logging.getLogger("rondo")
_completions: "weakref.WeakKeyDictionary[asyncio.AbstractEventLoop, _native.Completions]" = weakref.WeakKeyDictionary()


def wait(call: "_native.Call[T]") -> T:
    """Blocks until the call has ended. Other greenlets run meanwhile, if their library has patched `socket`."""
    library = socket.socket.__module__.partition(".")[0]
    result: T = result_of(_after_warnings(wait_in_greenlet(library, call) if library in LIBRARIES else call.wait()))
    return result


def _after_warnings(reply: object) -> object:
    """Logs the warnings about sites that a client cannot use, and returns `reply`."""
    for warning in _native.take_warnings():
        _log.warning("%s", warning)
    return reply


async def run(call: "_native.Call[T]") -> T:
    loop = asyncio.get_running_loop()
    completions = _completions.get(loop)
    if completions is None:
        completions = _completions[loop] = _queue_for(loop)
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


def _queue_for(loop: asyncio.AbstractEventLoop) -> _native.Completions:
    completions = new_queue()
    try:
        loop.add_reader(completions.fileno(), _deliver, completions)
    except NotImplementedError:
        # The default loop of Windows cannot watch a socket.
        arguments = (weakref.ref(loop), socket_of(completions, _RELAY_TIMEOUT))
        threading.Thread(target=_relay, args=arguments, name="rondo-relay", daemon=True).start()
    return completions


def _relay(loop: "weakref.ref[asyncio.AbstractEventLoop]", wake_up: socket.socket) -> None:
    """Passes the wake-ups to the loop. It keeps neither the loop nor its queue alive, and ends with them."""
    # A closed loop raises RuntimeError.
    with wake_up, contextlib.suppress(RuntimeError, ConnectionError):
        while True:
            with contextlib.suppress(TimeoutError):
                if not wake_up.recv(64) or not _schedule_delivery(loop()):
                    return


def _schedule_delivery(loop: asyncio.AbstractEventLoop | None) -> bool:
    if loop is not None:
        loop.call_soon_threadsafe(_deliver, _completions[loop])
    return loop is not None


def _deliver(completions: _native.Completions) -> None:
    for future, reply in completions.take():
        if not future.done():
            future.set_result(reply)
