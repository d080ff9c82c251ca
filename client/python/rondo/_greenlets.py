"""Lets the greenlets of gevent or eventlet wait for native calls.

All greenlets of a thread share one queue, so their number does not cost descriptors. One of the waiting greenlets reads
the queue's socket, and wakes the others. When it leaves, it wakes the next one to take over.
"""

import importlib
import os
import socket
import weakref
from typing import Any

from . import _native
from ._wake_up import new_queue, socket_of

# The modules that have `get_hub` and `Semaphore`.
_MODULES = {"gevent": ("gevent", "gevent.lock"), "eventlet": ("eventlet.hubs", "eventlet.semaphore")}
LIBRARIES = tuple(_MODULES)


class _Waiter:
    def __init__(self, turn: Any) -> None:
        self.turn = turn
        self.replies: list[object] = []


class _Dispatcher:
    def __init__(self, semaphore: Any) -> None:
        self.process = os.getpid()
        self._semaphore = semaphore
        self._completions = new_queue()
        self._wake_up = socket_of(self._completions, None)
        weakref.finalize(self, self._wake_up.close).atexit = False
        # In the order of arrival.
        self._waiting: dict[_Waiter, None] = {}
        self._reader: _Waiter | None = None

    def wait(self, call: "_native.Call[Any]") -> object:
        waiter = _Waiter(self._semaphore(0))
        running = self._completions.start(call, waiter)
        self._waiting[waiter] = None
        try:
            while not waiter.replies:
                self._reader = self._reader or waiter
                if self._reader is waiter:
                    self._read()
                else:
                    waiter.turn.acquire()
            return waiter.replies[0]
        finally:
            # The greenlet may have been killed. Nothing must keep its result, which may be a lock.
            running.cancel()
            waiter.replies.clear()
            self._leave(waiter)

    def _read(self) -> None:
        # A greenlet that a forked child has inherited must not take the parent's byte.
        self._wake_up.recv(1, socket.MSG_PEEK)
        if self.process != os.getpid():
            raise RuntimeError("this call belongs to the parent process")
        self._deliver()

    def _deliver(self) -> None:
        for waiter, reply in self._completions.take():
            if waiter in self._waiting:
                waiter.replies.append(reply)
                waiter.turn.release()

    def _leave(self, waiter: _Waiter) -> None:
        del self._waiting[waiter]
        if self._reader is waiter:
            self._reader = None
        if self._waiting and self._reader is None:
            next(iter(self._waiting)).turn.release()
        elif not self._waiting and self.process == os.getpid():
            # Drops the results of killed greenlets.
            self._deliver()


# By the hub, of which each thread has one.
_dispatchers: "weakref.WeakKeyDictionary[object, _Dispatcher]" = weakref.WeakKeyDictionary()


def wait_in_greenlet(library: str, call: "_native.Call[Any]") -> object:
    hubs, locks = map(importlib.import_module, _MODULES[library])
    dispatcher = _dispatchers.get(hub := hubs.get_hub())
    if dispatcher is None or dispatcher.process != os.getpid():
        dispatcher = _dispatchers[hub] = _Dispatcher(locks.Semaphore)
    return dispatcher.wait(call)
